//! Tests requests, subscriptions and datagrams.

use super::common::{Agent, authority, identity, soon};
use bytes::Bytes;
use odeon_protocol::{
    Boot,
    limits::{CONTROL_BYTES_MAX, REQUESTS_MAX},
};
use odeon_transport::{
    BoxFuture,
    quic::{
        Connection, ConnectionPurpose, Control, DatagramError, Peer, Publisher, RequestError, ServePeer, Settings,
        Urgency::{Ordinary, Urgent},
    },
    tls::NodeKey,
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, SystemTime},
};
use tokio::sync::{Notify, mpsc};

struct Service {
    datagrams: mpsc::Sender<Bytes>,
    release: Arc<Notify>,
    running: Arc<AtomicUsize>,
    dropped: Arc<AtomicBool>,
}

impl ServePeer for Service {
    fn request(&self, from: &Peer, body: Bytes) -> BoxFuture<'static, Bytes> {
        let from = from.node;
        let release = self.release.clone();
        let running = self.running.clone();
        Box::pin(async move {
            running.fetch_add(1, Ordering::SeqCst);
            match &body[..] {
                b"hang" => release.notified().await,
                b"who" => return from.to_string().into(),
                b"huge" => return vec![0; CONTROL_BYTES_MAX + 1].into(),
                _ => {}
            }
            body
        })
    }

    fn subscribe(&self, _: &Peer, body: Bytes, mut publisher: Publisher) -> BoxFuture<'static, ()> {
        let on_drop = SetOnDrop(self.dropped.clone());
        Box::pin(async move {
            let _on_drop = on_drop;
            let count = if &body[..] == b"endless" { u32::MAX } else { 1000 };
            for number in 0..count {
                if publisher.send(number.to_le_bytes().to_vec().into()).await.is_err() {
                    return;
                }
                // Filling the send window without yielding can block the test's only thread for longer than the idle timeout.
                tokio::task::yield_now().await;
            }
        })
    }

    fn datagram(&self, _: &Peer, body: Bytes) {
        let _ = self.datagrams.try_send(body);
    }
}

struct SetOnDrop(Arc<AtomicBool>);

impl Drop for SetOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

struct Pair {
    client: Control,
    server: Control,
    datagrams: mpsc::Receiver<Bytes>,
    release: Arc<Notify>,
    running: Arc<AtomicUsize>,
    dropped: Arc<AtomicBool>,
    agents: (Agent, Agent),
}

async fn pair() -> Pair {
    let authority = authority(7);
    let a = Agent::start(&authority);
    let mut b = Agent::start(&authority);
    let ends = a.dial(&mut b, ConnectionPurpose::Control).await;
    serve((a, b), ends)
}

fn serve((a, b): (Agent, Agent), (dialled, accepted): (Connection, Connection)) -> Pair {
    let (sender, datagrams) = mpsc::channel(16);
    let release = Arc::<Notify>::default();
    let running = Arc::default();
    let dropped = Arc::<AtomicBool>::default();
    let service = Arc::new(Service {
        datagrams: sender,
        release: release.clone(),
        running: Arc::clone(&running),
        dropped: dropped.clone(),
    });
    let client = Control::start(dialled, service.clone());
    let server = Control::start(accepted, service);
    Pair { client, server, datagrams, release, running, dropped, agents: (a, b) }
}

const WITHIN: Duration = Duration::from_secs(10);

#[tokio::test]
async fn both_ends_can_send_requests() {
    let pair = pair().await;
    let big = Bytes::from(vec![7; 3 << 20]);
    for (control, body) in [(&pair.client, Bytes::from_static(b"")), (&pair.client, big.clone()), (&pair.server, big)] {
        assert_eq!(control.request(body.clone(), WITHIN, Ordinary).await.unwrap(), body);
    }
    let who = pair.client.request(Bytes::from_static(b"who"), WITHIN, Ordinary).await.unwrap();
    assert_eq!(who, pair.agents.0.node().to_string());
    assert_eq!(pair.server.connection().peer().node, pair.agents.0.node());
}

#[tokio::test]
async fn requests_do_not_wait_for_each_other_and_time_out_alone() {
    let pair = pair().await;
    let hanging = pair.client.request(Bytes::from_static(b"hang"), Duration::from_millis(50), Ordinary).await;
    assert_eq!(hanging, Err(RequestError::Timeout(Duration::from_millis(50))));
    assert!(hanging.unwrap_err().may_have_run());
    let answers = (0..500u32).map(|number| pair.client.request(number.to_string().into(), WITHIN, Ordinary));
    for (number, answer) in answers.enumerate() {
        assert_eq!(answer.await.unwrap(), number.to_string());
    }
}

