//! Shows the logs of several agents together, and prefixes each line with its host. The log files are left in place.

use crate::output;
use odeon_protocol::erase::boxed;
use std::{
    fs::File,
    io::{BufRead, BufReader},
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::time::sleep;

/// The polling interval for a file that has not grown.
const PAUSE: Duration = Duration::from_millis(100);

/// Follows the agents' log files. While the hosts start, only warnings and errors are shown.
#[derive(Clone, Debug)]
pub(crate) struct Logs {
    all: Arc<AtomicBool>,
    hides_routine: bool,
}

impl Logs {
    /// With `hides_routine`, the agents' own `INFO` lines and their repetitions of a worker's output are left out.
    pub(crate) fn new(hides_routine: bool) -> Self {
        Self { all: Arc::default(), hides_routine }
    }

    /// Prints the lines that are appended to `file`, until this process exits.
    pub(crate) fn follow(&self, host: &str, file: PathBuf) {
        let Self { all, hides_routine } = self.clone();
        let host = host.to_owned();
        tokio::spawn(boxed(async move {
            let Ok(file) = File::open(&file) else {
                return output::note(format!("{host} | cannot open the log {}", file.display()));
            };
            let mut file = BufReader::new(file);
            let mut line = String::new();
            loop {
                match file.read_line(&mut line) {
                    // The rest of a line may still be written.
                    Ok(_) if !line.ends_with('\n') => sleep(PAUSE).await,
                    Ok(_) => {
                        if (all.load(Ordering::Relaxed) || is_wrong(&line)) && !(hides_routine && is_routine(&line)) {
                            output::note(format!("{host} | {}", line.trim_end()));
                        }
                        line.clear();
                    }
                    Err(error) => return output::note(format!("{host} | cannot read the log: {error}")),
                }
            }
        }));
    }

    /// From now on everything is shown.
    pub(crate) fn show_all(&self) {
        self.all.store(true, Ordering::Relaxed);
    }
}

fn is_wrong(line: &str) -> bool {
    // The level follows the timestamp.
    line.split_whitespace().take(2).any(|word| matches!(word, "WARN" | "ERROR"))
}

fn is_routine(line: &str) -> bool {
    line.split_once(' ').is_some_and(|(_time, rest)| rest.trim_start().starts_with("INFO odeon_"))
        || (line.contains("before the handshake") && line.contains("(last output:"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_problems_are_shown_while_hosts_start() {
        assert!(is_wrong("2026-12-24T10:00:00.123Z  WARN worker x: it ended\n"));
        assert!(!is_wrong("2026-12-24T10:00:00.123Z  INFO ready, and WARN is but a word here\n"));
    }
}
