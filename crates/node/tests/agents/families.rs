//! Tests which actors stop together with others, and in which order, across hosts.

use super::common::{Process, hosts, spec, until};
use odeon_protocol::{
    Address, Direct,
    control::{FromAgent, Policy, Signal, Spec, ToAgent, encode},
    frame::{Frame, Header, Kind},
    limits::LARGE_FRAME_BYTES,
};

async fn create(process: &Process, spec: Spec) -> Direct {
    let request = process.number();
    process.say(&ToAgent::Create { request, spec });
    match process.answer(request).await {
        FromAgent::Created { result: Ok(placed), .. } => match placed.address {
            Address::Direct(place) | Address::Troupe(place) => place,
            Address::Named { hint, .. } => hint,
        },
        other => panic!("{other:?}"),
    }
}

/// Returns the sequence numbers of the messages that an actor received, with `None` for a stop signal.
fn got_by(worker: &Process, place: Direct) -> Vec<Option<u32>> {
    let got = worker.all_got().into_iter().filter(|got| got.by == place.serial);
    got.map(|got| match got.frame.header.kind {
        Kind::Signal => {
            assert_eq!(&got.frame.body()[..], encode(&Signal::Stop));
            None
        }
        _ => Some(got.frame.header.sequence),
    })
    .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_remote_anonymous_child_stops_when_its_parents_process_is_lost() {
    let hosts = hosts(2).await;
    let far = Process::worker(&hosts[1].agent, &[("t.child", Policy::default())]).await;
    let parents = [
        Process::client(&hosts[0].agent).await,
        Process::worker(&hosts[0].agent, &[("t.parent", Policy::default())]).await,
    ];
    let other = Process::client(&hosts[0].agent).await;
    hosts[0].sees_type("t.child").await;
    let kept = create(&other, Spec { parent: other.me(), ..spec("t.child", None) }).await;
    for parent in parents {
        let child = create(&parent, Spec { parent: parent.me(), ..spec("t.child", None) }).await;
        let named = create(&parent, Spec { parent: parent.me(), ..spec("t.child", Some("named")) }).await;
        parent.die().await;
        until("the child to be told to stop", || got_by(&far, child).contains(&None).then_some(())).await;
        assert!(got_by(&far, named).is_empty() && got_by(&far, kept).is_empty());
    }
}

/// Small and large messages take different paths.
#[tokio::test(flavor = "multi_thread")]
async fn a_stop_arrives_after_earlier_messages() {
    let hosts = hosts(2).await;
    let far = Process::worker(&hosts[1].agent, &[("t.sink", Policy::default())]).await;
    let client = Process::client(&hosts[0].agent).await;
    hosts[0].sees_type("t.sink").await;
    for flow in 16..32 {
        let place = create(&client, spec("t.sink", None)).await;
        let bytes = if flow % 2 == 0 { 2 * LARGE_FRAME_BYTES } else { 2000 };
        for sequence in 0..20 {
            let header = Header { to: place, from: client.me(), flow, sequence, ..Header::new(Kind::Tell) };
            client.send_when_room(&Frame::new(header, &[], &vec![7; bytes])).await;
        }
        let end = ToAgent::End { target: Address::Direct(place), kill: false, sender: client.me(), flow };
        client.say_last(&end);
        until("the signal", || got_by(&far, place).contains(&None).then_some(())).await;
        let wanted: Vec<_> = (0..20).map(Some).chain([None]).collect();
        assert_eq!(got_by(&far, place), wanted, "flow {flow}");
    }
}
