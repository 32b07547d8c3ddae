//! `crawl` on three hosts.

#[path = "../../../crates/examples/crawl/tests/server/mod.rs"]
mod server;

use crate::harness::{Agent, Convention, PATIENCE, executable, wait_for, wait_within};
use server::{TestSite, tree_page};
use std::{
    fs::read_to_string,
    path::Path,
    process::Command,
    sync::{
        Arc, RwLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

fn start_crawl(site: &TestSite, out: &Path, flags: &str) -> Convention {
    let worker = format!("{} {}/0 --out {}{flags}", executable("crawl").display(), site.url, out.display());
    Convention::start(3, &["--worker", &worker, "--capability", "archive=true"])
}

/// Crawls a site on three hosts. With `kills`, the host of the site's actor is killed halfway and stays dead.
fn crawl(pages: usize, slow: Duration, kills: bool) {
    // The second half of the pages waits for the kill, so that the crawl cannot end before it.
    let served = Arc::new(AtomicUsize::new(0));
    let gate = Arc::new(RwLock::new(()));
    let waits = gate.clone();
    let closed = kills.then(|| gate.write());
    let site = TestSite::new(move |path, _| {
        if served.fetch_add(1, Ordering::SeqCst) > pages / 2 {
            drop(waits.read());
        }
        tree_page(path, pages, slow)
    });
    let out = tempfile::tempdir().expect("a folder");
    let began = Instant::now();
    let mut convention = start_crawl(&site, out.path(), "");
    if kills {
        wait_for("three voters", || (convention.agents[0].json(&["status"])["failover"] == true).then_some(()));
        wait_for("half of the pages", || (site.requests().len() > pages / 2).then_some(()));
        let holder = &convention.agents[0].json(&["names", "--type", "crawl.site"])[0]["host"];
        convention.agents.iter_mut().find(|agent| *holder == agent.name).expect("the site's host").kill();
        drop(closed);
    }
    let has_finished = |agent: &Agent| agent.log().contains("the job has finished");
    wait_within(PATIENCE * 3, "the end of the crawl", || convention.agents.iter().any(has_finished).then_some(()));
    let rows = read_to_string(out.path().join("pages.csv")).expect("pages.csv");
    let again = site.requests().values().sum::<usize>() - pages - 1;
    println!("{pages} pages in {:.1?}; a host was killed: {kills}; fetched again: {again}", began.elapsed());
    assert!(
        rows.lines().count() == pages + 1 && (0..pages).all(|page| rows.contains(&format!("/{page},200,"))),
        "{rows}"
    );
    assert!(if kills { (1..=2 * 64).contains(&again) } else { again == 0 });
}

#[test]
fn a_crawl_that_fails_under_an_agent_is_not_restarted() {
    let site = TestSite::new(|_, _| "503 Away\r\n\r\n".to_owned());
    let out = tempfile::tempdir().unwrap();
    for agent in &start_crawl(&site, out.path(), " --patience 0").agents {
        wait_for("the summary", || agent.log().contains("the job has failed").then_some(()));
        assert_eq!(agent.json(&["workers"])[0]["restarts"], 0, "{}", agent.log());
    }
    assert!(site.requests()["/robots.txt"] <= 3);
}

#[test]
fn a_crawl_outlives_the_host_of_its_site() {
    crawl(400, Duration::from_millis(300), true);
}

#[test]
#[ignore = "a measurement: .ci/long examples"]
fn half_an_hour_of_pages() {
    [false, true].into_iter().for_each(|kills| crawl(960, Duration::from_millis(1875), kills));
}

#[test]
#[ignore = "long: .ci/long examples"]
fn fifty_thousand_pages_write_less_than_300_mb() {
    let site = TestSite::tree(50_000, Duration::ZERO);
    let out = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    // The kernel adds the bytes that a child has written to those of the shell that has waited for it.
    let mut shell = Command::new("sh");
    shell.args(["-c", r#""$0" "$1/0" --out "$2" && cat /proc/$$/io"#]).arg(executable("crawl")).arg(&site.url);
    let began = Instant::now();
    let report = String::from_utf8(shell.arg(out.path()).output().unwrap().stdout).unwrap();
    println!("after {:.1?}: {report}", began.elapsed());
    assert!(report.contains("pages: 50000,"));
    let written: u64 = report.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok()).unwrap();
    assert!(written < 300_000_000);
}
