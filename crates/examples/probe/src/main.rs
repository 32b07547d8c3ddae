//! The worker on its own: under an agent a worker, else a process by itself.

fn main() -> odeon::Result {
    match std::env::args().nth(1).as_deref() {
        Some("board-v1") => probe::board::v1::worker().run(),
        Some("board-v2") => probe::board::v2::worker().run(),
        _ => probe::worker().run(),
    }
}
