//! Routing by key and broadcasting within one process.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use crate::common::eventually;
use odeon::prelude::*;

#[message]
#[derive(Clone)]
struct Add(String);
#[message(reply = Vec<String>)]
#[derive(Clone)]
struct Keys;

#[derive(Default)]
struct Shard {
    keys: Vec<String>,
}

#[actor("members.shard", troupe(max = 4, idle = 4))]
impl Shard {
    fn add(&mut self, add: Add) {
        self.keys.push(add.0);
    }

    fn keys(&self, _: Keys) -> Vec<String> {
        self.keys.clone()
    }
}

#[tokio::test]
async fn a_key_has_one_member_and_a_broadcast_reaches_all() {
    let system = System::local();
    for troupe in [system.named::<Shard>("shards"), system.create::<Shard>(()).await.unwrap()] {
        // Two handles stand for two processes.
        for members in [system.members(&troupe), system.members(&troupe)] {
            for key in 0..200 {
                members.by_key(key).await.unwrap().tell(Add(key.to_string())).await.unwrap();
            }
        }
        let members = system.members(&troupe);
        assert_eq!(members.broadcast(Add("all".into())).await.unwrap(), 4);
        for keys in members.ask_all(Keys).await.unwrap() {
            let keys = keys.unwrap();
            let (last, keys) = keys.split_last().unwrap();
            let (first, second) = keys.split_at(keys.len() / 2);
            assert!(last == "all" && first == second && !first.is_empty(), "{keys:?}");
        }
    }
    system.stop().await;
}

#[tokio::test]
async fn a_member_that_exits_is_replaced() {
    let system = System::local();
    let members = system.members(&system.named::<Shard>("shards"));
    let first = members.by_key("a").await.unwrap();
    first.kill();
    eventually("the key has another member", async || members.by_key("a").await.unwrap() != first).await;
    assert_eq!(members.list().await.unwrap().len(), 4);
    system.stop().await;
}

#[tokio::test]
async fn an_ordinary_actor_has_no_members() {
    let system = System::local();
    let error = system.members(&system.named::<crate::common::Notebook>("a")).list().await.unwrap_err();
    assert!(error.text().contains("is not a troupe"), "{error}");
    system.stop().await;
}
