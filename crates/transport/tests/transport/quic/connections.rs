//! Tests which peers are accepted or rejected, and what is reported to each side.

use super::common::{Agent, authority, identity, server, soon, stranger, stranger_config, until};
use odeon_protocol::{Boot, ConventionId, NodeId, directory::Role};
use odeon_transport::{
    join::{Credentials, JoinAsk, JoinError, JoinToken, join},
    quic::{CloseCode, ConnectionPurpose, DialError, Endpoint, Settings},
    tls::{NodeKey, Recovery},
};
use std::{
    net::UdpSocket,
    sync::atomic::Ordering,
    time::{Duration, SystemTime},
};

#[tokio::test]
async fn agents_identify_each_other_by_certificate() {
    let authority = authority(7);
    let a = Agent::start(&authority);
    let mut b = Agent::with(identity(&authority, &NodeKey::create().unwrap(), SystemTime::now()), 42, None);
    for kind in [ConnectionPurpose::Control, ConnectionPurpose::Data] {
        let (dialled, accepted) = a.dial(&mut b, kind).await;
        assert_eq!((dialled.peer().node, dialled.peer().boot), (b.node(), Boot(42)));
        assert_eq!((accepted.peer().node, accepted.peer().boot), (a.node(), Boot(1)));
        assert_eq!(accepted.peer().convention, ConventionId(7));
        assert_eq!((dialled.kind(), accepted.kind()), (kind, kind));
        assert!(dialled.dialled() && !accepted.dialled());
        dialled.close(CloseCode::Duplicate, "enough");
        let closed = soon(accepted.closed()).await;
        assert_eq!((closed.code, closed.by_peer, closed.text.as_str()), (Some(CloseCode::Duplicate), true, "enough"));
    }
}

#[tokio::test]
async fn dialler_refuses_and_names_another_cluster() {
    let ours = authority(0xaaaa);
    let theirs = authority(0xbbbb);
    let a = Agent::start(&ours);
    let b = Agent::start(&theirs);
    let error = soon(a.endpoint.dial(b.address, b.node(), ConnectionPurpose::Control)).await.unwrap_err();
    let wanted =
        DialError::OtherConvention { address: b.address, has: ConventionId(0xbbbb), wants: ConventionId(0xaaaa) };
    assert_eq!(error, wanted);
    assert!(error.to_string().contains("aaaa") && error.to_string().contains("bbbb"));
}

