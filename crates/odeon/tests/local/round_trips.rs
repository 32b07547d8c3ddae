//! A state that is saved loads again. Any other state is refused when it is saved.

use odeon::{Json, prelude::*};
use serde_json::Value;
use std::time::SystemTime;

#[message(reply = bool)]
enum Put {
    Nested(usize),
    Opaque,
    Ancient,
}

#[message(reply = Json)]
struct Get;

#[data]
#[derive(Default)]
struct Document {
    #[data(skip)]
    _cache: u8,
    #[data(was = "content")]
    body: Json,
    #[data(opaque = "v1")]
    extra: Option<Value>,
    written: Option<SystemTime>,
}

#[actor("round_trips.document", durable = "always")]
impl Document {
    fn put(&mut self, put: Put) -> bool {
        match put {
            Put::Nested(depth) => self.body = nested(depth),
            Put::Opaque => self.extra = Some(1.into()),
            Put::Ancient => self.written = Some(SystemTime::UNIX_EPOCH - Duration::from_secs(1)),
        }
        true
    }

    fn get(&self, _: Get) -> Json {
        self.body.clone()
    }
}

fn nested(depth: usize) -> Json {
    Json((0..depth).fold("[\"[".into(), |inner, _| Value::Array(vec![inner])))
}

async fn reloaded(system: &System) -> odeon::Result<Json> {
    system.named::<Document>("a").kill();
    crate::common::eventually("the actor has stopped", async || system.stats().actors == 0).await;
    system.named::<Document>("a").ask(Get).await
}

#[tokio::test]
async fn deeply_nested_json_loads_again() {
    let system = System::local().in_memory();
    for depth in [127, 128, 256] {
        system.named::<Document>("a").ask(Put::Nested(depth)).await.unwrap();
        assert_eq!(reloaded(&system).await.unwrap(), nested(depth));
    }
    system.stop().await;
}

#[tokio::test]
async fn a_value_that_would_not_load_is_refused_by_name_and_the_saved_state_stays() {
    let system = System::local().in_memory();
    let document = system.named::<Document>("a");
    document.ask(Put::Nested(1)).await.unwrap();
    for (put, field, cause) in [
        (Put::Opaque, "`extra`", "odeon::Json"),
        (Put::Nested(257), "`body`", "256 levels"),
        (Put::Ancient, "`written`", "UNIX_EPOCH"),
    ] {
        let error = document.ask(put).await.unwrap_err().to_string();
        assert!(error.contains(field) && error.contains(cause), "{error}");
        assert_eq!(reloaded(&system).await.unwrap(), nested(1));
    }
    system.stop().await;
}
