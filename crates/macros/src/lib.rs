//! The `#[message]`, `#[data]` and `#[actor]` attribute macros. Use them through the `odeon` crate, which re-exports them.
//!
//! Each macro validates its input and generates code that you could also write by hand. Its documentation shows that code. The
//! generated code refers only to `::odeon`, so your `Cargo.toml` needs no other dependency.
//!
//! - **M-1.** An error points at the user's tokens, explains the problem and suggests what to write instead.
//! - **M-2.** The remaining code is still generated after an error, so that one mistake causes only one compiler error.

mod actor;
mod attribute;
mod data;
mod errors;
mod former_names;
mod json_notes;
mod message;
mod renames;
mod serde_rules;
mod skipped;

use proc_macro::TokenStream;

#[doc = include_str!("message.md")]
#[proc_macro_attribute]
pub fn message(attribute: TokenStream, item: TokenStream) -> TokenStream {
    message::expand(attribute.into(), item.into()).into()
}

#[doc = include_str!("data.md")]
#[proc_macro_attribute]
pub fn data(attribute: TokenStream, item: TokenStream) -> TokenStream {
    data::expand(attribute.into(), item.into()).into()
}

/// Turns a type into an actor. Put this attribute on the `impl` block that contains the handlers.
///
/// # Options
///
/// The first argument is the name of the actor type, which must be unique in the convention (cluster). Options follow the name, as in
/// `#[actor("poll.question", on_stop = dormant, mailbox = 256)]`.
///
/// | Option | Effect |
/// |---|---|
/// | `on_stop = dormant` | Keeps the global name after a stop, so that a message restarts the actor. The default, `free`, releases it. |
/// | `restart(max = 3, within = "10s")` | Restarts the actor after a panic or failure, at most 3 times in 10 seconds. |
/// | `troupe(max = 16, idle = 2)` | Creates a troupe (pool) with at most 16 members, of which 2 are kept when idle. |
/// | `mailbox = 256` | Sets the mailbox capacity in messages. |
/// | `blocking` | Runs the handlers on a separate thread pool, so that they may block. |
/// | `isolation = "process"` | Runs each actor in its own process. |
/// | `requires = "gpu >= 1"` | Places the actor only on hosts whose capabilities meet the requirement. |
/// | `stops = last` | Stops the actor after the others at shutdown, so that they can still send it data while they stop. |
/// | `durable` | Persists the whole actor as its state. Replies and tells wait for the commit, and a handler that fails is undone. |
/// | `durable, state = tally` | Persists only the field `tally`. |
/// | `durable, within = "200ms"` | Replies at once, and saves each change within 200 ms. A handler that fails keeps its changes. |
/// | `durable, idle = "10m"` | Deactivates the actor after 10 minutes without a message. The next message reactivates it. |
/// | `durable, expire = "90d"` | Deletes the actor with its state after 90 days without a message. |
/// | `durable, keep_keys = "7d"` | Keeps idempotency keys for 7 days instead of 24 hours. |
/// | `durable, transactional = false` | Keeps the changes of a handler that returns an error. |
/// | `durable, transactional` | Undoes such a handler even with `within`, and leaves the fields that are not saved as they are. |
/// | `durable, upgrade_from = Old` | Also loads states that were saved as `Old`, and converts them with `From<Old>`. |
/// | `durable, upgrade_from = [V1, V2]` | Converts `V1` into `V2`, and `V2` into the current state. |
/// | `durable, purge = "note"` | Discards a field that earlier versions saved. Also accepts a path such as `"owner.phone"`, or a list. |
/// | `was = "poll.old"` | Declares the type's former name, or a list of former names with the oldest first. |
/// | `stateless` | Declares that a restart loses nothing, so that the actor can be moved like a durable one. |
///
/// # Lifecycle hooks
///
/// The following function names are reserved for hooks. Each hook is optional and can be a `fn` or an `async fn`.
///
/// | Hook | Purpose |
/// |---|---|
/// | `fn start(args[, ctx]) -> Result<Self>` | Constructs the actor. If omitted, `Default` is used and the arguments are `()`. |
/// | `fn started(&mut self[, ctx])` | Runs before the first message. May return a `Result`. |
/// | `fn stopping(&mut self[, ctx])` | Runs after the last message. May return a `Result`. |
/// | `fn returned(&mut self, back: Returned[, ctx])` | Runs when a message that this actor sent with `tell` is returned. |
/// | `fn child_exited(&mut self, exit: ChildExited[, ctx])` | Runs when an actor that this actor created exits. |
///
/// # Handlers
///
/// Every other function in the block has the form `fn(&mut self, Message[, ctx])` and handles that message type. A read-only handler
/// can take `&self`. A handler may return the message's reply, `()`, `Reply`, `Forwarded`, `Deferred`, or a `Result` of any of these. Put helper
/// functions in a separate, plain `impl` block.
///
/// # Tasks
///
/// In a durable actor, `#[task]` marks an `async fn(Message[, odeon::Task])` that `ctx.run_task` starts. Its options are
/// `timeout = "30s"`, `attempts = 10` and `concurrency = 64`.
///
/// # Generated code
///
/// The macro emits the block as a plain `impl` and adds the following items:
///
/// ```text
/// // #[actor("shop.counter", mailbox = 256)]
/// // impl Counter { fn add(&mut self, add: Add) -> u64 { self.value += add.by; self.value } }
///
/// /// What `Counter` takes, as methods of its references.
/// pub struct CounterCalls(RawRef);
/// impl CounterCalls { pub fn add(&self, message: Add) -> Call<Counter, Add> { .. } }
/// impl Calls<Counter> for CounterCalls { .. }
///
/// impl Actor for Counter {
///     type Args = ();
///     type Calls = CounterCalls;
///     const TYPE: &'static str = "shop.counter";
///     fn options() -> Options { .. }
///     fn args_from_key(key: &str) -> Result<()> { .. }
///     async fn start(args: (), ctx: &mut Context<Self>) -> Result<Self> { Ok(Self::default()) }
///     fn handlers(table: &mut HandlerTable<Self>) { table.add::<Add>(); }
/// }
/// impl Handler<Add> for Counter {
///     async fn handle(&mut self, message: Add, ctx: &mut Context<Self>) -> Outcome<u64> {
///         IntoOutcome::into_outcome(Self::add(self, message))
///     }
/// }
/// ```
#[proc_macro_attribute]
pub fn actor(attribute: TokenStream, item: TokenStream) -> TokenStream {
    actor::expand(attribute.into(), item.into()).into()
}
