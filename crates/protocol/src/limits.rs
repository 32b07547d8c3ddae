//! All limits of the runtime. Everything that can grow has its limit here.
//!
//! The limits that users can meet are declared in `limits/documented.rs`, from which `docs/limits.md` is generated.
//!
//! A *flow* is the ordered stream of messages from one sender to one receiver. A message is *unsettled* until its sender knows the outcome.
//! A *lane* is one of the streams that carry frames between two agents.

mod documented;

pub use documented::*;

use crate::frame::HEADER_BYTES;
use std::time::Duration;

/// The maximum number of schemas from other builds that one process stores.
pub const SHAPES_MAX: usize = 16 << 10;
/// The total size of the schemas that one agent stores. Above it, the oldest are dropped.
pub const SHAPES_KEPT_BYTES: usize = 32 << 20;

/// Fields of this size are reported as a problem.
pub const STATE_BYTES_LARGE: usize = STATE_BYTES_MAX / 4 * 3;
const _: () = assert!(
    STATE_BYTES_MAX + OUTBOX_RECORD_BYTES + REJECTED_BYTES + 2 * RECORD_KEYS_BYTES_MAX + OVERFLOW_ROOT_BYTES_MAX
        < SAVE_BYTES_MAX,
    "the bookkeeping must never make a state too large"
);
const _: () = assert!(STATE_REQUEST_BYTES + SAVE_BYTES_MAX < CONTROL_BYTES_MAX, "every save must fit into a request");
/// The maximum total size of the states that wait in one agent to be saved.
pub const STATES_WAITING_BYTES: usize = 128 << 20;
/// The size of those states above which an agent no longer keeps committed saves for a replica that is slower than the quorum.
pub const STATES_LINGERING_BYTES: usize = 48 << 20;
/// The size of the loaded states that wait in one agent for their quorum or their write-back, above which further loads wait.
pub const STATES_LOADING_BYTES: usize = 8 << 20;
/// The maximum number of saves and loads in one request to a replica.
pub const STATE_REQUESTS_MAX: usize = 2000;
/// The size limit of the states in one request to a replica. One state may exceed it.
pub const STATE_REQUEST_BYTES: usize = 4 << 20;
/// The size limit of a page of states that another host reads. The last state of a page may exceed it.
pub const STATE_PAGE_BYTES: usize = 1 << 20;
/// The total size of the saves that one process may have in flight. Further saves wait.
pub const STATES_SAVING_BYTES: usize = 16 << 20;

/// A leaf is split when its rows exceed this size. With its name and its schema it has to fit into 8 KiB, because redb would otherwise use 16.
pub const TABLE_LEAF_BYTES: usize = (8 << 10) - 768;
/// The same for a branch. It is smaller, because a change to a very large table rewrites one branch for each leaf.
pub const TABLE_BRANCH_BYTES: usize = (4 << 10) - 512;
/// A table is flushed when its buffered changes exceed this size.
pub const TABLE_FLUSH_BYTES: usize = 4 << 10;
/// An actor takes no more changes while the buffers of all its tables have this size.
pub const TABLE_BUFFERS_BYTES: usize = 256 << 10;
/// The maximum number of pages that one flush, or one step of a count, reads on each level of the tree.
pub const TABLE_PAGES_AT_ONCE: usize = 256;
/// The maximum number of pages in one request to an agent. The saves of states can pass between two requests.
pub const TABLE_PAGES_PER_REQUEST: usize = 64;
/// The room that a saved state has for the roots of its tables, beside that for its other fields.
pub const TABLE_ROOTS_BYTES_MAX: usize = 4 << 20;
/// A long range is read in batches of this size.
pub const TABLE_BATCH_BYTES: usize = 64 << 10;
/// How often a reader outside of a handler starts again, because a flush has replaced the page that it needs.
pub const TABLE_READ_ATTEMPTS: u32 = 100;
/// The memory in which one process caches pages.
pub const TABLE_CACHE_BYTES: usize = 32 << 20;
/// The number of flushes that one process runs at a time.
pub const TABLE_FLUSHES_AT_ONCE: usize = 32;
/// The size of the buffers that one process flushes at a time. Its agent holds their pages until they are committed.
pub const TABLE_FLUSHING_BYTES: usize = 8 << 20;

