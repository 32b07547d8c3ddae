use super::*;
use crate::capability;
use proptest::prelude::*;

fn facts(number: u64, boot: u64) -> Facts {
    let mut facts = Facts::new(NodeId(number), Boot(boot));
    facts.set_members((1..=4).map(NodeId));
    facts
}

fn map(texts: &[&str]) -> Map {
    capability::collect(texts.iter().map(|text| capability::parse(text).unwrap())).unwrap()
}

fn pull(to: &mut Facts, from: &Facts) -> Vec<NodeId> {
    to.take(from.answer(&to.digest()))
}

fn view(facts: &Facts, node: u64, boot: u64) -> HostView {
    let mut host = HostView { node: NodeId(node), boot: Boot(boot), ..HostView::default() };
    facts.fill(&mut host);
    host
}

#[test]
fn facts_and_their_removal_reach_another_host() {
    let mut one = facts(1, 1);
    let mut two = facts(2, 1);
    assert!(one.set_capabilities(&map(&["gpu=2", "archive"])));
    assert!(!one.set_capabilities(&map(&["gpu=2", "archive"])), "nothing changed");
    one.set_types(["poll.cast".into()]);
    one.set_load(Load { actors: 3, ..Load::default() });
    assert!(two.behind(&one.hint()));
    assert_eq!(pull(&mut two, &one), [NodeId(1)]);
    assert!(!two.behind(&one.hint()));
    let seen = view(&two, 1, 1);
    assert_eq!(seen.capabilities, map(&["gpu=2", "archive"]));
    assert!(seen.types.contains("poll.cast") && seen.load.actors == 3 && seen.load_version > 0);

    one.set_capabilities(&map(&["gpu=1"]));
    one.set_draining(true);
    one.set_hears_dead_letters(true);
    pull(&mut two, &one);
    assert_eq!(view(&two, 1, 1).capabilities, map(&["gpu=1"]));
    let seen = view(&two, 1, 1);
    assert!(seen.draining && seen.hears_dead_letters);
    assert!(one.set_unreached([NodeId(3)]) && !one.set_unreached([NodeId(3)]));
    one.set_types(["poll.cast".into()]);
    pull(&mut two, &one);
    let seen = view(&two, 1, 1);
    assert_eq!((seen.unreached, seen.types.len()), ([NodeId(3)].into(), 1), "neither is taken for the other");
    assert!(pull(&mut two, &one).is_empty(), "nothing is lacking any more");
}

#[test]
fn load_updates_do_not_count_as_changes() {
    let mut one = facts(1, 1);
    let mut two = facts(2, 1);
    one.set_capabilities(&map(&["gpu=2"]));
    one.set_capabilities(&map(&["gpu=2"]));
    pull(&mut two, &one);
    assert_eq!((one.changes(), two.changes()), (1, 1));
    one.set_load(Load { actors: 3, ..Load::default() });
    assert_eq!(pull(&mut two, &one), [NodeId(1)]);
    assert_eq!((one.changes(), two.changes()), (1, 1));
    one.set_capabilities(&Map::new());
    pull(&mut two, &one);
    assert_eq!((one.changes(), two.changes()), (2, 2));
}

#[test]
fn facts_of_an_older_incarnation_are_hidden_and_replaced() {
    let mut old = facts(1, 1);
    let mut two = facts(2, 1);
    old.set_capabilities(&map(&["gpu=2"]));
    pull(&mut two, &old);
    assert_eq!(view(&two, 1, 2).capabilities, Map::new());
    let mut new = facts(1, 2);
    new.set_capabilities(&map(&["zone=a"]));
    pull(&mut two, &new);
    pull(&mut two, &old);
    assert_eq!(view(&two, 1, 2).capabilities, map(&["zone=a"]));
}

#[test]
fn received_facts_about_this_host_or_non_members_are_ignored() {
    let mut one = facts(1, 1);
    let mut liar = facts(1, 1);
    liar.set_capabilities(&map(&["gpu=9"]));
    assert!(one.take(liar.answer(&one.digest())).is_empty());
    let mut stranger = Facts::new(NodeId(9), Boot(1));
    stranger.set_capabilities(&map(&["gpu=9"]));
    assert!(pull(&mut one, &stranger).is_empty());
    assert!(!one.behind(&stranger.hint()));
}

#[test]
fn forgotten_tombstones_do_not_leave_ghosts() {
    let mut one = facts(1, 1);
    let mut two = facts(2, 1);
    one.set_capabilities(&map(&["ghost=1"]));
    pull(&mut two, &one);
    for number in 0..TOMBSTONES_MAX + 2 {
        one.set_capabilities(&map(&[&format!("k{number}=1")]));
    }
    assert!(one.sheets[&NodeId(1)].entries.len() <= TOMBSTONES_MAX + 1);
    pull(&mut two, &one);
    assert_eq!(view(&two, 1, 1).capabilities.len(), 1);
    assert_eq!(two.sheets[&NodeId(1)], one.sheets[&NodeId(1)]);
}

#[test]
fn a_sheet_stays_bounded_for_any_delta() {
    let mut one = facts(1, 1);
    let part = |version: u64, count: usize, length: usize| FactsPart {
        node: NodeId(2),
        boot: Boot(1),
        after: Some(0),
        version,
        forgotten: 0,
        entries: (0..count)
            .map(|at| {
                (FactKey::Capability(format!("k{version}.{at:0length$}")), FactEntry { version, fact: Some(Fact::Yes) })
            })
            .collect(),
    };
    let first = FactsPart { boot: Boot(1), after: None, ..part(1, FACTS_MAX, 6) };
    assert_eq!(one.take(FactsDelta(vec![first])), [NodeId(2)]);
    assert!(one.take(FactsDelta(vec![part(2, 1, 6)])).is_empty(), "one more is too many");
    let long = FactsPart { boot: Boot(2), after: None, ..part(3, 1, 80) };
    assert!(one.take(FactsDelta(vec![long])).is_empty(), "a key is bounded");
    assert_eq!(one.sheets[&NodeId(2)].entries.len(), FACTS_MAX);
}

