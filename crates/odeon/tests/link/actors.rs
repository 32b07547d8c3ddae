//! The actors for these tests: receivers, one of which waits for a semaphore, and senders that send messages on request.

use odeon::{Error, prelude::*};
use odeon_protocol::Reason;
use std::{
    collections::HashMap,
    sync::{
        Arc, Condvar, LazyLock, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};
use tokio::sync::Semaphore;

/// The gates by name. A handler of a gated actor waits for a permit.
static GATES: LazyLock<Mutex<HashMap<String, Arc<Semaphore>>>> = LazyLock::new(Mutex::default);

pub(super) fn gate(name: &str) -> Arc<Semaphore> {
    GATES.lock().unwrap().entry(name.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(0))).clone()
}

/// The messages that were returned to the tellers of each test, by the test's name.
pub(super) static BACK: LazyLock<Mutex<Back>> = LazyLock::new(Mutex::default);
pub(super) type Back = HashMap<String, Vec<(Reason, Option<u64>)>>;

#[message]
pub(super) struct Record {
    pub(super) n: u64,
}
#[message(reply = Vec<u64>)]
pub(super) struct Seen;
#[message(reply = u64)]
pub(super) struct Double {
    pub(super) n: u64,
}
#[message]
pub(super) struct Fail;
#[message(reply = u64)]
pub(super) struct Wait;
#[message(reply = String)]
pub(super) struct WhoAsks;

/// The flag for which [`Holder`] waits while it blocks its thread.
pub(super) static RELEASED: (Mutex<bool>, Condvar) = (Mutex::new(false), Condvar::new());

#[message]
pub(super) struct Hold;

#[derive(Default)]
pub(super) struct Holder;
#[actor("test.holder")]
impl Holder {
    fn hold(&mut self, _: Hold) {
        drop(RELEASED.1.wait_while(RELEASED.0.lock().unwrap(), |released| !*released).unwrap());
    }
}

#[derive(Default)]
pub(super) struct Recorder {
    seen: Vec<u64>,
}
#[actor("test.recorder")]
impl Recorder {
    fn record(&mut self, record: Record) {
        self.seen.push(record.n);
    }
    fn seen(&mut self, _: Seen) -> Vec<u64> {
        self.seen.clone()
    }
    fn double(&mut self, double: Double) -> u64 {
        double.n * 2
    }
    fn fail(&mut self, _: Fail) -> odeon::Result {
        Err(Error::other("on purpose"))
    }
    fn who(&mut self, _: WhoAsks, ctx: &mut Context<Self>) -> String {
        ctx.sender().map(|sender| sender.to_string()).unwrap_or_default()
    }
}

/// Creates children wherever the agent places them.
#[derive(Default)]
pub(super) struct Breeder {
    told: u64,
}
#[message(reply = ActorRef<Recorder>)]
pub(super) struct Breed;
#[message(reply = u64)]
pub(super) struct Told;
#[message]
pub(super) struct Crash;
#[actor("test.breeder", restart(max = 9, within = "60s"))]
impl Breeder {
    async fn breed(&mut self, _: Breed, ctx: &mut Context<Self>) -> odeon::Result<ActorRef<Recorder>> {
        ctx.create::<Recorder>(()).on("test").await
    }
    fn told(&mut self, _: Told) -> u64 {
        self.told
    }
    fn crash(&mut self, _: Crash) {
        panic!("on purpose");
    }
    fn child_exited(&mut self, _: ChildExited) {
        self.told += 1;
    }
}

