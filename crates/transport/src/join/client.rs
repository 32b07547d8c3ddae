//! The joining host's side of the join protocol.

use super::{JoinAnswer, JoinHost, JoinRequest, JoinToken, PROTOCOL, Proof, Refused, server::binding};
use crate::{
    quic::{ConnectionClosed, Settings, endpoint_on, no_common_protocol},
    tls::{self, Certificate, Identity, NodeKey, Pin, PinVerifier, TlsError},
};
use odeon_protocol::{
    Boot, ConventionId, PROTOCOL_VERSION,
    control::{decode, encode},
    directory::{Denied, Role},
    limits::JOIN_ANSWER_BYTES_MAX,
};
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};

/// The parameters for joining a cluster.
#[derive(Clone, Debug)]
pub struct JoinAsk<'a> {
    /// The host's credentials.
    pub credentials: Credentials<'a>,
    /// The host's key.
    pub key: &'a NodeKey,
    /// The host's name.
    pub name: String,
    /// The address that other agents should dial.
    pub address: String,
    /// The agent's incarnation.
    pub boot: Boot,
    /// Whether the host votes but runs no actors.
    pub witness: bool,
    /// The time limit for the whole exchange.
    pub within: Duration,
}

/// The credentials with which a host joins.
#[derive(Clone, Debug)]
pub enum Credentials<'a> {
    /// The host has a token.
    Token(&'a JoinToken),
    /// The host is a member whose certificate has expired.
    Key {
        /// The roots that it trusts.
        pins: Vec<Pin>,
        /// The host's role.
        role: Role,
    },
}

impl Credentials<'_> {
    fn pins(&self) -> Vec<Pin> {
        match self {
            Self::Token(token) => vec![token.pin],
            Self::Key { pins, .. } => pins.clone(),
        }
    }

    fn role(&self) -> Role {
        match self {
            Self::Token(token) => token.role,
            Self::Key { role, .. } => *role,
        }
    }
}

/// The result of joining.
#[derive(Clone, Debug)]
pub struct Joined {
    /// The convention.
    pub convention: ConventionId,
    /// Its certificate.
    pub leaf: Certificate,
    /// The roots to trust, the newest first.
    pub roots: Vec<Certificate>,
    /// The hosts to contact.
    pub hosts: Vec<JoinHost>,
}

impl Joined {
    /// Returns the identity for listening and dialling.
    ///
    /// # Errors
    /// Fails if the certificate was issued for another key.
    pub fn identity(&self, key: NodeKey) -> Result<Arc<Identity>, TlsError> {
        Identity::new(key, self.leaf.clone(), self.roots.clone())
    }
}

/// Why a host did not join. Each message gives the cause and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// No agent replied at the address.
    #[error("the agent at {address} cannot be reached: {why}")]
    Unreachable {
        /// The address that was dialled.
        address: SocketAddr,
        /// The cause.
        why: String,
    },
    /// The agent at the address belongs to another cluster.
    #[error(
        "the agent at {address} belongs to a different cluster than the token (expected pin {pin}, found {has}). \
         Create a token in that agent's cluster, or join the cluster that issued this token"
    )]
    WrongPin {
        /// The address that was dialled.
        address: SocketAddr,
        /// The pin of the token or of the trusted root.
        pin: Pin,
        /// The pin of the root that the agent presented.
        has: Pin,
    },
    /// The agents have no version of the join protocol in common.
    #[error(
        "the agent at {address} uses a different version of the join protocol. Run the same Odeon version on both sides"
    )]
    OtherVersion {
        /// The address that was dialled.
        address: SocketAddr,
    },
    /// The cluster refused the request.
    #[error("the agent at {address} refused the join request: {refused}")]
    Refused {
        /// The address that was dialled.
        address: SocketAddr,
        /// The reason.
        refused: Refused,
    },
    /// The reply is invalid.
    #[error("the agent at {address} sent an invalid reply: {why}")]
    BadAnswer {
        /// The address that was dialled.
        address: SocketAddr,
        /// What is wrong with it.
        why: String,
    },
    /// A local error prevented the request.
    #[error("cannot send the join request: {0}")]
    Local(String),
}

impl JoinError {
    /// Returns whether the token is unknown, expired or used up, so that another token may work.
    #[must_use]
    pub const fn is_of_token(&self) -> bool {
        matches!(
            self,
            Self::Refused {
                refused: Refused::Denied(Denied::TokenUnknown(_) | Denied::TokenExpired(_) | Denied::TokenUsedUp(_)),
                ..
            }
        )
    }

    /// Returns whether a retry may succeed, with this agent or another.
    #[must_use]
    pub const fn may_pass(&self) -> bool {
        match self {
            Self::Unreachable { .. } => true,
            Self::Refused { refused, .. } => refused.may_pass(),
            _ => false,
        }
    }
}

