//! `odeon dev`: runs a cluster of local agent processes with the given workers until Ctrl-C.

mod children;
mod control;
mod data;
mod program;
mod reload;
mod sources;

use crate::{
    args::DevArgs,
    failure::{CommandFailure, CommandOutcome},
    from_environment,
    local_hosts::{LocalHosts, Plan, dev_directory, dev_runs, members_in},
    output,
    signals::StopSignals,
};
use control::{Control, Request};
use odeon_protocol::{
    api::{WorkerRow, request},
    erase::CollectTree,
};
use program::Program;
use serde_json::{Value, json};
use std::{collections::BTreeMap, ffi::OsString, path::Path};

/// Runs until SIGINT or SIGTERM, then stops everything it started.
pub(crate) async fn run(args: DevArgs, as_json: bool) -> CommandOutcome {
    if let Some(request) = args.kill.map(Request::Kill).or(args.restart.map(Request::Restart)) {
        return request.send(as_json).await;
    }
    let (workers, programs) = match args.reload {
        true => (Vec::new(), Program::all(&args.paths).map_err(|why| CommandFailure::usage(format!("dev: {why}")))?),
        false => (args.paths.iter().map(|path| absolute(path)).collect::<Result<_, _>>()?, Vec::new()),
    };
    let capabilities = args.capability.iter().map(|text| capability(text, args.hosts)).collect::<Result<_, _>>()?;
    if dev_runs() {
        let text = format!("dev: another `odeon dev` is running in {}. Stop it first", dev_directory().display());
        return Err(CommandFailure::failed(text));
    }
    let root = data::prepare(args.fresh).map_err(|error| {
        CommandFailure::failed(format!("dev: cannot prepare {}: {error}", dev_directory().display()))
    })?;
    let control = Control::listen()?;
    // Only the workers know the names of their listeners. Each listener gets its declared port on the host's own address.
    let mut plan = Plan { hosts: args.hosts, workers, capabilities, shows_logs: true, ..Plan::default() };
    plan.hides_routine_logs = args.reload;
    // Otherwise every change would start a Python process for each core on each host.
    if args.reload && from_environment::<OsString>("ODEON_PROCESSES").is_none() {
        plan.environment.push(("ODEON_PROCESSES".to_owned(), "1".to_owned()));
    }
    let mut hosts = start(&plan, &root).await?;
    let mut signals = StopSignals::new()?;
    show(&hosts, as_json).await?;
    tokio::select! {
        () = signals.next() => {}
        () = control.serve(&mut hosts) => {}
        () = reload::run(programs, args.hosts), if args.reload => {}
    }
    output::note("stopping");
    hosts.stop().await;
    Ok(())
}

/// Makes the path absolute. It keeps symbolic links, because some programs, such as the Python of a virtualenv, depend on their path.
fn absolute(worker: &str) -> Result<String, CommandFailure> {
    let (path, args) = worker.split_once(' ').unwrap_or((worker, ""));
    let found = std::fs::metadata(path).and_then(|_| std::path::absolute(path)).map_err(|error| {
        CommandFailure::usage(format!("dev: {path}: {error}. Give the path of a worker's executable or script"))
    })?;
    if found.is_dir() {
        return Err(CommandFailure::usage(format!("dev: {path} is a folder. Add --reload to run the project in it")));
    }
    Ok(format!("{} {args}", one_word(&found.display().to_string())).trim_end().to_owned())
}

/// Escapes a path, so that it is one word of a command line.
fn one_word(path: &str) -> String {
    let ends_it = |character: char| character.is_whitespace() || "'\"\\".contains(character);
    path.chars().flat_map(|character| ends_it(character).then_some('\\').into_iter().chain([character])).collect()
}

/// Parses `K=V` for all hosts, or `h1:K=V` for one.
fn capability(text: &str, hosts: u8) -> Result<(Option<u8>, String), CommandFailure> {
    let (key, _) = text.split_once('=').unwrap_or((text, ""));
    let Some((host, _)) = key.split_once(':') else { return Ok((None, text.to_owned())) };
    let number = host.strip_prefix('h').and_then(|number| number.parse().ok());
    match number.filter(|number| (1..=hosts).contains(number)) {
        Some(number) => Ok((Some(number), text[host.len() + 1..].to_owned())),
        None => Err(CommandFailure::usage(format!(
            "dev: --capability {text}: there is no host {host}. The hosts are h1 to h{hosts}"
        ))),
    }
}

/// Starts the hosts, which continue with the data of earlier runs.
async fn start(plan: &Plan, root: &Path) -> Result<LocalHosts, CommandFailure> {
    const FRESH: &str = "To discard its states and deployments, add --fresh";
    let Some(last) = members_in(root).pop() else { return LocalHosts::start(plan, root).await };
    if last > plan.hosts {
        let text = format!("dev: the previous run in this directory had {last} hosts. Add --hosts {last}. {FRESH}");
        return Err(CommandFailure::failed(text));
    }
    output::note(format!("continuing the previous run in this directory. {FRESH}"));
    LocalHosts::start(plan, root).await
}

async fn show(hosts: &LocalHosts, as_json: bool) -> CommandOutcome {
    let mut shown = Vec::new();
    for host in &hosts.all {
        let workers: Vec<WorkerRow> = host.client().await?.call(request::Workers).await?;
        let listeners: BTreeMap<_, _> = workers.into_iter().flat_map(|worker| worker.listeners).collect_tree();
        shown.push(json!({
            "name": host.name, "pid": host.pid(), "http": format!("http://{}", host.http), "serves": listeners,
            "dashboard": host.dashboard(),
        }));
    }
    let shown = Value::Array(shown);
    if as_json {
        output::json(&shown);
        return Ok(());
    }
    output::list(&shown, &[("HOST", "name"), ("PID", "pid"), ("HTTP", "http"), ("LISTENERS", "serves")], "no hosts");
    hosts.all.iter().take(1).for_each(|host| output::line(format!("\nThe dashboard is at {}", host.dashboard())));
    output::line("In another terminal, try `odeon --host h1 hosts` or `odeon dev --kill h1`.\nCtrl-C stops everything");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_capability_applies_to_all_hosts_or_to_one() {
        assert_eq!(capability("gpu=2", 3).unwrap(), (None, "gpu=2".to_owned()));
        assert_eq!(capability("h2:archive=true", 3).unwrap(), (Some(2), "archive=true".to_owned()));
        assert_eq!(capability("url=http://x", 3).unwrap(), (None, "url=http://x".to_owned()));
        for wrong in ["h4:gpu=1", "h0:gpu=1", "x:gpu=1"] {
            assert!(capability(wrong, 3).unwrap_err().text.contains("h1 to h3"));
        }
    }

    #[test]
    fn a_symbolic_link_to_a_worker_is_kept() {
        assert_eq!(absolute("/proc/self/exe --fast").unwrap(), "/proc/self/exe --fast");
        assert!(absolute("/proc/self/none").is_err());
    }

    #[test]
    fn a_path_with_spaces_and_quotes_stays_one_word() {
        let path = "/srv/My \"best\" project's\\x/w";
        let command = odeon_node::WorkerCommand::parse(&format!("{} --fast", one_word(path))).unwrap();
        assert_eq!((command.path.to_str(), &command.args[..]), (Some(path), &["--fast".to_owned()][..]));
    }
}
