//! A first message that is refused or undone creates no actor.

use odeon::{Address, prelude::*, testing::TestSystem};

#[message(reply = u64)]
struct Withdraw(u64);
#[message]
struct Deposit(u64);
#[message]
struct Unknown;
#[message]
struct Charge(String);

#[data]
#[derive(Default)]
struct Account {
    balance: u64,
    returned: u64,
    #[data(skip)]
    cache: u64,
}

#[actor("first.account", durable)]
impl Account {
    fn started(&mut self, ctx: &mut Context<Self>) {
        ctx.remind_every("interest", Duration::from_secs(3600), Deposit(0));
    }

    fn deposit(&mut self, Deposit(amount): Deposit) {
        self.balance += amount;
    }

    fn withdraw(&mut self, Withdraw(amount): Withdraw) -> Result<u64, &'static str> {
        self.cache += 1;
        let balance = std::mem::take(&mut self.balance);
        self.returned += amount % 2;
        self.balance = balance.checked_sub(amount).ok_or("too little")?;
        Ok(self.balance)
    }

    fn charge(&mut self, Charge(other): Charge, ctx: &mut Context<Self>) {
        ctx.deliver(&ctx.named::<Self>(other), Withdraw(2));
    }

    fn returned(&mut self, _: Returned) {
        self.returned += 1;
    }
}

async fn keys(system: &TestSystem) -> Vec<String> {
    system.advance(Duration::from_secs(7200)).await;
    system.keys::<Account>().all().await.unwrap()
}

#[tokio::test]
async fn a_first_message_that_fails_leaves_no_actor() {
    let system = TestSystem::new();
    system.named::<Account>("unchanged").ask(Withdraw(2)).await.unwrap_err();
    system.named::<Account>("changed").ask(Withdraw(1)).await.unwrap_err();
    system.named::<Account>("told").tell(Withdraw(2)).await.unwrap();
    system.recipient(Address::named("first.account/refused", true)).ask(Unknown).await.unwrap_err();
    system.named::<Account>("sender").ask(Charge("receiver".into())).await.unwrap();
    assert_eq!(keys(&system).await, ["sender"]);
    let missing = system.existing::<Account>("changed").ask(Deposit(1)).await;
    assert!(matches!(missing, Err(Error::NoSuchActor(_))), "{missing:?}");
}

#[tokio::test]
async fn an_actor_stays_if_it_was_created_or_woken_or_has_handled_a_message() {
    let system = TestSystem::new();
    system.create::<Account>(()).global_name("first.account/created").await.unwrap();
    system.wake(&system.named::<Account>("woken")).await.unwrap();
    system.named::<Account>("used").ask(Deposit(0)).await.unwrap();
    system.named::<Account>("stored").ask(Deposit(0)).await.unwrap();
    system.crash(&system.named::<Account>("stored")).await;
    let expected = ["created", "stored", "used", "woken"];
    for key in expected {
        system.named::<Account>(key).ask(Withdraw(2)).await.unwrap_err();
    }
    assert_eq!(keys(&system).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_message_after_a_failed_first_one_creates_the_actor() {
    let system = TestSystem::new();
    for key in 0..200 {
        let account = system.named::<Account>(key.to_string());
        account.ask(Withdraw(1 + key % 2)).await.unwrap_err();
        account.ask(Deposit(5)).await.unwrap();
        assert_eq!(account.ask(Withdraw(2)).await.unwrap(), 3);
    }
    assert_eq!(keys(&system).await.len(), 200);
}
