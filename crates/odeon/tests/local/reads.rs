//! A handler with `&self` that changes a saved field fails, and its change is undone.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

use odeon::{prelude::*, testing::TestSystem};
use std::sync::Mutex;

#[message(reply = u64)]
struct Issue;
#[message(reply = u64)]
struct IssueAndSave;
#[message(reply = u64)]
struct Advance;
#[message(reply = u64)]
struct Last;

macro_rules! desk {
    ($name:ident, $($options:tt)*) => {
        #[data]
        #[derive(Default)]
        struct $name {
            title: String,
            #[data(opaque = "v1")]
            last: Mutex<u64>,
        }

        #[actor($($options)*)]
        impl $name {
            fn issue(&self, _: Issue) -> u64 {
                increase(&self.last)
            }

            async fn issue_and_save(&self, _: IssueAndSave, ctx: &mut Context<Self>) -> odeon::Result<u64> {
                let ticket = increase(&self.last);
                ctx.save(self).await.map(|()| ticket)
            }

            fn advance(&mut self, _: Advance) -> u64 {
                increase(&self.last)
            }

            fn last(&self, _: Last) -> u64 {
                *self.last.lock().unwrap()
            }
        }
    };
}

desk!(Desk, "reads.desk", durable);
desk!(LazyDesk, "reads.lazy_desk", durable, within = "1h");

fn increase(number: &Mutex<u64>) -> u64 {
    let mut number = number.lock().unwrap();
    *number += 1;
    *number
}

macro_rules! check {
    ($actor:ty) => {
        let system = TestSystem::new();
        let desk = system.named::<$actor>("1");
        assert_eq!(desk.ask(Advance).await.unwrap(), 1);
        for _ in 0..3 {
            let error = desk.ask(Issue).await.unwrap_err().to_string();
            assert!(error.contains("has changed the saved field `last`") && error.contains("`&mut self`"), "{error}");
            assert_eq!(desk.ask(Last).await.unwrap(), 1);
        }
        assert_eq!(desk.ask(IssueAndSave).await.unwrap(), 2, "a change that the handler has saved is kept");
        assert_eq!(desk.ask(Last).await.unwrap(), 2);
    };
}

#[tokio::test]
async fn a_change_through_a_mutex_fails_and_does_not_stay() {
    check!(Desk);
}

#[tokio::test]
async fn delayed_saves_keep_their_earlier_changes() {
    check!(LazyDesk);
}