#[tokio::test]
async fn acceptor_refuses_and_names_another_cluster() {
    let ours = authority(0xaaaa);
    let theirs = authority(0xbbbb);
    let key = NodeKey::create().unwrap();
    let a = Agent::start(&ours);
    // A dialler that accepts any server still presents its own certificate.
    let leaf = theirs.issue(key.public(), Role::Voter, SystemTime::now()).unwrap();
    let mut tls = rustls::ClientConfig::builder_with_provider(odeon_transport::tls::provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(super::common::accept_any_server())
        .with_client_auth_cert(vec![leaf], super::common::private(&key))
        .unwrap();
    tls.alpn_protocols = vec![b"odeon/1".to_vec()];
    let tls = quinn::crypto::rustls::QuicClientConfig::try_from(tls).unwrap();
    let config = quinn::ClientConfig::new(std::sync::Arc::new(tls));
    let stranger = stranger();
    let connection = soon(stranger.connect_with(config, a.address, "any.internal").unwrap()).await.unwrap();
    let closed = soon(connection.closed()).await.to_string();
    assert!(closed.contains("bbbb") && closed.contains("aaaa"), "{closed}");
}

#[tokio::test]
async fn peer_without_a_certificate_cannot_use_member_protocols() {
    let mut a = Agent::start(&authority(7));
    let stranger = stranger();
    for protocol in ["odeon/1", "odeon-data/1"] {
        let connecting = stranger.connect_with(stranger_config(protocol), a.address, "any.internal").unwrap();
        let connection = soon(connecting).await.unwrap();
        let quinn::ConnectionError::ApplicationClosed(close) = soon(connection.closed()).await else {
            panic!("not closed by the agent")
        };
        assert_eq!(close.error_code, (CloseCode::NoCertificate as u32).into());
        assert!(String::from_utf8_lossy(&close.reason).contains("Join the cluster first"));
    }
    assert!(a.accepted.try_recv().is_err());
}

#[tokio::test]
async fn reassigned_address_is_reported() {
    let authority = authority(7);
    let a = Agent::start(&authority);
    let b = Agent::start(&authority);
    let error = soon(a.endpoint.dial(b.address, NodeId(1), ConnectionPurpose::Data)).await.unwrap_err();
    assert_eq!(error, DialError::OtherNode { address: b.address, has: b.node(), wants: NodeId(1) });
}

#[tokio::test]
async fn an_expired_certificate_is_refused_at_both_ends() {
    let authority = authority(7);
    let long_ago = SystemTime::now() - odeon_transport::tls::LEAF_LIFE - Duration::from_secs(60);
    let old = Agent::with(identity(&authority, &NodeKey::create().unwrap(), long_ago), 1, None);
    let fresh = Agent::start(&authority);
    let error = soon(fresh.endpoint.dial(old.address, old.node(), ConnectionPurpose::Control)).await.unwrap_err();
    assert!(error.to_string().contains("expired"), "{error}");
    let error = soon(old.endpoint.dial(fresh.address, fresh.node(), ConnectionPurpose::Control)).await.unwrap_err();
    assert!(matches!(&error, DialError::Refused { why, .. } if why.contains("expired")), "{error:?}");
}

#[tokio::test]
async fn acceptors_refusal_reaches_the_dialler() {
    let authority = authority(7);
    let a = Agent::start(&authority);
    let mut b = Agent::start(&authority);
    *b.acceptor.refusal.lock().unwrap() = Some("the host was evicted".into());
    let error = soon(a.endpoint.dial(b.address, b.node(), ConnectionPurpose::Control)).await.unwrap_err();
    let address = b.address;
    let why = "the host was evicted".to_owned();
    assert_eq!(error, DialError::Refused { address, code: Some(CloseCode::Refused), why });
    *b.acceptor.refusal.lock().unwrap() = None;
    a.dial(&mut b, ConnectionPurpose::Control).await;
}

#[tokio::test]
async fn protocol_version_mismatch_is_reported() {
    let authority = authority(7);
    let a = Agent::start(&authority);
    // Dialled by a later version.
    let stranger = stranger();
    let connecting = stranger.connect_with(stranger_config("odeon/2"), a.address, "any.internal").unwrap();
    assert!(soon(connecting).await.unwrap_err().to_string().contains("error 120"));
    // Dialling a later version.
    let key = NodeKey::create().unwrap();
    let chain =
        vec![authority.issue(key.public(), Role::Voter, SystemTime::now()).unwrap(), authority.certificate().clone()];
    let (server, address) = server(chain, &key, b"odeon/2");
    let serving = tokio::spawn(async move {
        while let Some(incoming) = server.accept().await {
            let _ = incoming.await;
        }
    });
    let error = soon(a.endpoint.dial(address, key.node(), ConnectionPurpose::Control)).await.unwrap_err();
    assert_eq!(error, DialError::OtherVersion { address });
    let token = JoinToken::create(Role::Member, authority.pin()).unwrap();
    let ask = JoinAsk {
        credentials: Credentials::Token(&token),
        key: &key,
        name: "eu-1".into(),
        address: String::new(),
        boot: Boot(1),
        witness: false,
        within: super::common::TIMEOUT,
    };
    assert_eq!(soon(join(address, ask)).await.unwrap_err(), JoinError::OtherVersion { address });
    serving.abort();
}

#[tokio::test]
async fn agents_with_different_recoveries_do_not_connect() {
    let authority = authority(7);
    let mut old = Agent::start(&authority);
    let mut new = Agent::start(&authority);
    // A peer that claims a recovery without a valid proof is rejected, whether it dials or is dialled.
    old.acceptor.follows.store(true, Ordering::Relaxed);
    let mut liar = Agent::start(&authority);
    liar.acceptor.recovery.rise(Recovery { number: 9, proof: vec![1; 64] });
    let unproven = soon(old.endpoint.dial(liar.address, liar.node(), ConnectionPurpose::Control)).await.unwrap_err();
    assert!(unproven.to_string().contains("has not signed"), "{unproven}");
    soon(liar.endpoint.dial(old.address, old.node(), ConnectionPurpose::Control)).await.unwrap_err();
    assert!(old.acceptor.recovery.number() == 0 && liar.accepted.try_recv().is_err());
    old.acceptor.follows.store(false, Ordering::Relaxed);

    let recovery = Recovery::sign(5, &authority).unwrap();
    new.acceptor.recovery.rise(recovery.clone());
    let back = old.address;
    let on = new.address;
    let ahead = soon(old.endpoint.dial(on, new.node(), ConnectionPurpose::Control)).await.unwrap_err();
    assert_eq!(ahead, DialError::OtherRecovery { address: on, has: recovery, wants: 0 });
    let behind = soon(new.endpoint.dial(back, old.node(), ConnectionPurpose::Data)).await.unwrap_err();
    assert_eq!(behind, DialError::OtherRecovery { address: back, has: Recovery::default(), wants: 5 });
    assert!(old.accepted.try_recv().is_err() && new.accepted.try_recv().is_err(), "no connection was accepted");
    // A refused peer cannot make the agent adopt its recovery.
    old.acceptor.follows.store(true, Ordering::Relaxed);
    *old.acceptor.refusal.lock().unwrap() = Some("this host was evicted".into());
    soon(new.endpoint.dial(back, old.node(), ConnectionPurpose::Control)).await.unwrap_err();
    assert_eq!(old.acceptor.recovery.number(), 0);
    // An agent that can adopt the recovery is admitted as soon as it has done so.
    *old.acceptor.refusal.lock().unwrap() = None;
    let (dialled, accepted) = new.dial(&mut old, ConnectionPurpose::Control).await;
    assert_eq!((dialled.peer().recovery, accepted.peer().recovery), (5, 5));
    old.dial(&mut new, ConnectionPurpose::Data).await;
}

#[tokio::test]
async fn silent_address_is_unreachable() {
    let authority = authority(7);
    let key = NodeKey::create().unwrap();
    let mut settings = Settings::new(Boot(1));
    settings.dial_within = Duration::from_millis(200);
    let own = identity(&authority, &key, SystemTime::now());
    let any = || UdpSocket::bind("127.0.0.1:0").unwrap();
    let endpoint = Endpoint::on(any(), own, settings).unwrap();
    let free = any();
    let error =
        soon(endpoint.dial(free.local_addr().unwrap(), NodeId(1), ConnectionPurpose::Control)).await.unwrap_err();
    assert!(matches!(error, DialError::Unreachable { .. }), "{error:?}");
}

#[tokio::test]
async fn a_rotated_certificate_is_used_and_connections_stay() {
    let authority = authority(7);
    let a = Agent::start(&authority);
    let mut b = Agent::start(&authority);
    let (before, _held) = a.dial(&mut b, ConnectionPurpose::Control).await;
    let identity = b.endpoint.identity().clone();
    let later = SystemTime::now() + Duration::from_secs(120);
    let leaf = authority.issue(identity.key().public(), Role::Voter, later).unwrap();
    identity.rotate(leaf, identity.roots()).unwrap();
    let (after, _) = a.dial(&mut b, ConnectionPurpose::Control).await;
    assert!(after.peer().not_after > before.peer().not_after);
    assert!(before.is_open());
}

#[tokio::test]
async fn a_new_root_takes_over_step_by_step() {
    let old = authority(7);
    let new = authority(7);
    let a = Agent::start(&old);
    let mut b = Agent::start(&old);
    let both = vec![new.certificate().clone(), old.certificate().clone()];
    for agent in [&a, &b] {
        let identity = agent.endpoint.identity();
        identity.rotate(identity.certificate(), both.clone()).unwrap();
    }
    // One has a leaf of the new root, the other still one of the old root.
    let identity = b.endpoint.identity().clone();
    identity.rotate(new.issue(identity.key().public(), Role::Voter, SystemTime::now()).unwrap(), both).unwrap();
    a.dial(&mut b, ConnectionPurpose::Control).await;
    let identity = a.endpoint.identity().clone();
    let only_new = vec![new.certificate().clone()];
    identity.rotate(new.issue(identity.key().public(), Role::Voter, SystemTime::now()).unwrap(), only_new).unwrap();
    a.dial(&mut b, ConnectionPurpose::Data).await;
    let stale = Agent::start(&old);
    assert!(soon(stale.endpoint.dial(a.address, a.node(), ConnectionPurpose::Control)).await.is_err());
}

#[tokio::test]
async fn a_closed_endpoint_leaves_no_tasks() {
    let authority = authority(7);
    let metrics = tokio::runtime::Handle::current().metrics();
    let before = metrics.num_alive_tasks();
    {
        let a = Agent::start(&authority);
        let mut b = Agent::start(&authority);
        let (_held, _other) = a.dial(&mut b, ConnectionPurpose::Control).await;
        assert!(metrics.num_alive_tasks() > before);
        soon(a.endpoint.close("the agent stops")).await;
        soon(b.endpoint.close("the agent stops")).await;
    }
    until("the end of every task", || metrics.num_alive_tasks() == before).await;
}

#[tokio::test]
async fn knock_checks_reachability_without_affecting_connections() {
    let authority = authority(7);
    let a = Agent::start(&authority);
    let mut b = Agent::start(&authority);
    let (dialled, _accepted) = a.dial(&mut b, ConnectionPurpose::Control).await;
    let knock = |node| a.endpoint.knock(b.address, node, Duration::from_secs(5));
    soon(knock(b.node())).await.unwrap().unwrap();
    let error = soon(knock(NodeId(1))).await.unwrap().unwrap_err();
    assert_eq!(error, DialError::OtherNode { address: b.address, has: b.node(), wants: NodeId(1) });
    // The first connection that the acceptor receives after the knocks must be this one.
    let (_later, accepted) = a.dial(&mut b, ConnectionPurpose::Data).await;
    assert_eq!(accepted.kind(), ConnectionPurpose::Data);
    assert!(dialled.is_open());
}

#[tokio::test]
async fn knock_uses_a_new_port_and_reports_a_silent_address() {
    let a = Agent::start(&authority(7));
    // The socket is bound so that no other test takes its port, and it never replies.
    let nobody = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let within = Duration::from_millis(300);
    let knocked = soon(a.endpoint.knock(nobody.local_addr().unwrap(), NodeId(1), within)).await.unwrap();
    let error = knocked.unwrap_err();
    assert!(matches!(&error, DialError::Unreachable { why, .. } if why == "no reply within 300ms"), "{error:?}");
    let (_, from) = soon(nobody.recv_from(&mut [0; 1500])).await.unwrap();
    assert!(from.ip() == a.address.ip() && from.port() != a.address.port(), "{from}");
}

#[tokio::test]
async fn endpoint_reports_its_socket_buffer_sizes() {
    let a = Agent::start(&authority(7));
    let has = a.endpoint.socket().unwrap();
    assert_eq!(has.wanted_bytes, Settings::new(Boot(1)).socket_buffer_bytes);
    assert!((1..=has.wanted_bytes).contains(&has.send_bytes), "{has:?}");
    assert!((1..=has.wanted_bytes).contains(&has.receive_bytes) && has.segments >= 1, "{has:?}");
    assert_eq!(odeon_transport::quic::try_socket("127.0.0.1:0".parse().unwrap()).unwrap(), has);
    assert!(odeon_transport::quic::try_socket(a.address).is_err(), "its port is taken");
}
