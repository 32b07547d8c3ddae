//! The probe's executable. It runs as a worker under an agent, and standalone otherwise.

fn main() -> odeon::Result {
    if let Some(millis) = std::env::var("PROBE_START_MS").ok().and_then(|millis| millis.parse().ok()) {
        std::thread::park_timeout(std::time::Duration::from_millis(millis));
    }
    match std::env::args().nth(1).as_deref() {
        Some("board-v1") => probe::board::v1::worker().run(),
        Some("board-v2") => probe::board::v2::worker().run(),
        Some("board-flawed") => probe::flawed::worker(&std::env::args().nth(2).unwrap_or_default()).run(),
        Some("account") => probe::account::run(&std::env::args().nth(2).unwrap_or_default(), std::env::args().nth(3)),
        Some("hall") => probe::hall::worker().run(),
        Some("incidents") => probe::incident::worker().run(),
        Some("journal") => probe::journal::worker(&std::env::args().nth(2).unwrap_or_default()).run(),
        Some("live") => probe::live::worker().run(),
        Some("orders") => probe::orders::worker(&std::env::args().nth(2).unwrap_or_default()).run(),
        Some("slow") => probe::slow::worker().run(),
        Some("pressure") => probe::pressure::worker().run(),
        Some("remote") => probe::live::ask_remotely(&std::env::args().nth(2).unwrap_or_default()),
        Some("siblings") => probe::siblings::run(),
        Some("sleepers") => probe::sleeper::worker().run(),
        Some("survey") => probe::survey::worker(&std::env::args().nth(2).unwrap_or_default()).run(),
        Some("workflows") => probe::workflow::worker(&std::env::args().nth(2).unwrap_or_default()).run(),
        Some("updater") => odeon::worker![probe::updater::Updater].run(),
        _ => probe::worker().run(),
    }
}