#[tokio::test]
async fn excess_requests_wait_at_the_caller() {
    let pair = pair().await;
    let mut asked = tokio::task::JoinSet::new();
    for _ in 0..REQUESTS_MAX + 50 {
        let client = pair.client.clone();
        asked.spawn(async move { client.request(Bytes::from_static(b"hang"), WITHIN * 2, Ordinary).await });
    }
    super::common::until("as many requests as may run", || pair.running.load(Ordering::SeqCst) == REQUESTS_MAX).await;
    // Release the accepted requests, which lets the waiting ones in.
    while !asked.is_empty() {
        pair.release.notify_waiters();
        if let Ok(Some(answer)) = tokio::time::timeout(Duration::from_millis(5), asked.join_next()).await {
            answer.unwrap().unwrap();
        }
    }
    assert_eq!(pair.running.load(Ordering::SeqCst), REQUESTS_MAX + 50);
}

/// Ordinary requests may depend on an urgent one. For example, a request to place a name waits for the name directory's log.
#[tokio::test]
async fn urgent_request_does_not_wait_for_abandoned_requests() {
    let pair = pair().await;
    let given_up = Duration::from_millis(50);
    let mut asked = tokio::task::JoinSet::new();
    for _ in 0..3 * REQUESTS_MAX {
        let client = pair.client.clone();
        asked.spawn(async move { client.request(Bytes::from_static(b"hang"), given_up, Ordinary).await });
    }
    let outcomes = asked.join_all().await;
    let not_sent = outcomes.iter().filter(|outcome| **outcome == Err(RequestError::Busy(given_up))).count();
    assert_eq!(not_sent, 2 * REQUESTS_MAX, "the peer is still handling the others");
    super::common::until("all that may run", || pair.running.load(Ordering::SeqCst) == REQUESTS_MAX).await;
    let late = pair.client.request(Bytes::from_static(b"late"), given_up, Ordinary).await.unwrap_err();
    assert!(late == RequestError::Busy(given_up) && !late.may_have_run());
    assert_eq!(pair.client.request(Bytes::from_static(b"now"), WITHIN, Urgent).await.unwrap(), "now");
    pair.release.notify_waiters();
    assert_eq!(pair.client.request(Bytes::from_static(b"again"), WITHIN, Ordinary).await.unwrap(), "again");
}

#[tokio::test]
async fn oversized_requests_and_replies_are_refused() {
    let pair = pair().await;
    let body = Bytes::from(vec![0; CONTROL_BYTES_MAX + 1]);
    let error = pair.client.request(body, WITHIN, Ordinary).await.unwrap_err();
    assert!(matches!(error, RequestError::TooBig { .. }) && !error.may_have_run());
    let error = pair.client.request(Bytes::from_static(b"huge"), WITHIN, Ordinary).await.unwrap_err();
    assert!(matches!(error, RequestError::Lost { may_have_run: true, .. }), "{error}");
    assert_eq!(pair.client.request(Bytes::from_static(b"still"), WITHIN, Ordinary).await.unwrap(), "still");
}

#[tokio::test]
async fn subscription_delivers_in_order_and_ends() {
    let pair = pair().await;
    let mut subscription = pair.client.subscribe(Bytes::from_static(b"")).await.unwrap();
    for number in 0..1000u32 {
        assert_eq!(soon(subscription.next()).await.unwrap().unwrap()[..], number.to_le_bytes());
    }
    assert_eq!(soon(subscription.next()).await.unwrap(), None);
}

#[tokio::test]
async fn dropping_a_subscription_stops_its_publisher() {
    let pair = pair().await;
    let mut subscription = pair.client.subscribe(Bytes::from_static(b"endless")).await.unwrap();
    soon(subscription.next()).await.unwrap();
    assert!(!pair.dropped.load(Ordering::SeqCst));
    drop(subscription);
    super::common::until("the publisher's end", || pair.dropped.load(Ordering::SeqCst)).await;
    assert_eq!(pair.client.request(Bytes::from_static(b"on"), WITHIN, Ordinary).await.unwrap(), "on");
}

#[tokio::test]
async fn packets_exceed_the_ethernet_mtu_if_the_path_allows_it() {
    let pair = pair().await;
    super::common::until("large packets on loopback", || pair.client.datagram_max() > 6000).await;
    let large = Bytes::from(vec![7; 1 << 20]);
    assert_eq!(pair.client.request(large.clone(), WITHIN, Ordinary).await.unwrap(), large);
}

