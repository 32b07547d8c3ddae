//! Measures the dashboard with 100,000 actors, for `docs/benchmarks.md`.

use super::{Browser, Dashboard, PAGES};
use crate::{
    benchmarks::fill,
    boards::{self, worker},
    harness::{Agent, free_address, wait_for},
};
use std::{fs, thread, time::Duration};

/// How long the CPU time is measured with each page open.
const SPAN: Duration = Duration::from_secs(10);

/// Returns the CPU time of a process in seconds, including that of threads that have ended.
fn cpu_seconds(pid: u64) -> f64 {
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).expect("it runs");
    let (_, after_name) = stat.rsplit_once(") ").expect("the name is in parentheses");
    let user_and_system = after_name.split(' ').skip(11).take(2);
    user_and_system.map(|ticks| ticks.parse::<f64>().expect("a number")).sum::<f64>() / TICKS_PER_SECOND
}

fn print_cpu(agent: &Agent, what: &str) {
    let read = || [cpu_seconds(agent.pid()), agent.children().into_iter().map(cpu_seconds).sum()];
    let before = read();
    thread::park_timeout(SPAN);
    let after = read();
    let [agent, workers] = [0, 1].map(|which| (after[which] - before[which]) / SPAN.as_secs_f64() * 100.0);
    println!("{what}: the agent uses {agent:.1} % of a core, and its workers {workers:.1} %");
}

/// Prints the time from the navigation until the last response, as the median of three loads.
fn print_load_times(dashboard: &Dashboard, when: &str) {
    const LAST_RESPONSE: &str =
        "return Math.max(...performance.getEntriesByType('resource').map((entry) => entry.responseEnd))";
    for (name, route) in
        PAGES.into_iter().chain([("search", "actors?search=9999"), ("names", "actors?view=names&search=9999")])
    {
        let mut times = [(); 3].map(|()| {
            dashboard.show(
                &route
                    .replace("account%2Fann", "board%2F7")
                    .replace("probe.account", "probe.board")
                    .replace("/bank", ""),
            );
            dashboard.browser.run(LAST_RESPONSE, &[]).as_f64().expect("a time") as u64
        });
        times.sort_unstable();
        println!("{when}: {name} loads in {} ms {times:?}", times[1]);
    }
}

#[test]
#[ignore = "a measurement"]
fn pages_with_many_actors() {
    let address = free_address("127.0.0.1");
    let args = ["--worker", &worker(1)];
    let mut convention = boards::start(&args);
    convention.agents[0].stop();
    convention.restart(0, &[&args[..], &["--http", &address]].concat());
    fill(&convention, "probe.board/", 100_000);
    let dashboard = Dashboard { browser: Browser::start(), address };
    print_cpu(&convention.agents[0], "settling");
    print_cpu(&convention.agents[0], "no page");
    for route in ["", "actors", "actors?view=names&search=9999", "actors/probe.board%2F7", "logs"] {
        dashboard.show(route);
        print_cpu(&convention.agents[0], &format!("#/{route}"));
    }
    print_load_times(&dashboard, "all hosts up");
    convention.agents[2].kill();
    wait_for("h3 to be missed", || (convention.agents[0].json(&["hosts"])[2]["state"] != "up").then_some(()));
    print_load_times(&dashboard, "h3 dead");
}
