//! Idempotency keys and retries.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use crate::agent::Agent;
use odeon::{Deferred, client::Admin, prelude::*, testing::TestSystem};
use std::collections::{BTreeMap, HashMap, HashSet};

const LONG: Duration = Duration::from_secs(20);

#[message(reply = u64)]
struct Add(u64);
#[message(reply = u64)]
struct AddLater(u64);
#[message]
struct Release;
#[message(reply = Receipt)]
struct Order {
    items: HashMap<String, u64>,
    tags: HashSet<u32>,
}
#[message(reply = u64)]
struct AddTree(Tree);

#[data]
#[derive(Debug, PartialEq)]
struct Receipt {
    totals: BTreeMap<String, u64>,
}

/// A recursive type, which has no shape.
#[derive(serde::Serialize, serde::Deserialize)]
struct Tree(HashMap<String, Self>);

impl odeon::Schema for Tree {
    const FINGERPRINT: u64 = odeon::Fingerprint::leaf("idempotency tree");
}

#[data]
#[derive(Default)]
struct Sum {
    value: u64,
    #[data(skip)]
    waiting: Vec<ReplyTo<u64>>,
}

#[actor("idempotency.sum", durable, within = "1s")]
impl Sum {
    fn add(&mut self, add: Add) -> Result<u64, String> {
        self.value += add.0;
        if add.0 == 13 { Err(format!("unlucky at {}", self.value)) } else { Ok(self.value) }
    }

    fn add_later(&mut self, add: AddLater, ctx: &mut Context<Self>) -> Deferred {
        self.value += add.0;
        let (reply, deferred) = ctx.defer();
        self.waiting.push(reply);
        deferred
    }

    fn order(&mut self, order: Order) -> Receipt {
        self.value += order.items.values().sum::<u64>();
        Receipt { totals: [("sum".to_owned(), self.value)].into() }
    }

    fn add_tree(&mut self, AddTree(Tree(children)): AddTree) -> u64 {
        self.value += children.len() as u64;
        self.value
    }

    fn release(&mut self, _: Release) {
        self.waiting.drain(..).for_each(|reply| reply.send(self.value));
    }
}

#[derive(Default)]
struct Plain;

#[actor("idempotency.plain")]
impl Plain {
    fn add(&mut self, add: Add) -> u64 {
        add.0
    }
}

#[tokio::test]
async fn a_repeat_gets_the_first_reply_or_error_also_after_a_crash() {
    let system = TestSystem::new();
    let sum = system.named::<Sum>("a");
    for _ in 0..2 {
        assert_eq!(sum.ask(Add(1)).idempotency_key("one").await.unwrap(), 1);
        let error = sum.ask(Add(13)).idempotency_key("two").await.unwrap_err();
        assert!(error.to_string().contains("unlucky at 14") && !error.is_temporary(), "{error}");
        system.crash(&sum).await;
    }
    assert_eq!(sum.ask(Add(0)).await.unwrap(), 14);
}

#[tokio::test]
async fn a_key_is_refused_for_another_message_an_actor_without_state_and_a_bad_length() {
    let system = TestSystem::new();
    let sum = system.named::<Sum>("a");
    sum.ask(Add(1)).idempotency_key("one").await.unwrap();
    for (refused, text) in [
        (sum.ask(Add(2)).idempotency_key("one").await, "already used"),
        (system.named::<Plain>("a").ask(Add(2)).idempotency_key("one").await, "not a durable actor"),
        (sum.ask(Add(2)).idempotency_key("").await, "255"),
        (sum.ask(Add(2)).idempotency_key("k".repeat(256)).await, "255"),
    ] {
        assert!(matches!(&refused, Err(Error::Unsupported(why)) if why.contains(text)), "{refused:?}");
    }
    assert_eq!(sum.ask(Add(0)).await.unwrap(), 1);
}

#[tokio::test]
async fn a_key_is_kept_for_a_day() {
    let system = TestSystem::new();
    let sum = system.named::<Sum>("a");
    for (hours, expected) in [(0, 1), (23, 1), (2, 2)] {
        system.advance(Duration::from_secs(hours * 3600)).await;
        assert_eq!(sum.ask(Add(1)).idempotency_key("one").await.unwrap(), expected);
    }
}