#[tokio::test]
async fn datagrams_go_both_ways_up_to_the_limit() {
    let mut pair = pair().await;
    assert!(pair.client.datagram_max() >= 1150, "{}", pair.client.datagram_max());
    let full = Bytes::from(vec![3; 1150]);
    for control in [&pair.client, &pair.server] {
        control.datagram(full.clone()).unwrap();
        assert_eq!(soon(pair.datagrams.recv()).await.unwrap(), full);
    }
    let error = pair.client.datagram(vec![0; 60_000].into()).unwrap_err();
    assert!(matches!(error, DatagramError::TooBig { bytes: 60_000, .. }), "{error}");
}

#[tokio::test]
async fn lost_connection_fails_requests_in_flight() {
    let pair = pair().await;
    let client = pair.client.clone();
    let asked = tokio::spawn(async move { client.request(Bytes::from_static(b"hang"), WITHIN, Ordinary).await });
    super::common::until("the request's arrival", || pair.running.load(Ordering::SeqCst) == 1).await;
    pair.agents.1.endpoint.close("the agent stops").await;
    let error = soon(asked).await.unwrap().unwrap_err();
    assert!(error.may_have_run() && error.to_string().contains("stops"), "{error}");
    let error = pair.client.request(Bytes::new(), WITHIN, Ordinary).await.unwrap_err();
    assert!(!error.may_have_run(), "{error}");
    assert_eq!(pair.client.datagram(Bytes::new()), Err(DatagramError::Lost));
}

#[tokio::test]
async fn a_quiet_connection_carries_as_many_requests_as_any_other() {
    let authority = authority(7);
    let a = Agent::start(&authority);
    let mut b = Agent::start(&authority);
    let ends =
        (soon(a.endpoint.dial_quiet(b.address, b.node())).await.unwrap(), soon(b.accepted.recv()).await.unwrap());
    let pair = serve((a, b), ends);
    for control in [&pair.client, &pair.server].repeat(REQUESTS_MAX) {
        let control = control.clone();
        tokio::spawn(async move { control.request(Bytes::from_static(b"hang"), 6 * WITHIN, Ordinary).await });
    }
    let all_run = async {
        while pair.running.load(Ordering::SeqCst) < 2 * REQUESTS_MAX {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    soon(all_run).await;
}

/// One end runs on a runtime of its own, which the test stops in order to silence that end.
#[tokio::test]
async fn a_quiet_connection_notices_a_silent_peer_only_when_it_is_used() {
    const IDLE: Duration = Duration::from_millis(900);
    for dialler_is_silenced in [false, true] {
        let authority = authority(7);
        let settings = Settings { idle: IDLE, ..Settings::new(Boot(1)) };
        let start = || {
            let own = identity(&authority, &NodeKey::create().unwrap(), SystemTime::now());
            Agent::with_settings(own, settings.clone(), None)
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let other = runtime.handle().clone();
        let (silence, silenced) = tokio::sync::oneshot::channel::<()>();
        let thread = std::thread::spawn(move || (runtime.block_on(silenced), runtime));
        let steady = start();
        let silent = {
            let _entered = other.enter();
            start()
        };
        let (a, mut b) = if dialler_is_silenced { (silent, steady) } else { (steady, silent) };
        let endpoint = a.endpoint.clone();
        let address = b.address;
        let node = b.node();
        let dialler = if dialler_is_silenced { other } else { tokio::runtime::Handle::current() };
        let dialled = soon(dialler.spawn(async move { endpoint.dial_quiet(address, node).await })).await.unwrap();
        let ends = (dialled.unwrap(), soon(b.accepted.recv()).await.unwrap());
        assert!(ends.0.is_quiet() && ends.1.is_quiet());
        let pair = serve((a, b), ends);
        let control = if dialler_is_silenced { &pair.server } else { &pair.client };

        let slow = control.request(Bytes::from_static(b"hang"), 2 * IDLE, Ordinary).await;
        assert_eq!(slow, Err(RequestError::Timeout(2 * IDLE)), "a peer that is only slow stays connected");
        pair.release.notify_one();
        tokio::time::sleep(IDLE).await;
        drop(silence);
        let (_, runtime) = thread.join().unwrap();
        tokio::time::timeout(2 * IDLE, control.closed()).await.expect_err("an unused connection stays open");
        let lost = control.request(Bytes::new(), WITHIN, Ordinary).await;
        assert_eq!(lost, Err(RequestError::Lost { why: "the connection timed out".into(), may_have_run: true }));
        runtime.shutdown_background();
    }
}