/// The maximum total size of a frame's extensions.
pub const EXTENSION_BYTES_MAX: usize = 4 << 10;
/// The maximum size of a string or an ask chain in an extension.
///
/// It exceeds the longest valid name, so that an overlong name is still recognized and rejected as too long.
pub const EXTENSION_TEXT_BYTES_MAX: usize = 1000;
/// The maximum size of a frame, including its header, extensions and body.
pub const FRAME_BYTES_MAX: usize = HEADER_BYTES + EXTENSION_BYTES_MAX + BODY_BYTES_MAX;
const _: () = assert!(FRAME_BYTES_MAX <= u32::MAX as usize, "the length prefix is a u32");
const _: () = assert!(EXTENSION_BYTES_MAX <= u16::MAX as usize, "the extension length is a u16");
const _: () = assert!(
    NAME_BYTES_MAX * 2 + TYPE_NAME_BYTES_MAX + EXTENSION_TEXT_BYTES_MAX * 2 + 256 < EXTENSION_BYTES_MAX,
    "the extensions must have room for two names, a message name, a reason, a chain and the small extensions"
);
const _: () =
    assert!(NAME_BYTES_MAX < EXTENSION_TEXT_BYTES_MAX, "an overlong name must still be too long after truncation");

/// The mailbox length at which tells that other actors forward are returned instead of being queued.
pub const FORWARDED_MAX: usize = 64 << 10;
/// The number of unsettled messages that a flow may have until the first report of its receiver.
///
/// Including the barriers (fence frames) that follow losses, the sequence numbers of such a flow span at most 256.
pub const FLOW_FIRST_WINDOW: u32 = 248;
/// The maximum number of unsettled messages per flow. Including barriers, their sequence numbers span at most 4,096.
pub const FLOW_WINDOW: u32 = 4000;
/// A flow that contains a message with a larger body is limited to the initial window, which bounds its total size.
pub const FLOW_SMALL_BYTES: usize = 4 << 10;
/// The outstanding bytes of a group of senders above which their flows' windows shrink progressively.
///
/// A group is about a sixteenth of a process's senders. The limit prevents them from filling an agent's queue together.
pub const FLOWS_BYTES: u64 = 1 << 20;
/// The maximum number of returned messages that are queued until a program receives them.
pub const RETURNED_KEPT: usize = 1024;
/// The maximum number of body bytes in a dead letter.
pub const DEAD_LETTER_BODY_BYTES: usize = 4 << 10;
/// The maximum length of the explanation in a dead letter.
pub const DEAD_LETTER_TEXT_BYTES: usize = 1 << 10;
/// The number of dead letters that one process, or one agent's router, reports per second. Further ones are only counted.
pub const DEAD_LETTERS_A_SECOND: u32 = 1000;
/// The maximum number of dead letters that are queued for one listener or one host.
pub const DEAD_LETTERS_KEPT: usize = 1024;
/// The maximum number of dead letter listeners per process.
pub const DEAD_LETTER_LISTENERS_MAX: usize = 64;
/// The maximum number of host watchers per process.
pub const HOST_WATCHERS_MAX: usize = 64;
/// The maximum number of open flows per worker.
pub const FLOWS_MAX: usize = 1 << 20;
/// The size above which a frame counts as large. Large frames are sent in chunks, interleaved with other frames.
pub const LARGE_FRAME_BYTES: usize = 128 << 10;
/// The size of one chunk of large frames. Other frames wait for about one chunk at each hop.
pub const CHUNK_BYTES: usize = 16 << 10;
/// The number of chunks in flight on one link. The reader returns a credit for each chunk that it has consumed.
pub const CHUNKS_AHEAD: u32 = 1;
/// The maximum total size of a flow's unsettled large messages. A single message is always allowed.
pub const FLOW_LARGE_BYTES: usize = BODY_BYTES_MAX;
/// The bytes of large frames that may be queued for one worker, client or agent before senders wait. One frame may exceed the limit.
pub const LARGE_QUEUE_BYTES: usize = BODY_BYTES_MAX;
/// The bytes that may be queued for one worker, client or agent before senders wait.
pub const LINK_QUEUE_BYTES: usize = 8 << 20;
/// The size of the shared-memory ring buffer between a process and its agent, in each direction.
///
/// If their builds disagree on this size, they use their socket instead.
pub const LINK_RING_BYTES: usize = 512 << 10;
/// The maximum bytes that an agent buffers for names that are being resolved or started.
pub const HELD_BYTES: usize = 64 << 20;
/// The queued bytes in one agent above which it returns messages to their senders.
pub const AGENT_BYTES_MAX: usize = 256 << 20;
/// The queued bytes in one agent above which it stops accepting large frames from processes.
pub const AGENT_WAITING_BYTES: usize = 160 << 20;
/// The bytes queued for local processes and names above which an agent stops accepting large frames from other agents.
pub const AGENT_LOCAL_BYTES: usize = 96 << 20;
const _: () = assert!(AGENT_LOCAL_BYTES < AGENT_WAITING_BYTES && AGENT_WAITING_BYTES < AGENT_BYTES_MAX);
/// A process that consumes none of its queued large frames for this long is considered to have stopped reading.
pub const LARGE_UNREAD_FOR: Duration = Duration::from_secs(10);
/// The bytes queued for one process above which it is considered to have stopped reading, and its link is closed.
pub const UNREAD_BYTES: usize = 2 * HELD_BYTES;
/// The number of unprocessed requests from one process above which the agent stops reading further ones.
pub const REQUESTS_WAITING_MAX: usize = 4096;
/// The total size of those requests above which the agent stops reading the process's link.
pub const REQUESTS_WAITING_BYTES_MAX: usize = 16 << 20;
/// The maximum number of blocks of serials per process, which is enough for a trillion actors.
pub const BLOCKS_MAX: usize = 1 << 20;
/// How long a frame is buffered for a name that cannot be resolved.
pub const HELD_FOR: Duration = Duration::from_secs(10);

