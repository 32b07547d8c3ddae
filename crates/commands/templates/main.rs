use odeon::prelude::*;

/// Adds to the count.
#[message]
pub struct Add {
    by: u64,
}

/// Asks for the count.
#[message(reply = u64)]
pub struct Count;

/// The actor's state. Odeon saves each change before it replies.
#[data]
#[derive(Default)]
pub struct Counter {
    count: u64,
}

#[actor("{{name}}.counter", durable)]
impl Counter {
    fn add(&mut self, add: Add) {
        self.count = self.count.saturating_add(add.by);
    }

    fn count(&self, _: Count) -> u64 {
        self.count
    }
}

fn main() -> odeon::Result {
    odeon::worker![Counter].run()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn each_name_has_its_own_count() -> odeon::Result {
        let system = System::local().in_memory();
        let visits = system.named::<Counter>("visits");
        visits.tell(Add { by: 2 }).await?;
        visits.tell(Add { by: 3 }).await?;
        assert_eq!(visits.ask(Count).await?, 5);
        assert_eq!(system.named::<Counter>("likes").ask(Count).await?, 0);
        system.stop().await;
        Ok(())
    }
}
