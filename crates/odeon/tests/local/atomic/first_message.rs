//! A first message that is refused or undone creates no actor.

use odeon::{Address, prelude::*, testing::TestSystem};
use tokio::sync::Notify;

static HANGS: Notify = Notify::const_new();

#[message(reply = u64)]
struct Withdraw(u64);
#[message]
struct Deposit(u64);
#[message]
struct Unknown;
#[message]
struct Charge(String);
#[message(reply = u64)]
struct Balance;
#[message]
struct Panic;
#[message]
struct Hang;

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

    fn balance(&self, _: Balance) -> u64 {
        self.balance
    }

    fn panic(&mut self, _: Panic, ctx: &mut Context<Self>) {
        self.balance += 1;
        ctx.named::<Self>("witness").try_tell(Deposit(1)).unwrap();
        panic!("on purpose");
    }

    async fn hang(&mut self, _: Hang) {
        self.balance += 1;
        HANGS.notify_one();
        std::future::pending::<()>().await;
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
    system.named::<Account>("keyed").ask(Withdraw(1)).idempotency_key("k").await.unwrap_err();
    system.named::<Account>("panicked").ask(Panic).await.unwrap_err();
    system.named::<Account>("panicked with key").ask(Panic).idempotency_key("k").await.unwrap_err();
    system.named::<Account>("sender").ask(Charge("receiver".into())).await.unwrap();
    assert_eq!(keys(&system).await, ["sender"]);
    for key in ["changed", "keyed", "panicked"] {
        let missing = system.existing::<Account>(key).ask(Deposit(1)).await;
        assert!(matches!(missing, Err(Error::NoSuchActor(_))), "{key}: {missing:?}");
    }
    let mut states = system.states::<Account>();
    assert_eq!(states.next().await.unwrap().unwrap().0, "sender");
    assert!(states.next().await.unwrap().is_none());
}

#[tokio::test]
async fn a_crash_during_the_first_message_leaves_no_actor() {
    let system = TestSystem::new();
    let accounts = ["new", "used"].map(|key| system.named::<Account>(key));
    accounts[1].ask(Balance).await.unwrap();
    for account in &accounts {
        account.tell(Hang).await.unwrap();
        HANGS.notified().await;
        system.crash(account).await;
    }
    assert_eq!(keys(&system).await, ["used"]);
}

#[tokio::test]
async fn the_key_of_a_failed_first_message_stays_when_the_actor_is_created() {
    let system = TestSystem::new();
    let accounts = ["changed", "read", "woken"].map(|key| system.named::<Account>(key));
    let withdraw = async |account: &ActorRef<Account>| account.ask(Withdraw(2)).idempotency_key("k").await;
    for account in &accounts {
        withdraw(account).await.unwrap_err();
        withdraw(account).await.unwrap_err();
    }
    assert!(keys(&system).await.is_empty());
    accounts[0].ask(Deposit(0)).await.unwrap();
    accounts[1].ask(Balance).await.unwrap();
    system.wake(&accounts[2]).await.unwrap();
    for account in &accounts {
        system.crash(account).await;
    }
    assert_eq!(keys(&system).await, ["changed", "read", "woken"]);
    for account in &accounts {
        account.ask(Deposit(5)).await.unwrap();
        assert!(withdraw(account).await.unwrap_err().to_string().contains("too little"));
    }
}

#[tokio::test]
async fn the_key_of_a_failed_first_message_is_removed_when_it_ends() {
    let system = TestSystem::new();
    let accounts = ["early", "late"].map(|key| system.named::<Account>(key));
    for account in &accounts {
        account.ask(Withdraw(2)).idempotency_key("k").await.unwrap_err();
    }
    system.advance(Duration::from_secs(23 * 3600)).await;
    assert!(system.delete(&accounts[0]).await.unwrap(), "its key is stored");
    assert!(keys(&system).await.is_empty());
    assert!(!system.delete(&accounts[1]).await.unwrap(), "nothing is stored");
}

#[tokio::test]
async fn the_key_of_a_failed_first_message_outlives_its_program_without_an_actor() {
    let folder = tempfile::tempdir().unwrap();
    for amount in [2, 0] {
        let system = System::local().keep_states_in(folder.path()).unwrap();
        assert!(system.keys::<Account>().all().await.unwrap().is_empty());
        // The second message would succeed if its key were new.
        system.named::<Account>("a").ask(Withdraw(amount)).idempotency_key("k").await.unwrap_err();
        assert!(system.keys::<Account>().all().await.unwrap().is_empty());
        system.stop().await;
    }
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