/// The number of messages that an agent remembers after reporting them as lost, in case their destination returns them later.
pub const WRITTEN_OFF_KEPT: usize = 1 << 20;

/// How long an agent remembers the messages that it reported as lost, and those that it forwarded ahead of others in their flow.
pub const COMES_BACK_FOR: Duration = Duration::from_secs(600);

/// The number of flows that an agent remembers after returning their messages because the name was on another host.
pub const BOUNCED_KEPT: usize = 64 << 10;

/// The maximum size of one deployment command, which contains settings and hosts, types, or the reason for a failure.
pub const DEPLOY_STEP_BYTES_MAX: usize = 192 << 10;
/// The chunk size for transferring an executable. It is small because leases and heartbeats use the same connection.
pub const BUILD_CHUNK_BYTES: usize = 256 << 10;
/// The maximum size of one deployment's history. The current and the previous version are always kept.
pub const HISTORY_BYTES_MAX: usize = 32 << 10;

/// The durable types whose schemas a host or a state folder records. The oldest record makes room, and its type is then reviewed again.
pub const SCHEMA_RECORDS_MAX: usize = 4096;
/// The maximum number of child exit notifications that wait for the parents' host to accept them.
///
/// Further notifications are dropped, and this is logged.
pub const CHILD_ENDS_KEPT: usize = 64 << 10;
/// The number of serial blocks of lost processes that an agent remembers for a dead host, to report them when that host rejoins.
pub const LOSSES_KEPT: usize = 64 << 10;
/// An agent forgets a troupe that it has not used for this long.
pub const TROUPE_KEPT_FOR: Duration = Duration::from_secs(60);
/// The number of epochs that one grant reserves for an actor that can be deactivated. Each instance uses one.
///
/// It has to stay small, because a recovery assumes that a cluster uses at most 4,096 epochs per millisecond.
pub const EPOCHS_PER_GRANT: u8 = 64;
/// The number of requests whose results the directory remembers in order to recognize retries.
pub const REQUESTS_KEPT: usize = 64 << 10;
/// The number of departed or evicted members that the directory remembers.
pub const FORMER_MEMBERS_KEPT: usize = 4096;
/// The number of directory deltas that a voter retains for followers that resume.
pub const DELTAS_KEPT: usize = 16 << 10;
/// The maximum length of an address that other agents dial.
pub const DIAL_BYTES_MAX: usize = 256;
/// The maximum number of commands in one entry of the directory's log.
pub const BATCH_MAX: usize = 1000;
/// The approximate size limit of one log entry, and of all entries in one message to another voter.
///
/// A message that is not acknowledged within a heartbeat is retransmitted, so a larger one might never arrive.
pub const LOG_BYTES: usize = 256 << 10;
/// The bytes of a worker's standard error that are retained for its exit report.
pub const STDERR_KEPT_BYTES: usize = 64 << 10;
/// The maximum number of runner threads that are added to replace blocked ones.
pub const SPARE_RUNNERS_MAX: usize = 64;

