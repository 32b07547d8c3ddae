//! Reaps orphaned processes.
//!
//! In a container the agent is usually process 1, so it inherits every process whose parent has exited. After such a process exits, it
//! remains a zombie until its exit status is collected.

use rustix::process::{Pid, WaitOptions, getpid, waitpid};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::sleep;

/// The scan interval. The agent reaps its own workers immediately, so a zombie that is seen in two scans is an orphan.
const EVERY: Duration = Duration::from_secs(5);

/// Reaps orphans until the process exits. Returns immediately unless this is process 1.
pub(crate) async fn reap() {
    if getpid() != Pid::INIT {
        return;
    }
    let mut before = BTreeSet::new();
    loop {
        sleep(EVERY).await;
        before = reap_and_list(&before);
    }
}

/// Reaps the zombies that were already in `before`, and returns the new ones.
fn reap_and_list(before: &BTreeSet<i32>) -> BTreeSet<i32> {
    let (old, new): (BTreeSet<i32>, BTreeSet<i32>) = ended_children().into_iter().partition(|pid| before.contains(pid));
    for pid in old.into_iter().filter_map(Pid::from_raw) {
        // The exit status is not needed.
        let _ = waitpid(Some(pid), WaitOptions::NOHANG);
    }
    new
}

fn ended_children() -> Vec<i32> {
    let own = getpid().as_raw_nonzero().get();
    let Ok(all) = std::fs::read_dir("/proc") else { return Vec::new() };
    let pids = all.flatten().filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let is_ended_child = |pid: &i32| {
        let about = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        // The state and the parent's id follow the process name, which can contain any character.
        let mut rest = about.rsplit_once(") ").map_or("", |(_, rest)| rest).split(' ');
        rest.next() == Some("Z") && rest.next().and_then(|parent| parent.parse().ok()) == Some(own)
    };
    pids.filter(is_ended_child).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        process::{Command, Stdio},
        time::Instant,
    };

    #[test]
    fn an_orphan_is_reaped_by_the_second_check() {
        let mut child = Command::new("true").stdin(Stdio::null()).spawn().expect("it starts");
        let pid = i32::try_from(child.id()).expect("a number");
        let begun = Instant::now();
        while !ended_children().contains(&pid) {
            assert!(begun.elapsed() < Duration::from_secs(20), "it does not end");
            std::thread::yield_now();
        }
        let first = reap_and_list(&BTreeSet::new());
        assert!(first.contains(&pid) && ended_children().contains(&pid), "it may still be asked for");
        reap_and_list(&[pid].into());
        assert!(!ended_children().contains(&pid));
        assert!(child.wait().is_err(), "nothing is left to be known");
    }
}
