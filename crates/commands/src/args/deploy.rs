//! The arguments of `odeon deploy`, `rollback` and `apply`.

use clap::Args;
use odeon_protocol::duration;
use std::{path::PathBuf, time::Duration};

/// `odeon deploy`. Settings that are not given stay as they were.
#[derive(Debug, Args)]
pub(crate) struct DeployArgs {
    /// The deployment's name. A Python script may be given alone, and is then deployed under the name of its file.
    pub(crate) name: String,
    /// The worker's executable, a Python script or folder, or `-` for standard input.
    pub(crate) path: Option<PathBuf>,
    /// Do not pack the dependencies of a Python program. They must be installed on every host.
    #[arg(long)]
    pub(crate) no_dependencies: bool,
    /// Run it only on hosts that meet this requirement, such as `gpu >= 1 && zone == "eu-1"`.
    #[arg(long, value_name = "EXPR")]
    pub(crate) requires: Option<String>,
    /// An environment variable of the worker. The earlier variables stay.
    #[arg(long, value_name = "K=V", value_parser = pair)]
    pub(crate) env: Vec<(String, String)>,
    /// Remove an environment variable that an earlier deployment has set.
    #[arg(long, value_name = "K")]
    pub(crate) unset_env: Vec<String>,
    /// The address of a listener of the worker.
    #[arg(long, value_name = "NAME=ADDR", value_parser = pair)]
    pub(crate) listen: Option<Vec<(String, String)>>,
    /// The memory limit of each of its processes, such as `512MiB`. 0 means no limit.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    pub(crate) memory: Option<u64>,
    #[command(flatten)]
    pub(crate) rollout: RolloutArgs,
    /// The worker's arguments.
    #[arg(last = true)]
    pub(crate) args: Option<Vec<String>>,
}

impl DeployArgs {
    /// Returns the deployment's name and the path of its program.
    pub(crate) fn name_and_path(&self) -> Result<(String, PathBuf), &'static str> {
        match (&self.path, self.name.rsplit('/').next().and_then(|file| file.strip_suffix(".py"))) {
            (Some(path), _) if path.as_os_str() == "-" => Ok((self.name.clone(), "/dev/stdin".into())),
            (Some(path), _) => Ok((self.name.clone(), path.clone())),
            (None, Some(stem)) => Ok((stem.to_owned(), self.name.clone().into())),
            (None, None) => {
                Err("deploy: an argument is missing. Use `odeon deploy NAME PATH` or `odeon deploy SCRIPT.py`")
            }
        }
    }
}

/// How a version gets to the hosts.
#[derive(Clone, Debug, Args)]
pub(crate) struct RolloutArgs {
    /// Switch this host first, and let it run the version alone for the time of --trial.
    #[arg(long, value_name = "HOST")]
    pub(crate) canary: Option<String>,
    /// How long the first host has to run it without a failure, and how long an actor may take to start [default with --canary: 10s].
    #[arg(long, value_parser = duration::parse)]
    pub(crate) trial: Option<Duration>,
    /// How long old workers may finish their requests, streams and tasks [default: 30s, and none for a rollback].
    ///
    /// The rollout waits only while there is such work. With `0s`, old troupe members stop before the new ones start.
    #[arg(long, value_parser = duration::parse)]
    pub(crate) grace: Option<Duration>,
    /// Start and check the version on every host, and print the plan, but change nothing.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Accept that the running version cannot read what the new one writes. A failure is then not reverted.
    #[arg(long)]
    pub(crate) no_way_back: bool,
    /// Accept a plan that drops, resets or overwrites stored values.
    #[arg(long)]
    pub(crate) allow_data_loss: bool,
    /// Proceed even if actors have changes that cannot be saved. They continue from their last save.
    #[arg(long)]
    pub(crate) discard_unsaved: bool,
    /// Skip the compatibility and health checks, for emergencies. It includes --discard-unsaved.
    #[arg(long)]
    pub(crate) force: bool,
}

fn pair(text: &str) -> Result<(String, String), String> {
    let (key, value) =
        text.split_once('=').filter(|(key, _)| !key.trim().is_empty()).ok_or("expected a name, `=` and a value")?;
    Ok((key.trim().to_owned(), value.to_owned()))
}

/// A string that is not a valid size.
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is no size: expected a number and a unit, such as 512MiB")]
pub(crate) struct ParseSizeError(String);

/// Parses a size such as `512MiB`, `1.5 GB` or `2g`.
pub(crate) fn size(text: &str) -> Result<u64, ParseSizeError> {
    let wrong = || ParseSizeError(text.to_owned());
    let text = text.trim();
    let (number, unit) =
        text.split_at(text.find(|letter: char| !letter.is_ascii_digit() && letter != '.').unwrap_or(text.len()));
    let unit: u32 = match &*unit.trim().to_lowercase() {
        "" if number == "0" => 0,
        "k" | "ki" | "kib" => 1 << 10,
        "m" | "mi" | "mib" => 1 << 20,
        "g" | "gi" | "gib" => 1 << 30,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        _ => return Err(wrong()),
    };
    number.parse::<f64>().map(|number| (number * f64::from(unit)) as u64).map_err(|_| wrong())
}

#[cfg(test)]
mod tests {
    #[test]
    fn sizes_have_units() {
        assert_eq!(
            ["512MiB", " 1.5 GB", "2g", "0"].map(|text| super::size(text).unwrap()),
            [512 << 20, 1_500_000_000, 2 << 30, 0]
        );
        assert!(["512", "", "GiB", "-1GiB", "1,5GiB"].iter().all(|text| super::size(text).is_err()));
    }
}