/// Joins the convention that the agent at `address` belongs to.
///
/// # Errors
/// Fails with a [`JoinError`]. No request is sent to an agent that does not belong to the pinned root.
pub async fn join(address: SocketAddr, ask: JoinAsk<'_>) -> Result<Joined, JoinError> {
    let any: IpAddr = match address {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let settings = Settings::new(ask.boot);
    let opened = UdpSocket::bind((any, 0)).and_then(|socket| endpoint_on(socket, &settings, None));
    let (endpoint, _) = opened.map_err(|error| JoinError::Local(error.to_string()))?;
    let within = ask.within;
    let outcome = tokio::time::timeout(within, run_protocol(&endpoint, &settings, address, ask)).await;
    endpoint.close(0u32.into(), b"done");
    endpoint.wait_idle().await;
    outcome.unwrap_or_else(|_| Err(JoinError::Unreachable { address, why: format!("no reply within {within:?}") }))
}

async fn run_protocol(
    endpoint: &quinn::Endpoint,
    settings: &Settings,
    address: SocketAddr,
    ask: JoinAsk<'_>,
) -> Result<Joined, JoinError> {
    let local = |error: &dyn std::fmt::Display| JoinError::Local(error.to_string());
    let pins = ask.credentials.pins();
    let verifier = PinVerifier::new(pins.clone());
    let crypto = tls::joiner(verifier.clone(), PROTOCOL).map_err(|error| local(&error))?;
    let mut config = quinn::ClientConfig::new(Arc::new(crypto));
    config.transport_config(settings.transport());
    // The verifier checks the pinned root instead of the name.
    let connecting = endpoint.connect_with(config, address, "join.internal").map_err(|error| local(&error))?;
    let connection = connecting.await.map_err(|error| match (verifier.wrong(), pins.first()) {
        (Some(has), Some(&pin)) => JoinError::WrongPin { address, pin, has },
        _ if no_common_protocol(&error) => JoinError::OtherVersion { address },
        _ => JoinError::Unreachable { address, why: ConnectionClosed::from(error).text },
    })?;
    let root = verifier.root().ok_or_else(|| local(&"the agent's root certificate was not verified"))?;
    let binding = binding(&connection).ok_or_else(|| local(&"cannot export keying material from the TLS session"))?;
    let request = request(&ask, &binding).map_err(|error| local(&error))?;
    let bytes = exchange(&connection, &encode(&request))
        .await
        .map_err(|why| JoinError::Unreachable { address, why: why.to_string() })?;
    match decode(&bytes) {
        Ok(JoinAnswer::Granted(grant)) => {
            accept(grant, ask.key, &root).map_err(|why| JoinError::BadAnswer { address, why })
        }
        Ok(JoinAnswer::Refused(refused)) => Err(JoinError::Refused { address, refused }),
        Err(error) => Err(JoinError::BadAnswer { address, why: error.to_string() }),
    }
}

fn request(ask: &JoinAsk<'_>, binding: &[u8; 32]) -> Result<JoinRequest, TlsError> {
    let mut request = JoinRequest {
        protocol: PROTOCOL_VERSION,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        request: ask.key.request()?,
        name: ask.name.clone(),
        address: ask.address.clone(),
        boot: ask.boot,
        role: ask.credentials.role(),
        witness: ask.witness,
        proof: Proof::Key { signature: Vec::new() },
    };
    let transcript = request.transcript(binding);
    request.proof = match &ask.credentials {
        Credentials::Token(token) => Proof::Token { id: token.id, tag: *token.stored().tag(&transcript).as_bytes() },
        Credentials::Key { .. } => Proof::Key { signature: ask.key.sign(&transcript)? },
    };
    Ok(request)
}

async fn exchange(connection: &quinn::Connection, request: &[u8]) -> Result<Vec<u8>, crate::BoxError> {
    let (mut send, mut receive) = connection.open_bi().await?;
    send.write_all(request).await?;
    send.finish()?;
    Ok(receive.read_to_end(JOIN_ANSWER_BYTES_MAX).await?)
}

/// Verifies a grant before accepting it.
fn accept(grant: super::JoinGrant, key: &NodeKey, root: &Certificate) -> Result<Joined, String> {
    // Any member may have replied, so only the root that the token pins is trusted.
    let leaf = Certificate::from(grant.leaf);
    let roots = vec![root.clone()];
    let identity = Identity::new(key.clone(), leaf.clone(), roots.clone()).map_err(|error| error.to_string())?;
    if identity.convention() != grant.convention {
        return Err(format!(
            "it names cluster {}, but its certificate names {}",
            grant.convention,
            identity.convention()
        ));
    }
    Ok(Joined { convention: grant.convention, leaf, roots, hosts: grant.hosts })
}
