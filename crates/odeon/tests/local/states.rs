//! Reading saved states without their actors.

use odeon::{Table, prelude::*};
use std::fs;

#[message]
struct Pay(u32);

#[data]
#[derive(Default)]
struct Order {
    paid: u32,
    padding: String,
    items: Table<u8, u8>,
}

#[actor("states.order", durable = "always")]
impl Order {
    fn pay(&mut self, Pay(cents): Pay) {
        self.paid = cents;
        self.padding = "x".repeat(400_000);
    }
}

#[tokio::test]
async fn states_are_read_in_order_past_a_damaged_one_and_no_actor_starts() {
    let folder = tempfile::tempdir().unwrap();
    let system = System::local().keep_states_in(folder.path()).unwrap();
    for key in 0..8 {
        system.named::<Order>(key.to_string()).ask(Pay(key)).await.unwrap();
    }
    system.stop().await;
    fs::write(folder.path().join("states.order%2f4.state"), "damaged").unwrap();

    let system = System::local().keep_states_in(folder.path()).unwrap();
    let mut orders = system.states::<Order>();
    for expected in 0..8 {
        if expected == 4 {
            assert!(matches!(orders.next().await, Err(Error::Decode { .. })));
            continue;
        }
        let (key, order) = orders.next().await.unwrap().unwrap();
        assert_eq!((key, order.paid), (expected.to_string(), expected));
        assert!(matches!(order.items.count(..).await, Err(Error::Unsupported(_))));
    }
    assert!(orders.next().await.unwrap().is_none());
    assert_eq!(system.stats().actors, 0);
}
