use super::*;
use odeon_protocol::ConventionId;
use odeon_transport::{
    join::Admit,
    quic::{
        Acceptor,
        simulated::{Port, SimulatedNetwork},
    },
    tls::{Authority, Identity, NodeKey},
};
use std::time::SystemTime;

/// How long callers wait: much less than a dial may take.
const PATIENCE: Duration = Duration::from_millis(100);

/// A stand-in for the rest of the agent. It knows one peer and admits every host.
struct Acquainted {
    peers: Weak<PeerConnections>,
    other: SocketAddr,
}

impl Home for Acquainted {
    fn answer(&self, _: NodeId, _: SocketAddr, _: Request) -> Answering<ConventionReply> {
        Box::pin(async { ConventionReply::Refused("heard".into()) })
    }

    fn subscribe(&self, _: NodeId, _: Request, _: Publisher) -> Answering<()> {
        Box::pin(async {})
    }

    fn datagram(&self, _: NodeId, _: &[u8]) {}

    fn recovered(&self, _: Recovery) {}

    fn is_leased(&self) -> bool {
        true
    }

    fn kept_out(&self, _: &str) {}

    fn may_live(&self, _: NodeId, _: Boot) -> bool {
        true
    }

    fn lease_of(&self, _: NodeId) -> u64 {
        0
    }

    fn is_rarely_called(&self, _: NodeId) -> bool {
        false
    }

    fn way_to(&self, _: NodeId) -> Option<(String, Boot)> {
        Some((self.other.to_string(), Boot(1)))
    }
}

impl Acceptor for Acquainted {
    fn admits(&self, _: &Peer, _: ConnectionPurpose) -> Result<(), String> {
        Ok(())
    }

    fn recovered(&self, _: Recovery) {}

    fn accepted(&self, connection: Connection) {
        self.peers.upgrade().unwrap().take_control(connection);
    }

    fn join(&self) -> Option<Arc<dyn Admit>> {
        None
    }
}

fn pair(network: &SimulatedNetwork) -> [Arc<PeerConnections>; 2] {
    let authority = Authority::create(ConventionId(7), SystemTime::now()).unwrap();
    let address = |host| SocketAddr::from(([10, 0, 0, host], 7400));
    [(address(1), address(2)), (address(2), address(1))].map(|(own, other)| {
        let key = NodeKey::create().unwrap();
        let leaf = authority.issue(key.public(), Role::Voter, SystemTime::now()).unwrap();
        let identity = Identity::new(key, leaf, vec![authority.certificate().clone()]).unwrap();
        agent(network, identity, Boot(1), own, other)
    })
}

fn agent(
    network: &SimulatedNetwork,
    identity: Arc<Identity>,
    boot: Boot,
    own: SocketAddr,
    other: SocketAddr,
) -> Arc<PeerConnections> {
    let endpoint = Endpoint::simulated(Port::open(network, own, identity, boot));
    let runtimes = [runtime::Handle::current(), runtime::Handle::current()];
    let peers = PeerConnections::new(endpoint, boot, own, runtimes, GoesBy::default());
    let rest = Arc::new(Acquainted { peers: Arc::downgrade(&peers), other });
    peers.live_in(rest.clone());
    peers.endpoint.listen(rest);
    peers
}

/// Delivers the packets that are sent from now on, for as long as a caller waits.
async fn carry(network: &SimulatedNetwork) {
    for _ in 0..PATIENCE.as_millis() {
        network.take_sent().into_iter().for_each(|packet| network.deliver(packet));
        sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn callers_that_give_up_share_one_dial_and_leave_a_connection() {
    let network = SimulatedNetwork::default();
    let [one, two] = pair(&network);
    for _ in 0..10 {
        assert!(one.ask(two.me, Request::WhoLeads, PATIENCE).await.is_err());
        assert!(timeout(PATIENCE, one.control(two.me)).await.is_err());
        one.want(two.me);
    }
    let dials = network.take_sent();
    assert_eq!(dials.len(), 1, "{dials:?}");
    dials.into_iter().for_each(|packet| network.deliver(packet));
    carry(&network).await;
    assert!(one.connected_to(two.me).is_some() && two.connected_to(one.me).is_some());
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_dial_still_records_its_failure() {
    let network = SimulatedNetwork::default();
    let [one, two] = pair(&network);
    assert!(one.ask(two.me, Request::WhoLeads, PATIENCE).await.is_err());
    sleep(Duration::from_secs(10)).await;
    assert_eq!(one.failing(two.me).map(|failing| failing.dials), Some(1));
    assert_eq!(network.take_sent().len(), 1, "the dial is not repeated without a caller");
}

#[tokio::test(start_paused = true)]
async fn a_caller_waiting_for_a_dial_uses_an_incoming_connection() {
    let network = SimulatedNetwork::default();
    let [one, two] = pair(&network);
    let peer_dials = async {
        sleep(PATIENCE).await;
        assert_eq!(network.take_sent().len(), 1, "this dial is lost");
        two.want(one.me);
        carry(&network).await;
    };
    let (answer, ()) = tokio::join!(one.ask(two.me, Request::WhoLeads, 2 * PATIENCE), peer_dials);
    assert!(matches!(&answer, Ok(ConventionReply::Refused(text)) if text == "heard"), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn a_request_fails_as_soon_as_its_peer_has_restarted() {
    let network = SimulatedNetwork::default();
    let [one, two] = pair(&network);
    one.want(two.me);
    carry(&network).await;
    let restart = async {
        sleep(PATIENCE).await;
        assert!(!network.take_sent().is_empty(), "the request is lost");
        let identity = two.endpoint.identity().clone();
        let address = ([10, 0, 0, 3], 7400).into();
        let restarted = agent(&network, identity, Boot(2), address, one.listens_on);
        restarted.want(one.me);
        carry(&network).await;
    };
    let request = timeout(LINGER, one.ask_connected(two.me, &Request::WhoLeads, 2 * LINGER));
    let (answer, ()) = tokio::join!(request, restart);
    assert!(matches!(answer, Ok(Err(CallError::Unanswered { .. }))), "{answer:?}");
}

#[test]
fn only_a_voter_certificate_permits_voting() {
    assert_eq!([None, Some(Role::Voter), Some(Role::Member)].map(may_vote), [true, true, false]);
}
