//! Runs the child processes of `odeon dev --reload`.

use super::data::temporary_directory;
use crate::{failure, output};
use rustix::process::{Pid, Signal, kill_process_group};
use std::{
    io,
    process::{ExitStatus, Stdio},
};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Command,
};

/// The result of `odeon deploy`. If several failures apply, the last one counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Running,
    Failed,
    NeedsNoWayBack,
    Refused,
}

/// Runs `odeon deploy`, and shows its output without the progress of each host.
pub(super) async fn run_deploy(words: &[String], worker_args: &[String]) -> io::Result<Outcome> {
    let mut command = Command::new(std::env::current_exe()?);
    let mut worst = Outcome::Failed;
    // The next `odeon dev` clears that directory, including the files of an interrupted bundler.
    command.args(words).arg("--").args(worker_args).env("TMPDIR", temporary_directory());
    // The hosts are on this machine, so a Python bundle needs no copy of the `odeon` package.
    command.env("ODEON_BUNDLE_IS_LOCAL", "1");
    let show = |line: String| {
        worst = worst.max(match line.strip_prefix("  - ").and_then(|item| item.split(':').next()) {
            Some("NO ROLLBACK") => Outcome::NeedsNoWayBack,
            Some("DATA LOSS" | "INCOMPATIBLE") => Outcome::Refused,
            _ => Outcome::Failed,
        });
        if !line.starts_with("  h") {
            output::note(line);
        }
    };
    Ok(match run_to_end(&mut command, show).await?.code() {
        Some(0) => Outcome::Running,
        // A refusal has no plan if an actor cannot be saved.
        Some(code) if code == failure::ExitStatus::Refused as i32 && worst == Outcome::Failed => Outcome::Refused,
        _ => worst,
    })
}

/// Runs a command. If this future is dropped, the command is killed together with its own children.
pub(super) async fn run_to_end(command: &mut Command, mut on_line: impl FnMut(String)) -> io::Result<ExitStatus> {
    struct Group(Option<Pid>);
    impl Drop for Group {
        fn drop(&mut self) {
            // The processes may have just exited.
            let _ = self.0.map(|group| kill_process_group(group, Signal::KILL));
        }
    }
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).process_group(0).spawn()?;
    let mut group = Group(child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)));
    let mut lines = BufReader::new(child.stdout.take().expect("the output is piped")).lines();
    while let Some(line) = lines.next_line().await? {
        on_line(line);
    }
    let status = child.wait().await;
    group.0.take();
    status
}
