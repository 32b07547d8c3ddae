//! Joins a convention (cluster) through any of the given addresses, and retries until it succeeds or fails permanently.

use crate::{
    ConventionConfig,
    error::ConventionStartError,
    files::text_of,
    identity::{Belonging, DataDir, KnownPeer, WAITS},
};
use odeon_protocol::{Backoff, directory::Role};
use odeon_transport::{
    join::{Credentials, JoinAsk, JoinError, JoinToken, Joined, join},
    tls::{Certificate, NodeKey},
};
use std::{
    fmt::Display,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::{
    net::lookup_host,
    time::{sleep, timeout},
};

/// The initial delay between two rounds through all addresses. It doubles after each round.
const PAUSE_FIRST: Duration = Duration::from_millis(250);
/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The timeout of one attempt at one address.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for a new token in the file after the first one was rejected.
const NEW_TOKEN_WAIT: Duration = Duration::from_secs(60);
/// The polling interval for the token file.
const FILE_POLL: Duration = Duration::from_millis(200);
/// The error for a witness that has only a member token.
pub(crate) const NO_WITNESS: &str = "a witness must be able to vote, but a member token does not \
     allow voting. Omit --witness, or join with an empty data directory and a token created with --role voter";

/// Joins according to `config`, and stores the membership in the data directory.
pub(crate) async fn enter(
    config: &ConventionConfig,
    data: &DataDir,
    key: &NodeKey,
) -> Result<Belonging, ConventionStartError> {
    let mut waits = JoinWaits::of(data);
    let mut over = None;
    let (joined, role) = loop {
        let token = token(config, over.as_ref(), &mut waits).await?;
        let role = token.role;
        if role == Role::Client {
            let why = "a host cannot join with a client token. Create a token with --role voter or --role member";
            return Err(ConventionStartError::Refused(why.into()));
        }
        if config.witness && role != Role::Voter {
            return Err(ConventionStartError::Refused(NO_WITNESS.into()));
        }
        match try_addresses(&config.join, || request(config, data, key, &token), &mut waits).await {
            Ok(joined) => break (joined, role),
            // The agent that refreshes the token file may still be starting too, for example after a weekend.
            Err(error) if config.token.is_none() && error.is_of_token() && over.is_none() => {
                over = Some((token, error.to_string()));
            }
            Err(error) => return Err(ConventionStartError::Refused(error.to_string())),
        }
    };
    store_membership(data, joined, role)
}

/// Records in the data directory that this host was admitted.
pub(crate) fn store_membership(data: &DataDir, joined: Joined, role: Role) -> Result<Belonging, ConventionStartError> {
    let belonging = belonging(joined, role == Role::Voter);
    data.enter(belonging.clone())?;
    tracing::info!(convention = %belonging.convention, %role, "admitted to the cluster");
    Ok(belonging)
}

/// Builds the request with which this host redeems a token.
pub(crate) fn request<'a>(
    config: &ConventionConfig,
    data: &DataDir,
    key: &'a NodeKey,
    token: &'a JoinToken,
) -> JoinAsk<'a> {
    JoinAsk {
        credentials: Credentials::Token(token),
        key,
        name: config.name.clone(),
        address: config.advertise.clone().unwrap_or_else(|| config.listen.address.to_string()),
        boot: data.boot(),
        witness: config.witness,
        within: ATTEMPT_TIMEOUT,
    }
}

/// Reports why the join is waiting: in the log, and in a file that `odeon doctor` reads while it cannot reach the agent.
#[derive(Default)]
pub(crate) struct JoinWaits {
    file: Option<PathBuf>,
    reported: String,
}

impl JoinWaits {
    pub(crate) fn of(data: &DataDir) -> Self {
        Self { file: Some(data.path().join(WAITS)), reported: String::new() }
    }

    fn report(&mut self, through: &str, why: &dyn Display) {
        tracing::info!(%through, %why, "waiting to join the cluster");
        self.write(format!("{through}: {why}"));
    }

    /// Does the same as [`Self::report`] for a reason that covers all addresses, and logs it only if it has changed.
    pub(crate) fn report_change(&mut self, why: String) {
        if why != self.reported {
            tracing::info!(%why, "waiting to join the cluster");
            self.write(why);
        }
    }

    fn write(&mut self, text: String) {
        if let Some(file) = self.file.as_ref().filter(|_| text != self.reported) {
            // The file is only a diagnostic aid, so errors are ignored.
            let _ = std::fs::write(file, &text);
            self.reported = text;
        }
    }
}

impl Drop for JoinWaits {
    fn drop(&mut self) {
        if let Some(file) = self.file.as_ref().filter(|_| !self.reported.is_empty()) {
            let _ = std::fs::remove_file(file);
        }
    }
}

fn belonging(joined: Joined, voter: bool) -> Belonging {
    Belonging {
        convention: joined.convention,
        voter,
        roots: joined.roots.iter().map(|root| root.to_vec()).collect(),
        certificate: joined.leaf.to_vec(),
        authority: None,
        formed: false,
        peers: joined.hosts.into_iter().map(|host| KnownPeer { node: host.node, address: host.address }).collect(),
        raft: false,
        recovery: 0,
        recovery_proof: Vec::new(),
        superseded: false,
    }
}

