//! Runs a dynamic actor on a hosted scheduler, with the test's thread as the event loop. `python/tests` covers the rest.

use super::*;
use crate::{Address, Error, Options, clock};
use parking_lot::Mutex;
use std::{
    sync::Arc,
    task::{Wake, Waker},
    thread::{self, ThreadId},
};
use tokio::sync::Notify;

#[derive(Default)]
struct Bell(Notify);

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Replies with its message, and records where it has run.
#[derive(Default)]
struct Echo(Mutex<Vec<(ThreadId, Scope)>>);

impl Instance for Echo {
    fn handle(&self, event: Event, scope: &Scope) -> Progress {
        self.0.lock().push((thread::current().id(), scope.clone()));
        Progress::Done(Ok(if let Event::Message(message) = event { message.bytes } else { Vec::new() }))
    }
}

fn number(plain: Plain) -> &'static MessageType {
    let ty = ValueType::new("number", Type::Plain(plain));
    let name = "test.Number";
    let former_names = &[];
    let doc = "";
    MessageType::new(MessageDefinition {
        name,
        former_names,
        doc,
        body: ty,
        reply: ty,
        is_idempotent: false,
        is_internal: false,
        validates_json: false,
    })
}

async fn ask(echo: &Reference, value: u64) -> Result<Vec<u8>, Error> {
    let message = DynamicMessage::new(number(Plain::U64), postcard::to_stdvec(&value).unwrap());
    echo.clone().ask(message, AskOptions::default()).await
}

async fn with_echo(test: impl AsyncFnOnce(&DynamicSystem, Reference, &Echo)) {
    let bell = Arc::<Bell>::default();
    let echo = Arc::<Echo>::default();
    let system = DynamicSystem::local(Waker::from(bell.clone()));
    let instance = echo.clone();
    let definition = ActorDefinition {
        parameters: Vec::new(),
        finish_args: Box::new(|args, _| Ok(args)),
        name: "test.echo",
        former_names: Vec::new(),
        options: Options::default(),
        args: ValueType::new("key", Type::Plain(Plain::U8)),
        handlers: vec![DynamicHandler { message: number(Plain::U8), reads: false, awaits: false }],
        async_hooks: AsyncHooks { stopping: false, returned: false, child_exited: false },
        has_returned_hook: true,
        tasks: Vec::new(),
        state: None,
        factory: Box::new(move |_| Ok(instance.clone())),
    };
    system.register(DynamicType::new(definition).unwrap());
    let runner = system.take_runner().unwrap();
    let event_loop = async {
        loop {
            bell.0.notified().await;
            runner.run();
        }
    };
    let test = async {
        test(&system, system.reference(Address::named("test.echo/7", true)), &echo).await;
        system.0.stop().await;
    };
    tokio::select! { () = test => {}, () = event_loop => {} }
    assert!(
        echo.0.lock().iter().all(|(thread, _)| *thread == thread::current().id()),
        "only the event loop runs actors"
    );
}

#[tokio::test]
async fn a_message_and_its_reply_are_converted_to_the_type_of_their_reader() {
    with_echo(async |system, echo, _| {
        assert_eq!(ask(&echo, 200).await.unwrap(), [200, 1]);
        assert!(matches!(ask(&echo, 256).await, Err(Error::Unsupported(_))));
        for key in ["x", "07", " 7", "256"] {
            let refused = ask(&system.reference(Address::named(format!("test.echo/{key}"), true)), 1).await;
            assert!(matches!(refused, Err(Error::StartFailed(_))), "{key}: {refused:?}");
        }
    })
    .await;
}

#[tokio::test]
async fn a_step_runs_only_while_its_instance_holds_the_name() {
    with_echo(async |system, echo, calls| {
        ask(&echo, 1).await.unwrap();
        let scope = calls.0.lock()[0].1.clone();
        let gate = &system.0.inner.gate;
        assert_eq!(scope.step(|| gate.is_acting()), Ok(true));
        gate.open_until(clock::boot());
        assert_eq!((scope.step(|| ()), gate.is_acting()), (Err(Blocked::Paused), false));
        tokio::join!(scope.clone().resumed(), async { gate.open_until(clock::NEVER) });
        assert_eq!(scope.step(|| ()), Ok(()));
        let terminated = system.0.watch(echo.address());
        echo.end(false);
        terminated.await;
        assert_eq!(scope.step(|| ()), Err(Blocked::Ended));
        assert_eq!(scope.clean_up(|| ()), None, "a graceful stop has already cleaned up");
        let message = DynamicMessage::new(number(Plain::U8), vec![1]);
        assert!(matches!(scope.enter(|| echo.try_tell(message)).unwrap_err().error, Error::ActorStopped { .. }));
    })
    .await;
}

#[tokio::test]
async fn a_killed_instance_cleans_up_unless_its_lease_has_lapsed() {
    with_echo(async |system, echo, calls| {
        ask(&echo, 1).await.unwrap();
        let scope = calls.0.lock()[0].1.clone();
        let gate = &system.0.inner.gate;
        echo.end(true);
        assert_eq!((scope.step(|| ()), scope.clean_up(|| gate.is_acting())), (Err(Blocked::Ended), Some(true)));
        for deadline in [clock::boot(), clock::NEVER] {
            gate.open_until(deadline);
            assert_eq!(scope.clean_up(|| ()), None);
        }
    })
    .await;
}

#[test]
fn a_reference_is_serialized_like_a_recipient() {
    let recipient: crate::Recipient<crate::Missed> = serde_json::from_str(r#""a/b""#).unwrap();
    crate::data::value::tests::assert_twin(&recipient, Type::Reference);
}
