use super::*;
use odeon_protocol::state::{SaveId, StateSave};
use std::sync::mpsc;
use tokio::time::advance;

const CALLER: NodeId = NodeId(1);
const SERVER: NodeId = NodeId(2);

fn saves(bytes: usize) -> PeerRequest {
    let id = SaveId { epoch: 1, number: 1 };
    let state = Some(vec![0; bytes].into());
    let save = StateSave { name: "a".into(), id, type_name: "t".into(), at: 0, state };
    PeerRequest::States { number: 1, requests: vec![StateRequest::Save(save)] }
}

fn pair() -> (LinkCalls, LinkCalls) {
    (LinkCalls::new(CALLER, Boot(7)), LinkCalls::new(SERVER, Boot(1)))
}

/// Returns the server's reply to a request's frame.
fn serve(server: &LinkCalls, frame: Bytes) -> Bytes {
    assert!(is_request(&frame));
    let call = server.receive(CALLER, frame).unwrap();
    assert!(call.request.is_ok());
    call.reply_to.frame(&PeerReply::Done)
}

/// An open request, and the channel that receives its reply.
struct Call(OpenCall, mpsc::Receiver<Option<PeerReply>>);

fn begin(caller: &LinkCalls, node: NodeId, request: &PeerRequest) -> Option<(Call, Bytes)> {
    let (sender, reply) = mpsc::channel();
    let (call, frame) = caller.begin(node, request, Box::new(move |reply| sender.send(reply).unwrap()))?;
    Some((Call(call, reply), frame))
}

fn is_waiting(call: &Call) -> bool {
    call.1.try_recv().is_err()
}

#[test]
fn a_reply_completes_only_its_own_request() {
    let (caller, server) = pair();
    let (first, _) = begin(&caller, SERVER, &saves(1)).unwrap();
    let (second, frame) = begin(&caller, SERVER, &saves(1)).unwrap();
    let reply = serve(&server, frame);
    assert!(is_call(&reply) && !is_request(&reply));
    caller.receive(NodeId(3), reply.clone());
    assert!(is_waiting(&second), "another host sent the reply");
    caller.receive(SERVER, reply);
    assert!(matches!(second.1.try_recv().unwrap(), Some(PeerReply::Done)));
    assert!(is_waiting(&first));
}

#[test]
fn a_reply_to_an_earlier_incarnation_is_ignored() {
    let (caller, server) = pair();
    let late = serve(&server, begin(&caller, SERVER, &saves(1)).unwrap().1);
    let restarted = LinkCalls::new(CALLER, Boot(8));
    let (call, _) = begin(&restarted, SERVER, &saves(1)).unwrap();
    restarted.receive(SERVER, late);
    assert!(is_waiting(&call));
}

#[tokio::test(start_paused = true)]
async fn a_broken_link_ends_the_wait_and_a_timeout_suspends_the_link() {
    let (caller, _) = pair();
    for end in [LinkCalls::abandon, LinkCalls::forget] {
        let (call, _) = begin(&caller, SERVER, &saves(1)).unwrap();
        end(&caller, SERVER);
        assert!(call.1.try_recv().unwrap().is_none());
    }
    begin(&caller, SERVER, &saves(1)).unwrap().0.0.timed_out();
    assert!(begin(&caller, SERVER, &saves(1)).is_none() && begin(&caller, NodeId(3), &saves(1)).is_some());
    advance(AVOID_AFTER_TIMEOUT).await;
    assert!(begin(&caller, SERVER, &saves(1)).is_some());
}

#[tokio::test]
async fn both_sides_refuse_large_and_unsuitable_requests() {
    let (caller, server) = pair();
    let load = PeerRequest::States { number: 1, requests: vec![StateRequest::Load { name: "a".into(), epoch: 1 }] };
    let requests = [load, PeerRequest::Actors, saves(LARGE_FRAME_BYTES)];
    assert!(requests.iter().all(|request| begin(&caller, SERVER, request).is_none()));
    for body in requests.iter().map(encode).chain([vec![0xff; 9]]) {
        let frame = Frame::new(Header { flags: flags::OPENS, ..call_header() }, &[], &body).into_bytes();
        assert_eq!(server.receive(CALLER, frame).unwrap().request.unwrap_err().reason, Reason::Protocol);
    }
    assert!(caller.state.lock().peers.values().all(|peer| peer.waiting.is_empty()));
}

#[tokio::test]
async fn both_sides_limit_the_requests_in_flight() {
    let (caller, server) = pair();
    let mut calls: Vec<_> = std::iter::from_fn(|| begin(&caller, SERVER, &saves(1))).collect();
    assert_eq!(calls.len(), LINK_CALLS_MAX);
    let mut served: Vec<_> = calls.iter().map(|(_, frame)| server.receive(CALLER, frame.clone()).unwrap()).collect();
    assert!(served.iter().all(|call| call.request.is_ok()));
    calls.pop();
    let (_, frame) = begin(&caller, SERVER, &saves(1)).unwrap();
    assert_eq!(server.receive(CALLER, frame.clone()).unwrap().request.unwrap_err().reason, Reason::Unreachable);
    served.pop();
    assert!(server.receive(CALLER, frame).unwrap().request.is_ok());
}