/// Rejoins with a known key instead of a token. This is for a member whose certificate expired while it was offline.
pub(crate) async fn return_by_key(
    data: &DataDir,
    key: &NodeKey,
    belonging: &Belonging,
    join_addresses: &[String],
    address: &str,
    witness: bool,
) -> Result<Joined, JoinError> {
    let pins: Vec<_> =
        belonging.roots.iter().map(|root| odeon_transport::tls::Pin::of(&Certificate::from(root.clone()))).collect();
    let role = if belonging.voter { Role::Voter } else { Role::Member };
    let ask = || JoinAsk {
        credentials: Credentials::Key { pins: pins.clone(), role },
        key,
        name: data.host().to_owned(),
        address: address.to_owned(),
        boot: data.boot(),
        witness,
        within: ATTEMPT_TIMEOUT,
    };
    try_addresses(join_addresses, ask, &mut JoinWaits::default()).await
}

/// Tries all addresses in a loop, until one admits this host or the cluster refuses permanently. Unusable addresses end the loop only if
/// all addresses are unusable.
async fn try_addresses<'a>(
    join_addresses: &[String],
    ask: impl Fn() -> JoinAsk<'a>,
    waits: &mut JoinWaits,
) -> Result<Joined, JoinError> {
    let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);
    loop {
        let mut elsewhere = None;
        let mut may_pass = false;
        for join_address in join_addresses {
            let addresses: Vec<SocketAddr> = match lookup_host(join_address).await {
                Ok(addresses) => addresses.collect(),
                Err(error) => {
                    waits.report(join_address, &format!("cannot resolve the host name yet: {error}"));
                    Vec::new()
                }
            };
            may_pass |= addresses.is_empty();
            for address in addresses {
                match join(address, ask()).await {
                    Ok(joined) => return Ok(joined),
                    Err(error) if error.may_pass() => {
                        waits.report(join_address, &error);
                        may_pass = true;
                    }
                    // For example, a machine without IPv6 cannot use an IPv6 address, but may succeed with another one.
                    Err(error @ (JoinError::WrongPin { .. } | JoinError::Local(_))) => {
                        tracing::warn!(through = %join_address, why = %error, "cannot join through this address");
                        elsewhere = Some(error);
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        if let Some(elsewhere) = elsewhere.filter(|_| !may_pass) {
            return Err(elsewhere);
        }
        sleep(backoff.next_delay()).await;
    }
}

/// Returns the token to join with. `over` is a token that was rejected, with the reason, and is not returned again.
async fn token(
    config: &ConventionConfig,
    over: Option<&(JoinToken, String)>,
    waits: &mut JoinWaits,
) -> Result<JoinToken, ConventionStartError> {
    match (&config.token, &config.token_file) {
        (Some(token), _) => parsed(token),
        (None, Some(file)) => match over {
            None => awaited(file, |_| true, waits).await,
            Some((over, why)) => {
                waits.report(&file.display().to_string(), &format!("waiting for a new token: {why}"));
                let another = awaited(file, |token| token.id != over.id, waits);
                timeout(NEW_TOKEN_WAIT, another)
                    .await
                    .unwrap_or_else(|_| Err(ConventionStartError::Refused(why.clone())))
            }
        },
        (None, None) => Err(ConventionStartError::Refused(
            "a token is required. Create one with `odeon token create` on a cluster member, and pass it with --token"
                .into(),
        )),
    }
}

fn parsed(text: &str) -> Result<JoinToken, ConventionStartError> {
    text.trim().parse().map_err(|error| ConventionStartError::Refused(format!("{error}")))
}

/// The file may be written later, by another host's `--token-out`.
async fn awaited(
    file: &Path,
    is_good: impl Fn(&JoinToken) -> bool,
    waits: &mut JoinWaits,
) -> Result<JoinToken, ConventionStartError> {
    let mut reported = false;
    loop {
        match text_of(file) {
            Ok(text) if !text.trim().is_empty() => match parsed(&text)? {
                token if is_good(&token) => return Ok(token),
                _ => reported = true,
            },
            Ok(_) => {}
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => {
                return Err(ConventionStartError::Refused(format!(
                    "cannot read the token file {}: {error}",
                    file.display()
                )));
            }
        }
        if !reported {
            waits.report(&file.display().to_string(), &"the token file does not exist yet or is empty");
            reported = true;
        }
        sleep(FILE_POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_transport::tls::{Authority, Pin};

    #[tokio::test]
    async fn a_witness_needs_a_voters_token() {
        let dir = tempfile::tempdir().unwrap();
        let key = NodeKey::create().unwrap();
        let data = DataDir::open(dir.path(), "h1", || Ok(key.to_pem())).unwrap();
        let authority = Authority::create(odeon_protocol::ConventionId(7), std::time::SystemTime::now()).unwrap();
        let token = JoinToken::create(Role::Member, Pin::of(authority.certificate())).unwrap().to_string();
        let config = ConventionConfig {
            name: "h1".into(),
            data: dir.path().into(),
            listen: crate::Bind::asked(([127, 0, 0, 1], 7400).into()),
            advertise: None,
            bootstrap: false,
            join: Vec::new(),
            token: Some(token),
            token_file: None,
            secret_file: None,
            expect: None,
            token_out: Vec::new(),
            witness: true,
        };
        let entered = timeout(ATTEMPT_TIMEOUT, enter(&config, &data, &key)).await;
        let refused = entered.expect("no address is asked").unwrap_err().to_string();
        assert!(refused.contains("witness") && refused.contains("--role voter"), "{refused}");
    }
}