/// A named recorder that becomes dormant when it stops. Its handlers wait at the gate that is named after its key.
pub(super) struct Gated {
    gate: Arc<Semaphore>,
    seen: Vec<u64>,
}
pub(super) static KEPT: LazyLock<Mutex<HashMap<String, Vec<u64>>>> = LazyLock::new(Mutex::default);
#[actor("test.gated", on_stop = dormant)]
impl Gated {
    async fn start(key: String) -> odeon::Result<Self> {
        let seen = KEPT.lock().unwrap().get(&key).cloned().unwrap_or_default();
        Ok(Self { gate: gate(&key), seen })
    }
    async fn record(&mut self, record: Record) {
        self.gate.acquire().await.unwrap().forget();
        self.seen.push(record.n);
    }
    fn seen(&mut self, _: Seen) -> Vec<u64> {
        self.seen.clone()
    }
    async fn wait(&mut self, _: Wait) -> u64 {
        self.gate.acquire().await.unwrap().forget();
        7
    }
    fn stopping(&mut self, ctx: &mut Context<Self>) {
        KEPT.lock().unwrap().insert(ctx.name().unwrap_or_default().to_owned(), self.seen.clone());
    }
}

#[message(reply = u64)]
pub(super) struct TellMany {
    pub(super) to: ActorRef<Recorder>,
    pub(super) from: u64,
    pub(super) count: u64,
}
#[message]
pub(super) struct TellGated {
    pub(super) to: ActorRef<Gated>,
    pub(super) count: u64,
}
#[message]
pub(super) struct ForwardGated {
    pub(super) numbers: Vec<u64>,
}
#[message]
pub(super) struct TellFail {
    pub(super) to: ActorRef<Recorder>,
}
#[message(reply = u64)]
pub(super) struct AskDouble {
    pub(super) to: ActorRef<Recorder>,
    pub(super) n: u64,
}
#[message(reply = u64)]
pub(super) struct ForwardDouble {
    pub(super) to: ActorRef<Recorder>,
    pub(super) n: u64,
}

/// Sends messages on request, and counts the accepted ones for each test.
pub(super) struct Teller {
    test: String,
    /// The gated actor that is named after the test. The reference is kept, so that it caches the instance.
    gated: Option<ActorRef<Gated>>,
}
static ACCEPTED: LazyLock<Mutex<HashMap<String, Arc<AtomicU64>>>> = LazyLock::new(Mutex::default);
pub(super) fn accepted(test: &str) -> Arc<AtomicU64> {
    ACCEPTED.lock().unwrap().entry(test.to_owned()).or_default().clone()
}
#[actor("test.teller")]
impl Teller {
    async fn start(test: String) -> odeon::Result<Self> {
        Ok(Self { test, gated: None })
    }
    async fn tell_many(&mut self, many: TellMany) -> odeon::Result<u64> {
        for n in many.from..many.from + many.count {
            many.to.tell(Record { n }).await?;
        }
        Ok(many.count)
    }
    async fn tell_gated(&mut self, many: TellGated) -> odeon::Result {
        let accepted = accepted(&self.test);
        for n in 0..many.count {
            many.to.tell(Record { n }).await?;
            accepted.fetch_add(1, Ordering::SeqCst);
        }
        Ok(())
    }
    fn forward_gated(&mut self, many: ForwardGated, ctx: &mut Context<Self>) {
        let gated = self.gated.get_or_insert_with(|| ctx.system().named(self.test.as_str()));
        for n in many.numbers {
            let _: Forwarded = ctx.forward(gated, Record { n });
        }
        accepted(&self.test).fetch_add(1, Ordering::SeqCst);
    }
    async fn tell_fail(&mut self, tell: TellFail) -> odeon::Result {
        Ok(tell.to.tell(Fail).await?)
    }
    async fn ask_double(&mut self, ask: AskDouble) -> odeon::Result<u64> {
        ask.to.ask(Double { n: ask.n }).await
    }
    fn forward(&mut self, forward: ForwardDouble, ctx: &mut Context<Self>) -> odeon::Forwarded {
        ctx.forward(&forward.to, Double { n: forward.n })
    }
    fn returned(&mut self, mut back: odeon::Returned) {
        let number = back.take::<Record>().map(|record| record.n);
        BACK.lock().unwrap().entry(self.test.clone()).or_default().push((back.reason(), number));
    }
}
