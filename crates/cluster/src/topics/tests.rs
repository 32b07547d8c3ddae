use super::*;
use odeon_protocol::{Boot, NodeId, WorkerId, topic::TopicChanges};
use proptest::prelude::*;
use std::{collections::BTreeSet, sync::Arc};

const ME: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);

#[derive(Clone, Debug)]
enum Step {
    Set(u8, bool),
    /// A request arrives and is acknowledged.
    Deliver,
    /// A request times out, but stays in the network.
    TimeOut,
    DeliverLate(usize),
    RestartPeer,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..5_u8, any::<bool>()).prop_map(|(topic, is_subscribed)| Step::Set(topic, is_subscribed)),
        3 => Just(Step::Deliver),
        2 => Just(Step::TimeOut),
        2 => (0..9_usize).prop_map(Step::DeliverLate),
        1 => Just(Step::RestartPeer),
    ]
}

fn name(topic: u8) -> Arc<str> {
    topic.to_string().into()
}

proptest! {
    #[test]
    fn a_peer_that_counts_as_informed_has_the_subscription(steps in prop::collection::vec(step(), 0..60)) {
        let mut announcer = Announcer::default();
        let mut table = TopicTable::default();
        let mut boot = 1;
        let mut subscribed = BTreeSet::new();
        let mut late = Vec::<TopicChanges>::new();
        for step in steps.into_iter().chain([Step::Deliver]) {
            announcer.set_peers(&[(PEER, Boot(boot))].into());
            match step {
                Step::Set(topic, is_subscribed) => {
                    announcer.set(&name(topic), is_subscribed);
                    if is_subscribed { subscribed.insert(topic) } else { subscribed.remove(&topic) };
                }
                Step::Deliver | Step::TimeOut => for (_, changes) in announcer.requests(Boot(1)) {
                    let arrives = matches!(step, Step::Deliver);
                    announcer.finish(PEER, changes.number, arrives);
                    if arrives { table.apply(ME, &changes) } else { late.push(changes) }
                },
                Step::DeliverLate(at) if at < late.len() => table.apply(ME, &late.remove(at)),
                Step::DeliverLate(_) => {}
                Step::RestartPeer => {
                    table = TopicTable::default();
                    boot += 1;
                    announcer.set_peers(&[(PEER, Boot(boot))].into());
                }
            }
            for topic in subscribed.iter().map(|topic| name(*topic)) {
                prop_assert!(announcer.uninformed(&topic).next().is_some() || table.hosts(&topic).eq([ME]));
            }
        }
        let known: BTreeSet<u8> = (0..5).filter(|topic| table.hosts(&name(*topic)).next().is_some()).collect();
        prop_assert_eq!(known, subscribed);
        prop_assert!(announcer.requests(Boot(1)).is_empty());
    }
}

#[test]
fn a_topic_ends_on_a_host_with_its_last_process() {
    let mut table = TopicTable::default();
    let [one, two] = [1, 2].map(WorkerId);
    for (process, topic) in [(one, 1), (one, 2), (two, 2), (two, 3)] {
        table.subscribe(process, &name(topic)).unwrap();
    }
    assert_eq!(table.forget_process(one), [name(1)]);
    assert_eq!(
        [(one, "2"), (two, "2"), (two, "2")].map(|(by, topic)| table.unsubscribe(by, topic)),
        [false, true, false]
    );
    assert!(table.processes("3").eq([two]));
}

#[test]
fn the_death_of_an_incarnation_keeps_the_topics_of_the_next_one() {
    let mut table = TopicTable::default();
    table.apply(PEER, &TopicChanges { boot: Boot(2), number: 1, replaces: true, topics: vec![(name(1), true)] });
    table.forget_host(PEER, Boot(1));
    assert_eq!(table.hosts("1").count(), 1);
    table.forget_host(PEER, Boot(2));
    assert_eq!(table.hosts("1").count(), 0);
}
