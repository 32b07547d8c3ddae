use super::{
    Troupes,
    events::{Purpose, TroupeAction, TroupeEvent, Waiter},
};
use crate::controller::Here;
use odeon_cluster::{names::by_key, troupe::IDLE_MEMBERS_WAIT};
use odeon_protocol::{
    Boot, Direct, NodeId, Reason, Serial,
    control::{Policy, Refusal, Signal, Troupe},
};
use tokio::{sync::oneshot, time::advance};

const HERE: Here = Here { node: NodeId(1), boot: Boot(1) };
const MEMBER: Direct = Direct { node: NodeId(2), boot: Boot(1), serial: Serial(9) };

/// An anonymous troupe whose first member is being placed.
struct Creation {
    troupes: Troupes,
    troupe: Direct,
    purpose: Option<Purpose>,
    reply: oneshot::Receiver<Result<(), Reason>>,
}

impl Creation {
    fn new(idle: u32) -> Self {
        let mut troupes = Troupes::new(HERE, "h1".to_owned());
        let (sender, reply) = oneshot::channel();
        let mut actions = troupes.handle(TroupeEvent::Create {
            spec: Box::new(by_key("t/key").unwrap()),
            policy: Policy { troupe: Some(Troupe { max: 4, idle }), ..Policy::default() },
            reply: Box::new(|result| sender.send(result.map(drop).map_err(|why| why.reason)).unwrap()),
        });
        let Some(TroupeAction::AddMember { spec, purpose }) = actions.pop() else { panic!("no member is added") };
        Self { troupes, troupe: spec.parent, purpose: Some(purpose), reply }
    }

    fn placed(&mut self, result: Result<Direct, Refusal>) -> Vec<TroupeAction> {
        let purpose = self.purpose.take().unwrap();
        self.troupes.handle(TroupeEvent::MemberPlaced { serial: self.troupe.serial, purpose, result })
    }

    /// Runs the last action, which has to wake the creator, and returns the reply.
    fn wake(&mut self, mut actions: Vec<TroupeAction>) -> Result<(), Reason> {
        let Some(TroupeAction::Wake { waiter: Waiter::Creator(reply), .. }) = actions.pop() else {
            panic!("the creator still waits")
        };
        reply();
        self.reply.try_recv().unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_creation_waits_for_the_idle_members_for_a_limited_time() {
    let mut creation = Creation::new(2);
    let mut actions = creation.placed(Ok(MEMBER));
    let Some(TroupeAction::After(_, check)) = actions.pop() else { panic!("the creation does not wait") };
    assert!(matches!(
        actions[..],
        [TroupeAction::Publish { .. }, TroupeAction::AddMember { purpose: Purpose::Spare, .. }]
    ));
    advance(IDLE_MEMBERS_WAIT).await;
    let actions = creation.troupes.handle(check);
    assert_eq!(creation.wake(actions), Ok(()));
}

#[test]
fn a_troupe_whose_first_member_fails_is_not_kept() {
    let mut creation = Creation::new(2);
    let actions = creation.placed(Err(Refusal::new(Reason::NoHost, "no host is suitable")));
    assert_eq!((actions.len(), creation.wake(actions)), (1, Err(Reason::NoHost)));
    assert!(!creation.troupes.keeps(creation.troupe));
}

#[test]
fn a_member_that_is_placed_after_its_troupe_was_stopped_is_stopped() {
    let mut creation = Creation::new(1);
    creation.troupes.handle(TroupeEvent::Stop { serial: creation.troupe.serial, kill: true });
    let actions = creation.placed(Ok(MEMBER));
    assert!(matches!(&actions[0], TroupeAction::Signal { members, signal: Signal::Stop } if *members == [MEMBER]));
    assert_eq!(creation.wake(actions), Err(Reason::ActorStopped));
}

#[test]
fn a_troupe_whose_members_are_on_hosts_that_are_down_gets_one_more() {
    let mut creation = Creation::new(1);
    creation.placed(Ok(MEMBER));
    let Creation { mut troupes, troupe, .. } = creation;
    let is_down = |node| node == MEMBER.node;
    assert!(troupes.grow_stranded(&|_| false).is_empty());
    assert!(matches!(troupes.grow_stranded(&is_down)[..], [TroupeAction::AddMember { .. }]));
    assert!(troupes.grow_stranded(&is_down).is_empty(), "one is being placed");
    let result = Ok(Direct { node: NodeId(3), ..MEMBER });
    troupes.handle(TroupeEvent::MemberPlaced { serial: troupe.serial, purpose: Purpose::Spare, result });
    assert!(troupes.grow_stranded(&is_down).is_empty());
}

#[test]
fn a_member_of_a_troupe_of_an_earlier_incarnation_changes_nothing() {
    let mut creation = Creation::new(1);
    creation.placed(Ok(MEMBER));
    let Creation { mut troupes, troupe, .. } = creation;
    assert!(
        troupes
            .handle(TroupeEvent::MemberEnded { troupe: Direct { boot: Boot(0), ..troupe }, member: MEMBER })
            .is_empty()
    );
    assert_eq!(troupes.reachable_members(troupe.serial, &|_| false), Ok(vec![MEMBER]));
    let actions = troupes.handle(TroupeEvent::MemberEnded { troupe, member: MEMBER });
    assert!(matches!(&actions[..], [TroupeAction::Publish { members, has_room: true, .. }] if members.is_empty()));
}