/// A durable actor takes no message while this many of its tells and publications wait for a commit or for room.
pub const SEND_QUEUE_ITEMS: usize = 4096;
/// See [`SEND_QUEUE_ITEMS`].
pub const SEND_QUEUE_BYTES: usize = 8 << 20;
/// The default timeout of `tell` and of placement.
pub const TELL_WAIT: Duration = Duration::from_secs(5);
/// The default timeout of `ask`.
pub const ASK_WAIT: Duration = Duration::from_secs(5);
/// If a handler blocks its thread for this long, a spare thread is added and a warning is logged.
pub const HANDLER_BLOCKS: Duration = Duration::from_millis(50);
/// The timeout between sending `Hello` and receiving `Welcome`.
pub const HELLO_WAIT: Duration = Duration::from_secs(5);
/// How long an actor that is about to move keeps running while it has pending replies or tasks.
pub const MOVE_OWED_WAIT: Duration = Duration::from_secs(5);
/// How long a replaced worker may finish its requests, streams and tasks, unless the operator gives `--grace`.
pub const DEPLOY_GRACE: Duration = Duration::from_secs(30);
/// The default timeout of a move. After it, the actor is terminated and resumes from its last save. The operator can override it.
pub const MOVE_WAIT: Duration = Duration::from_secs(60);
/// The maximum number of names that move off one host concurrently. Each actor is unavailable during its move.
pub const MOVES_AT_ONCE: usize = 128;
/// The maximum number of one worker's actors among which a round of rebalancing chooses.
pub const MOVABLE_LISTED_MAX: usize = 8192;
/// The most actors whose work a worker reports each second.
pub const HOT_ACTORS_MAX: usize = 256;
/// The maximum number of names of each kind in a drain report.
pub const DRAIN_NAMES_SHOWN: usize = 20;
/// How long a worker has to stop gracefully before it is killed.
pub const STOP_GRACE: Duration = Duration::from_secs(10);
/// How long a stopping agent waits for the workers that have attached themselves, before it stops the others.
pub const ATTACHED_STOP_GRACE: Duration = Duration::from_secs(30);

/// The maximum size of a request or reply on the control connection between agents.
pub const CONTROL_BYTES_MAX: usize = 16 << 20;
const _: () = assert!(
    DEAD_LETTERS_KEPT * (DEAD_LETTER_BODY_BYTES + DEAD_LETTER_TEXT_BYTES + 2 * NAME_BYTES_MAX + 512)
        < CONTROL_BYTES_MAX,
    "the dead letters queued for a host must fit in one request"
);
/// The maximum size of a join request.
pub const JOIN_REQUEST_BYTES_MAX: usize = 64 << 10;
/// The maximum size of the reply to a join request, which lists the hosts.
pub const JOIN_ANSWER_BYTES_MAX: usize = 1 << 20;
/// The maximum number of concurrent handshakes per agent.
pub const HANDSHAKES_MAX: usize = 128;
/// How many of those handshakes may be joins. The limit prevents slow joining hosts from locking out members.
pub const JOINS_MAX: usize = HANDSHAKES_MAX / 4;
/// The maximum number of hosts per second that one agent dials back to tell them whether they are reachable.
pub const DIAL_BACKS_MAX: usize = 4;
/// The maximum number of concurrent requests from one peer. Urgent and ordinary requests are counted separately.
pub const REQUESTS_MAX: usize = 256;
/// The maximum number of concurrent requests over the data link from one peer. Further requests use the control connection.
pub const LINK_CALLS_MAX: usize = 4096;
/// The number of streams on which one agent sends frames to another. A flow always uses the same lane, except for its large frames.
pub const LANES: usize = 5;
/// The index of the lane for large frames and for the frames that must not overtake them.
pub const LARGE_LANE: usize = LANES - 1;
/// The unsent bytes in one lane above which messages are returned. It is more than the flows of one process can queue there.
pub const LANE_QUEUE_BYTES: usize = 8 << 20;
/// The maximum bytes that one lane retains until the peer acknowledges them.
pub const LANE_KEPT_BYTES: usize = 16 << 20;
/// The equivalent of the two previous limits for the lane of large frames. It fits the largest message and others behind it.
///
/// It is below `AGENT_WAITING_BYTES`, so that one host that stops reading does not block large frames to other hosts.
pub const LARGE_LANE_BYTES: usize = 96 << 20;
const _: () = assert!(LARGE_QUEUE_BYTES < LARGE_LANE_BYTES && LARGE_LANE_BYTES < AGENT_WAITING_BYTES);
/// The sent and unsent bytes in the lane of large frames above which even replies have to wait.
pub const LARGE_LANE_BYTES_MAX: usize = AGENT_BYTES_MAX;
/// The sent and unsent bytes in one lane above which even urgent frames wait in the agent, because the peer has stopped reading.
///
/// If twice [`HELD_BYTES`] are waiting for that peer as well, further replies to it are dropped and counted in `answers_dropped`.
pub const LANE_BYTES_MAX: usize = 2 * (LANE_KEPT_BYTES + LANE_QUEUE_BYTES);

