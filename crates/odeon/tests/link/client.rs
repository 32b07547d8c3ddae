//! Tests the lightweight client against the test agent.

use super::{
    actors::{Gated, Record, Recorder, Seen, gate},
    agent::Agent,
};
use odeon::{System, client::Admin};
use odeon_protocol::{
    Address, Direct, Reason,
    control::{Spec, WireCodec},
    limits::MAILBOX_DEFAULT,
};
use odeon_transport::socket::Socket;
use std::{path::Path, pin::pin, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::Mutex,
    time::timeout,
};

const LONG: Duration = Duration::from_secs(20);

#[tokio::test]
async fn requests_are_answered_and_refused() {
    let agent = Agent::new();
    let admin = Admin::over(agent.socket()).await.unwrap();
    assert_eq!(admin.welcome().host, "test");
    assert_eq!(admin.admin(r#"{"command":"hosts"}"#).await.unwrap(), r#"{"command":"hosts"}"#);
    assert_eq!(admin.find("nobody").await.unwrap(), None);
    let spec = Spec {
        type_name: "no.such".into(),
        args: Vec::new(),
        codec: WireCodec::Json,
        global_name: None,
        on: None,
        near: None,
        policy: None,
        parent: Direct::NONE,
        remaining_ms: 0,
    };
    assert_eq!(admin.create(spec).await.unwrap_err().reason, Reason::NoSuchType);
    let nobody: Address = "odeon:a9.1.12345".parse().unwrap();
    for failure in [
        admin.ask_json(&nobody, "Get", "", LONG).await.unwrap_err(),
        admin.tell_json(&nobody, "Get", "", LONG).await.unwrap_err(),
    ] {
        assert_eq!((failure.reason, failure.may_have_run), (Reason::NoSuchActor, false), "{failure}");
    }
}

#[tokio::test]
async fn requests_fail_when_the_agent_disconnects() {
    let agent = Agent::new();
    let admin = Admin::over(agent.socket()).await.unwrap();
    admin.admin("{}").await.unwrap();
    agent.cut(0);
    let failure = admin.admin("{}").await.unwrap_err();
    assert_eq!(failure.reason, Reason::Unreachable, "{failure}");
}

#[tokio::test]
async fn a_missing_agent_is_reported_with_advice() {
    let failure = Admin::connect(Path::new("/nonexistent/agent.sock")).await.unwrap_err();
    assert_eq!(failure.reason, Reason::Unreachable);
    assert!(failure.text.contains("odeon agent"), "{failure}");
}

#[tokio::test]
async fn a_peer_that_is_not_an_agent_is_refused() {
    let (ours, theirs) = Socket::memory();
    let (_reader, mut writer) = theirs.split().expect("two halves");
    writer.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
    let failure = Admin::over(ours).await.unwrap_err();
    assert!(failure.text.contains("protocol version"), "{failure}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_mailbox_explains_its_refusal_and_keeps_accepted_messages() {
    let agent = Agent::new();
    let system = odeon::worker![Gated].attach(agent.socket()).await.unwrap();
    let admin = Admin::over(agent.socket()).await.unwrap();
    let gated = system.named::<Gated>("behind");
    assert!(gated.ask(Seen).await.unwrap().is_empty());
    let target = gated.address();
    let mut told = 0;
    let refused = loop {
        match admin.tell_json(&target, "Record", r#"{"n": 1}"#, Duration::from_millis(1)).await {
            Ok(_) => told += 1,
            Err(refused) => break refused,
        }
        assert!(told < 8 * MAILBOX_DEFAULT, "none is refused");
    };
    for failure in [refused, admin.ask_json(&target, "Seen", "", LONG).await.unwrap_err()] {
        assert_eq!((failure.reason, failure.may_have_run), (Reason::Full, false));
        let says = ["test.gated/behind", "is full", "Retry later"].map(|words| failure.text.contains(words));
        assert_eq!(says, [true; 3], "{}", failure.text);
    }
    gate("behind").add_permits(told);
    // Some of the tells may be missing, because a refusal can take longer than a millisecond.
    assert!(gated.ask(Seen).timeout(LONG).await.unwrap().len() >= MAILBOX_DEFAULT);
}

/// Returns a link to the agent that carries nothing towards it while `pause` is locked.
fn pausable_link(agent: &Agent, pause: Arc<Mutex<()>>) -> Socket {
    let (link, relayed) = Socket::memory();
    let (mut from_client, mut to_client) = relayed.split().unwrap();
    let (mut from_agent, mut to_agent) = agent.socket().split().unwrap();
    tokio::spawn(async move { tokio::io::copy(&mut from_agent, &mut to_client).await });
    tokio::spawn(async move {
        let mut bytes = [0; 4096];
        while let Ok(count @ 1..) = from_client.read(&mut bytes).await {
            drop(pause.lock().await);
            to_agent.write_all(&bytes[..count]).await.unwrap();
        }
    });
    link
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_stops_only_when_a_paused_agent_has_read_its_tells() {
    let agent = Agent::new();
    let worker = odeon::worker![Recorder].attach(agent.socket()).await.unwrap();
    let pause = Arc::<Mutex<()>>::default();
    let client = System::connect_in(pausable_link(&agent, pause.clone())).await.unwrap();
    let keys = Vec::from_iter((0..40).map(|key| format!("paused-{key}")));
    for key in &keys {
        client.named::<Recorder>(key).ask(Seen).await.unwrap();
    }
    let paused = pause.lock().await;
    for key in &keys {
        for n in 0..200 {
            client.named::<Recorder>(key).tell(Record { n }).await.unwrap();
        }
    }
    let mut stopped = pin!(client.stop());
    assert!(timeout(Duration::from_millis(1500), &mut stopped).await.is_err(), "the program could have exited");
    drop(paused);
    stopped.await;
    let all_have_arrived = async {
        for key in &keys {
            while worker.named::<Recorder>(key).ask(Seen).await.unwrap().len() < 200 {}
        }
    };
    timeout(LONG, all_have_arrived).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_fails_to_stop_if_its_link_ends_before_the_agent_has_its_tells() {
    let agent = Agent::new();
    let _worker = odeon::worker![Recorder].attach(agent.socket()).await.unwrap();
    let (link, relayed) = Socket::memory();
    let (mut from_client, mut to_client) = relayed.split().unwrap();
    let (mut from_agent, mut to_agent) = agent.socket().split().unwrap();
    let answers = tokio::spawn(async move { tokio::io::copy(&mut from_agent, &mut to_client).await });
    let mut requests = Box::pin(async move { tokio::io::copy(&mut from_client, &mut to_agent).await });
    let keys = Vec::from_iter((0..40).map(|key| format!("unread-{key}")));
    let connected = async {
        let client = System::connect_in(link).await.unwrap();
        for key in &keys {
            client.named::<Recorder>(key).ask(Seen).await.unwrap();
        }
        client
    };
    let client = tokio::select! {
        client = connected => client,
        ended = &mut requests => panic!("the link has ended: {ended:?}"),
    };
    for key in &keys {
        for n in 0..200 {
            client.named::<Recorder>(key).tell(Record { n }).await.unwrap();
        }
    }
    let mut stopped = pin!(client.try_stop());
    assert!(timeout(Duration::from_millis(500), &mut stopped).await.is_err(), "nothing reads the link");
    answers.abort();
    drop(requests);
    let error = timeout(LONG, stopped).await.unwrap().unwrap_err();
    assert!(error.may_have_run() && error.to_string().contains("up to 8000 messages"), "{error}");
}
