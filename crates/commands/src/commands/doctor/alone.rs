//! The checks that run when no agent is reachable, and advice on starting one.

use super::{Finding, machine};
use crate::failure::{Cause, CommandFailure};
use odeon_node::{config::DEFAULT_PORT, doctor, identity};
use odeon_transport::quic::try_socket;
use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    os::unix::net::UnixStream,
    path::Path,
};

pub(super) async fn look(failure: &CommandFailure, socket: &Path) -> Vec<Finding> {
    let beside = socket.parent().filter(|path| !path.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut findings = match identity::waits_for(beside) {
        Some(why) => vec![Finding::look("agent", format!("running, but waiting to join the cluster: {why}"))],
        // The failure already explains how to reach the hosts of `odeon dev`, which also use the default port.
        None if failure.cause == Some(Cause::DevHosts) => vec![Finding::look("agent", &failure.text)],
        None => {
            let port = port((Ipv4Addr::UNSPECIFIED, DEFAULT_PORT).into());
            [agent(failure, socket)].into_iter().chain(port).collect()
        }
    };
    findings.extend(data(beside).await);
    findings.push(machine::open_files(doctor::open_files()));
    findings
}

fn agent(failure: &CommandFailure, socket: &Path) -> Finding {
    if UnixStream::connect(socket).is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied) {
        return Finding::look("agent", &failure.text);
    }
    let how = "On the first host, run `odeon agent --bootstrap`. On any other host, run `ODEON_TOKEN=T odeon agent \
        --join HOST:7400` with a token from `odeon token create` on HOST";
    Finding::look("agent", format!("{}. {how}", failure.text))
}

/// Checks the port that an agent would bind, and the buffers that its socket would get.
fn port(address: SocketAddr) -> Vec<Finding> {
    let what = "udp";
    let port = address.port();
    let other = SocketAddr::new(address.ip(), 0);
    let mut findings = match try_socket(address) {
        Ok(_) => vec![Finding::good(what, format!("port {port} is free for an agent"))],
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => vec![Finding::look(
            what,
            format!(
                "port {port} is in use by another process. If that process is an agent, specify its socket with \
                 --agent or ODEON_AGENT. Otherwise a new agent picks a free port, which joining hosts and firewalls \
                 need to know. Choose a fixed port with --listen"
            ),
        )],
        Err(error) => {
            let text =
                format!("cannot open port {port}: {error}. Agents need UDP, so check this machine's network setup");
            vec![Finding::look(what, text)]
        }
    };
    // The buffer sizes and GSO support are the same for every port.
    if let Ok(facts) = try_socket(other) {
        findings.extend(machine::socket(&facts.into()));
    }
    findings
}

/// Checks the folder that contains the agent's socket, which by default is the data directory.
async fn data(path: &Path) -> Vec<Finding> {
    let what = "data directory";
    let shown = path.display();
    match path.try_exists() {
        Ok(true) => machine::disk(&doctor::disk(path.to_owned(), doctor::DiskTurn::default()).await),
        Ok(false) => {
            vec![Finding::good(what, format!("{shown} does not exist yet. An agent creates it when it first starts"))]
        }
        Err(error) => {
            let text = format!("cannot access {shown}: {error}. Run this command as the agent's user");
            vec![Finding::look(what, text)]
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failure::ExitStatus;

    fn only(findings: &[Finding], what: &str) -> Finding {
        let found: Vec<&Finding> = findings.iter().filter(|finding| finding.what == what).collect();
        assert_eq!(found.len(), 1, "{findings:?}");
        found[0].clone()
    }

    #[tokio::test]
    async fn a_port_is_free_or_taken() {
        let taken = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = taken.local_addr().unwrap();
        let found = only(&port(address), "udp");
        assert!(!found.ok && found.text.contains("in use by another process"), "{found:?}");
        drop(taken);
        let findings = port((Ipv4Addr::LOCALHOST, 0).into());
        assert!(only(&findings, "udp").ok);
        only(&findings, "socket buffers");
        only(&findings, "batched sending");
    }

    #[tokio::test]
    async fn a_missing_agent_comes_with_advice_on_starting_one() {
        let dir = tempfile::tempdir().unwrap();
        let failure = CommandFailure::new(ExitStatus::NoAgent, "no agent listens here");
        let findings = look(&failure, &dir.path().join("agent.sock")).await;
        let agent = only(&findings, "agent");
        assert!(!agent.ok && agent.text.contains("--bootstrap") && agent.text.contains("--join"), "{agent:?}");
        assert!(only(&findings, "data directory").text.contains("free of"));
        only(&findings, "disk writes");
        let findings = look(&failure, &dir.path().join("new/agent.sock")).await;
        let data = only(&findings, "data directory");
        assert!(data.ok && data.text.contains("does not exist yet"), "{data:?}");
    }
}