#[tokio::test]
async fn repeats_wait_for_a_deferred_reply() {
    let system = TestSystem::new();
    let sum = system.named::<Sum>("a");
    let ask = || sum.ask(AddLater(5)).idempotency_key("one").into_future();
    let release = async {
        system.settle().await;
        sum.ask(Release).await
    };
    let (first, second, _) = tokio::join!(biased; ask(), ask(), release);
    assert_eq!((first.unwrap(), second.unwrap(), ask().await.unwrap()), (5, 5, 5));
}

#[tokio::test]
async fn a_retry_ends_at_a_permanent_error() {
    let system = TestSystem::new();
    let refused = system.existing::<Sum>("a").ask(Add(1)).retry().await;
    assert!(matches!(refused, Err(Error::NoSuchActor(_))), "{refused:?}");
    let sum = system.named::<Sum>("a");
    sum.ask(Add(13)).retry().await.unwrap_err();
    assert_eq!(sum.ask(Add(1)).retry().await.unwrap(), 14);
}

#[tokio::test]
async fn a_message_that_is_built_again_is_the_same_message() {
    let system = TestSystem::new();
    let sum = system.named::<Sum>("a");
    let order = |tags| Order { items: (0..20).map(|item| (item.to_string(), 1)).collect(), tags: (0..tags).collect() };
    let tree = |leaves| AddTree(Tree((0..leaves).map(|leaf: u8| (leaf.to_string(), Tree(HashMap::new()))).collect()));
    for _ in 0..5 {
        assert_eq!(sum.ask(order(20)).idempotency_key("order").await.unwrap().totals["sum"], 20);
        assert_eq!(sum.ask(tree(20)).idempotency_key("tree").await.unwrap(), 40);
        system.crash(&sum).await;
    }
    assert!(matches!(sum.ask(order(21)).idempotency_key("order").await, Err(Error::Unsupported(_))));
    assert!(matches!(sum.ask(tree(21)).idempotency_key("tree").await, Err(Error::Unsupported(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeat_may_switch_between_json_and_rust() {
    let agent = Agent::new();
    let system = odeon::worker![Sum].attach(agent.socket()).await.unwrap();
    let admin = Admin::over(agent.socket()).await.unwrap();
    let sum = system.named::<Sum>("a");
    let address = sum.address();
    let as_json = async |key, message, json| admin.ask_json_with_key(&address, key, message, json, LONG).await;
    let as_rust = async |key| {
        let order = Order { items: [("tea".into(), 1), ("jam".into(), 2)].into(), tags: [1, 2].into() };
        sum.ask(order).idempotency_key(key).await.unwrap().totals["sum"]
    };
    let json = r#"{"items": {"tea": 1, "jam": 2}, "tags": [1, 2]}"#;
    assert_eq!(as_rust("rust").await, 3);
    assert_eq!(as_json("rust", "Order", json).await.unwrap(), r#"{"totals":{"sum":3}}"#);
    for json in [json, r#"{"tags":[2,1],"items":{"jam":2,"tea":1}}"#] {
        assert_eq!(as_json("json", "Order", json).await.unwrap(), r#"{"totals":{"sum":6}}"#);
    }
    assert_eq!(as_rust("json").await, 6);
    let other = as_json("rust", "Order", r#"{"items": {"tea": 2, "jam": 1}, "tags": [1, 2]}"#).await.unwrap_err();
    assert!(other.text.contains("already used"), "{other}");

    // Both wait for one deferred reply.
    let mut first = std::pin::pin!(sum.ask(AddLater(4)).idempotency_key("later").into_future());
    let has_begun = async { while sum.ask(Add(0)).await.unwrap() < 10 {} };
    tokio::select! {
        early = &mut first => panic!("{early:?}"),
        begun = tokio::time::timeout(LONG, has_begun) => begun.unwrap(),
    }
    let release = async { admin.ask_json(&address, "Release", "", LONG).await.unwrap() };
    let (repeated, _) = tokio::join!(biased; as_json("later", "AddLater", "4"), release);
    assert_eq!((first.await.unwrap(), &*repeated.unwrap()), (10, "10"));
}
