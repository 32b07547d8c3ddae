//! `odeon dev --kill HOST` and `odeon dev --restart HOST`, which act on the hosts of an `odeon dev` that is already running.
//!
//! The running command listens on a Unix socket in its directory. Each connection carries one JSON request and one JSON reply.

use crate::{
    failure::{CommandFailure, CommandOutcome, ExitStatus},
    local_hosts::{LocalHosts, dev_socket},
    output,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;
use std::{io, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{UnixListener, UnixStream},
    time::{sleep, timeout},
};

/// How often the agents are checked for an exit.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
const MESSAGE_BYTES_MAX: u64 = 1 << 16;

/// An action on the host with this name.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Kill(String),
    Restart(String),
}

#[derive(Debug, Serialize, Deserialize)]
enum Reply {
    Done(String),
    NoSuchHost { hosts: usize },
    Failed(String),
}

impl Request {
    fn host(&self) -> &str {
        let (Self::Kill(host) | Self::Restart(host)) = self;
        host
    }

    /// Sends the request to the running `odeon dev`, and waits until it has been carried out.
    pub(super) async fn send(self, as_json: bool) -> CommandOutcome {
        let exchange = async {
            let mut stream = UnixStream::connect(dev_socket()).await?;
            write(&mut stream, &self).await?;
            read(&mut stream).await
        };
        let host = self.host();
        let done = if matches!(self, Self::Kill(_)) { "killed" } else { "restarted" };
        match exchange.await {
            Ok(Reply::Done(_)) if as_json => output::json(&json!({ done: host })),
            Ok(Reply::Done(text)) => output::line(text),
            Ok(Reply::NoSuchHost { hosts }) => {
                let text = format!("dev: there is no host {host}. The hosts are h1 to h{hosts}");
                return Err(CommandFailure::new(ExitStatus::NotFound, text));
            }
            Ok(Reply::Failed(text)) => return Err(CommandFailure::failed(format!("dev: {text}"))),
            Err(_) => {
                let text = "dev: `odeon dev` is not running. Start it in another terminal";
                return Err(CommandFailure::new(ExitStatus::NoAgent, text));
            }
        }
        Ok(())
    }

    async fn carry_out(&self, hosts: &mut LocalHosts) -> Reply {
        let count = hosts.all.len();
        let others_down = hosts.all.iter().filter(|host| host.name != self.host() && host.pid().is_none());
        let down: Vec<_> = others_down.map(|host| host.name.clone()).collect();
        let Some(host) = hosts.all.iter_mut().find(|host| host.name == self.host()) else {
            return Reply::NoSuchHost { hosts: count };
        };
        match self {
            Self::Kill(name) if host.pid().is_none() => Reply::Done(format!("{name} is already down")),
            Self::Kill(name) => {
                host.kill().await;
                output::note(format!("{name} was killed. Run `odeon dev --restart {name}` to start it again"));
                Reply::Done(format!("{name} was killed"))
            }
            Self::Restart(name) => match host.restart(down.len() * 2 < count).await {
                Ok(()) if down.is_empty() => Reply::Done(format!("{name} was restarted")),
                Ok(()) => Reply::Done(format!("{name} was restarted. Still down: {}", down.join(", "))),
                Err(failure) => Reply::Failed(failure.text),
            },
        }
    }
}

/// The socket of the running `odeon dev`.
pub(super) struct Control(UnixListener);

impl Control {
    pub(super) fn listen() -> Result<Self, CommandFailure> {
        let path = dev_socket();
        UnixListener::bind(&path)
            .map(Self)
            .map_err(|error| CommandFailure::failed(format!("dev: cannot listen at {}: {error}", path.display())))
    }

    /// Carries out requests one at a time, and reports the agents that exit. It never returns.
    pub(super) async fn serve(&self, hosts: &mut LocalHosts) {
        loop {
            tokio::select! {
                Ok((mut stream, _)) = self.0.accept() => {
                    // Other commands connect without a request, to find out whether `odeon dev` is running.
                    if let Ok(Ok(request)) = timeout(REQUEST_TIMEOUT, read::<Request>(&mut stream)).await {
                        // The sender may have been interrupted.
                        let _ = write(&mut stream, &request.carry_out(hosts).await).await;
                    }
                }
                () = sleep(POLL_INTERVAL) => {}
            }
            for host in &mut hosts.all {
                if let Some(status) = host.take_exit() {
                    let advice = match status.code() == Some(ExitStatus::Refused as i32) {
                        true => "The cluster has rejected it, so it cannot be restarted".to_owned(),
                        false => format!("Unless it has left, `odeon dev --restart {}` starts it again", host.name),
                    };
                    output::note(format!("{} has exited ({status}). {advice}", host.name));
                }
            }
        }
    }
}

async fn write(stream: &mut UnixStream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(message)?).await?;
    stream.shutdown().await
}

async fn read<T: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.take(MESSAGE_BYTES_MAX).read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}