#[test]
fn load_is_announced_only_in_small_clusters() {
    let mut one = facts(1, 1);
    let load = |actors| Load { actors, ..Load::default() };
    assert!(one.set_load(load(1)));
    assert!(!one.set_load(load(1)), "nothing is new");
    one.set_members((1..=1000).map(NodeId));
    assert!(!one.set_load(load(2)));
    assert!(one.set_capabilities(&map(&["gpu=1"])), "what a host can do is, however many there are");
    let mut two = facts(2, 1);
    assert_eq!(pull(&mut two, &one), [NodeId(1)]);
    assert_eq!(view(&two, 1, 1).load.actors, 2);
}

#[test]
fn following_hints_is_rate_limited() {
    let mut one = facts(1, 1);
    one.set_members((1..=1000).map(NodeId));
    let at = |second: u64| Time::ZERO + Duration::from_secs(second);
    let follows = |one: &mut Facts, second| {
        let hints = (2..=1000).map(|node| Hint { node: NodeId(node), boot: Boot(1), version: 1 });
        hints.filter(|hint| one.wants(hint, at(second)) == Some(Duration::ZERO)).count()
    };
    assert_eq!([1, 1, 2].map(|second| follows(&mut one, second)), [16, 0, 16]);
}

#[test]
fn a_hint_over_the_rate_limit_is_followed_in_the_next_second() {
    let mut one = facts(1, 1);
    let mut two = facts(2, 1);
    let at = |millis: u64| Time::ZERO + Duration::from_millis(5000 + millis);
    let mut hints = (1..=19).map(|version| Hint { node: NodeId(2), boot: Boot(1), version });
    let waits: Vec<_> = hints.by_ref().take(18).filter_map(|hint| one.wants(&hint, at(300))).collect();
    assert_eq!(waits.iter().filter(|wait| wait.is_zero()).count(), 16);
    assert_eq!(waits[16..], [Duration::from_secs(1)], "one look is enough for all that follow");
    assert_eq!(one.wants(&hints.next().unwrap(), at(400)), None);
    let last = one.take_put_off(NodeId(2)).unwrap();
    assert_eq!((last.version, one.wants(&last, at(1300))), (19, Some(Duration::ZERO)));
    two.set_capabilities(&map(&["gpu=1"]));
    pull(&mut one, &two);
    assert_eq!((one.wants(&two.hint(), at(1300)), one.take_put_off(NodeId(2))), (None, None));
}

#[derive(Clone, Debug)]
enum Step {
    Capabilities(usize, Vec<u8>),
    Load(usize, u64),
    Restart(usize),
    Pull(usize, usize),
    PullOld(usize, usize),
}

fn step() -> impl Strategy<Value = Step> {
    let node = 0..4usize;
    prop_oneof![
        3 => (node.clone(), prop::collection::vec(0..6u8, 0..4)).prop_map(|(at, keys)| Step::Capabilities(at, keys)),
        1 => (node.clone(), 0..9u64).prop_map(|(at, actors)| Step::Load(at, actors)),
        1 => node.clone().prop_map(Step::Restart),
        4 => (node.clone(), node.clone()).prop_map(|(to, from)| Step::Pull(to, from)),
        2 => (node.clone(), node).prop_map(|(to, from)| Step::PullOld(to, from)),
    ]
}

proptest! {
    #[test]
    fn any_order_of_exchanges_converges(steps in prop::collection::vec(step(), 0..120)) {
        let mut nodes: Vec<Facts> = (1..=4).map(|number| facts(number, 1)).collect();
        let mut boots = [1u64; 4];
        let mut late: Vec<Vec<FactsDelta>> = vec![Vec::new(); 4];
        for step in steps {
            match step {
                Step::Capabilities(at, keys) => {
                    let texts = keys.iter().map(|key| (format!("k{key}"), Value::Bool(true)));
                    nodes[at].set_capabilities(&texts.collect());
                }
                Step::Load(at, actors) => {
                    nodes[at].set_load(Load { actors, ..Load::default() });
                }
                Step::Restart(at) => {
                    boots[at] += 1;
                    nodes[at] = facts(at as u64 + 1, boots[at]);
                }
                Step::Pull(to, from) => {
                    let delta = nodes[from].answer(&nodes[to].digest());
                    late[to].push(delta.clone());
                    nodes[to].take(delta);
                }
                // An old delta arrives again.
                Step::PullOld(to, from) => {
                    let delta = late[to].get(from).cloned().unwrap_or_default();
                    nodes[to].take(delta);
                }
            }
        }
        // Every host publishes something in its newest incarnation. Otherwise its older sheet would be the newest one.
        for (at, node) in nodes.iter_mut().enumerate() {
            node.set_load(Load { actors: 100 + at as u64, ..Load::default() });
        }
        for _ in 0..2 {
            for (to, from) in [(0, 1), (1, 2), (2, 3), (3, 0), (2, 0), (1, 3), (0, 2), (3, 1), (1, 0), (2, 1), (3, 2), (0, 3)] {
                let delta = nodes[from].answer(&nodes[to].digest());
                nodes[to].take(delta);
            }
        }
        for at in 0..4u64 {
            let own = view(&nodes[at as usize], at + 1, boots[at as usize]);
            for other in &nodes {
                prop_assert_eq!(&view(other, at + 1, boots[at as usize]), &own);
            }
        }
    }
}