/// A handler that has run for this long is logged and reported as stuck.
pub const HANDLER_STUCK: Duration = Duration::from_secs(10);
/// The time for a troupe member to start, unless the grace period of its deployment is longer.
pub const MEMBER_START_TIMEOUT: Duration = Duration::from_secs(60);
/// A delivery, a due reminder, a failing task or a deletion that has not finished after this long is reported as stuck.
pub const WORK_STUCK: Duration = Duration::from_secs(15);
/// The list of problems has at most this many of each kind.
pub const PROBLEMS_PER_KIND_MAX: usize = 20;
/// The pairs of actor type and message for which an agent keeps figures. Further pairs are counted together.
pub const HANDLER_SERIES_MAX: usize = 500;

/// The maximum number of deliveries that one actor has in flight. At most half of them are retries after a timeout.
pub const DELIVERIES_IN_FLIGHT_MAX: usize = 64;
/// The size of the deliveries in an actor's record. Further ones wait in its backlog.
pub const OUTBOX_RECORD_BYTES: usize = 1 << 20;
/// The size of the idempotency keys that cannot leave their record, because their replies are deferred or their actor does not exist.
pub const RECORD_KEYS_BYTES_MAX: usize = 256 << 10;
/// An actor takes no messages that could change it while this much of its overflow is not in pages.
pub const OVERFLOW_BUFFER_BYTES: usize = 2 << 20;
/// Beyond this, it also stops removing entries from its overflow, because a removal takes room until it is flushed.
pub const OVERFLOW_PAUSE_BYTES: usize = OVERFLOW_BUFFER_BYTES + OVERFLOW_CHANGES_BYTES_MAX;
/// The room that a saved state has for the root of its overflow.
pub const OVERFLOW_ROOT_BYTES_MAX: usize = 7 << 20;
/// How long after its sender has lost track of it an attempt of a delivery may still arrive.
///
/// It is four times as long as a cluster waits before it declares an unreachable host dead and discards the messages from that host.
pub const DELIVERY_LINGERS: Duration = Duration::from_secs(120);
/// The size of the rejected deliveries that an actor without a `returned` hook keeps. Further ones stay in its outbox, and fill that.
pub const REJECTED_BYTES: usize = 256 << 10;
/// The number of failed tasks that an actor without a handler for `TaskFailed` keeps after their key was used again, for each key.
pub const FAILED_RUNS_PER_KEY: usize = 10;
/// How long a Python task may clean up after its attempt was cancelled or has timed out.
pub const ATTEMPT_CLEANUP: Duration = DEPLOY_GRACE;
/// An actor that needs an operator runs at this interval to report that. This keeps it in the due index, through which it is listed.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// How many attempts of one task function run at once in a process, unless it sets `concurrency`.
pub const TASK_CONCURRENCY: u32 = 256;
/// The timeout of one attempt, unless the task sets `timeout`.
pub const TASK_TIMEOUT: Duration = Duration::from_secs(600);
/// How many tasks of one function an actor commits as active beyond its `concurrency`, so that they need not wait for a commit.
pub const TASKS_AHEAD: usize = 256;
/// An idempotency key is kept for this long, unless its actor's type sets `keep_keys`.
pub const IDEMPOTENCY_KEPT: Duration = Duration::from_secs(24 * 3600);
/// A shorter `keep_keys` counts as this, because automatic retries rely on it.
pub const IDEMPOTENCY_KEPT_MIN: Duration = Duration::from_secs(60);
/// A host whose clock differs from the voters' median by more than this uses the median for reminders and expiry.
pub const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60);
/// The maximum number of entries in one page of the due index.
pub const DUE_PAGE_ENTRIES: usize = 1024;
/// The maximum number of keys in one page of a type's keys.
pub const KEYS_PAGE_ENTRIES: usize = 2048;
/// How long a request to delete an actor waits for that actor's deliveries.
pub const DELETE_WAIT: Duration = Duration::from_secs(10);

/// The pending watches of one actor.
pub const WATCHERS_MAX: usize = 1 << 20;
/// The messages that an inbox buffers in addition to its mailbox.
pub const INBOX_MESSAGES: usize = 64;
/// The publishing processes of one topic whose losses a subscribing process detects.
pub const TOPIC_PUBLISHERS_MAX: usize = 4096;
/// An agent drops the publications for a process while this much is queued for it.
pub const PUBLICATIONS_QUEUED_BYTES: usize = 8 << 20;
/// How long a new subscription waits for the other hosts to learn of it.
pub const SUBSCRIBE_WAIT: Duration = Duration::from_secs(2);
/// A stream buffers at most this many items, which are also the largest batch.
pub const STREAM_ITEMS: usize = 1024;
/// The same in bytes. A larger item is buffered alone.
pub const STREAM_BYTES: usize = 1 << 20;
