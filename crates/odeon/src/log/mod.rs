//! Non-blocking logging to standard error.
//!
//! The reader can stall, for example if a terminal is paused, a pipe is not read or a log driver hangs. Lines are then buffered in
//! memory, and lines beyond 1 MiB are dropped. The number of dropped lines is logged as soon as the reader resumes.

mod bridge;

use crate::runtime::core::condvar::Condvar;
use crate::runtime::core::current;
use parking_lot::{Mutex, MutexGuard};
use rustix::{
    event::{PollFd, PollFlags, poll},
    fs::{FileType, fstat},
    time::Timespec,
};
use std::{
    fmt,
    fs::File,
    io::{self, IsTerminal, Write},
    os::fd::AsFd,
    sync::{Arc, OnceLock},
    thread,
    time::Duration,
};
use tracing::{Event, Level, Subscriber, level_filters::LevelFilter, subscriber::set_global_default};
use tracing_subscriber::{
    EnvFilter, Layer, Registry,
    fmt::{
        FmtContext, FormatEvent, FormatFields,
        format::{DefaultFields, Writer},
    },
    layer::{self, SubscriberExt},
    registry::LookupSpan,
    reload,
};

/// The size of the buffer for unwritten lines, in bytes.
const KEPT_BYTES: usize = 1 << 20;
/// The number of bytes that a writable pipe accepts without blocking.
const PIPE_BYTES: usize = 4096;
/// How long [`flush`] waits for a reader.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
const LEVELS: &str = "The levels are error, warn, info, debug and trace";
/// The environment variable that supplies the filter if no flag does.
const VARIABLE: &str = "RUST_LOG";

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// Human-readable lines with the time, level, target and message.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
    /// Lines for an agent, which adds the time. The level is a systemd-style prefix, such as `<4>` for a warning.
    Prefixed,
}

/// The handles for reconfiguring and flushing the running logger.
struct RunningLog {
    filter: reload::Handle<EnvFilter, Registry>,
    default: &'static str,
    output: Arc<Output>,
    has_bridge: bool,
}

static RUNNING: OnceLock<RunningLog> = OnceLock::new();

/// Starts logging, unless the program has already installed its own subscriber.
///
/// The filter is `filter` if given, otherwise `RUST_LOG`, otherwise `default`. Records of the `log` crate are logged too, unless the
/// program has installed its own logger for them or `ODEON_LOG_BRIDGE` is `off`.
pub fn start(filter: Option<&str>, default: &'static str, format: Format) {
    start_with_tap(filter, default, format, None);
}

/// Receives the level, the target and the text of each event that passes the filter.
#[doc(hidden)]
pub type Tap = Box<dyn Fn(Level, &str, String) + Send + Sync>;

/// Does the same as [`start`], and also passes each event to `tap`.
#[doc(hidden)]
pub fn start_with_tap(filter: Option<&str>, default: &'static str, format: Format, tap: Option<Tap>) {
    let (filter, wrong) = parse(filter, default);
    let (filter, handle) = reload::Layer::new(filter);
    let Ok(output) = Output::of_stderr(format) else { return };
    let is_coloured = format == Format::Text && io::stderr().is_terminal();
    let lines = {
        let output = output.clone();
        // The reader may have closed its end, which must not terminate the program.
        tracing_subscriber::fmt::layer()
            .with_writer(move || Line(output.clone()))
            .log_internal_errors(false)
            .with_ansi(is_coloured)
    };
    let registry = tracing_subscriber::registry().with(filter).with(tap.map(TapLayer));
    // `try_init` would install a logger of its own if another crate has enabled the feature `tracing-log`.
    let started = match format {
        Format::Text => set_global_default(registry.with(lines)),
        Format::Json => set_global_default(registry.with(lines.json())),
        Format::Prefixed => set_global_default(registry.with(lines.event_format(Prefixed))),
    };
    if started.is_ok() {
        // This is set only once, because only one subscriber can be installed.
        let _ = RUNNING.set(RunningLog { filter: handle, default, output, has_bridge: bridge::install() });
    }
    wrong.into_iter().for_each(|wrong| tracing::warn!("{wrong}"));
}

/// Replaces the log filter. `None` restores `RUST_LOG`, or the default if that is not set.
pub fn filter(filter: Option<&str>) {
    let Some(running) = RUNNING.get() else { return };
    let (filter, wrong) = parse(filter, running.default);
    // This fails only if the subscriber has been dropped.
    let _ = running.filter.reload(filter);
    if running.has_bridge {
        bridge::follow_filter();
    }
    wrong.into_iter().for_each(|wrong| tracing::warn!("{wrong}"));
}

/// Waits briefly for buffered lines to be written. Call this before the program exits.
pub fn flush() {
    if let Some(running) = RUNNING.get() {
        running.output.flush(FLUSH_TIMEOUT);
    }
}

/// Returns a description of the problem with a filter, or `None` if there is none.
#[must_use]
pub fn fault(text: &str) -> Option<String> {
    match EnvFilter::try_new(text) {
        Err(error) => Some(format!("{text:?} cannot be parsed ({error}). {LEVELS}")),
        Ok(_) if names_only_foreign_targets(text) => {
            Some(format!("{text:?} is not a level, and as a filter it matches only a module of that name. {LEVELS}"))
        }
        Ok(_) => None,
    }
}

/// Returns the filter to use, and a description of any problem with the requested one.
fn parse(given: Option<&str>, default: &str) -> (EnvFilter, Option<String>) {
    let set = std::env::var_os(VARIABLE).map(|text| text.to_string_lossy().into_owned());
    let text = given.or(set.as_deref()).unwrap_or_default().trim();
    // An empty variable counts as unset.
    if text.is_empty() {
        return (EnvFilter::new(default), None);
    }
    // A bare level replaces only the first directive of the default filter.
    let rest = default.split_once(',').map_or("", |(_, rest)| rest);
    if text.parse::<LevelFilter>().is_ok() && !rest.is_empty() {
        return (EnvFilter::new(format!("{text},{rest}")), None);
    }
    let filter = EnvFilter::try_new(text).unwrap_or_else(|_| EnvFilter::new(default));
    (filter, fault(text).map(|fault| format!("the log filter {fault}")))
}

/// Returns `true` if the filter consists only of target names that are not Odeon's, which usually means a misspelled level.
fn names_only_foreign_targets(text: &str) -> bool {
    let is_word = |part: &str| {
        part.parse::<LevelFilter>().is_err() && !part.contains(['=', '[', ':']) && !part.starts_with("odeon")
    };
    text.split(',').map(str::trim).filter(|part| !part.is_empty()).all(is_word)
}

/// See [`Format::Prefixed`].
struct Prefixed;

impl<S, N> FormatEvent<S, N> for Prefixed
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut line: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let level = match *event.metadata().level() {
            Level::ERROR => 3,
            Level::WARN => 4,
            Level::INFO => 6,
            Level::DEBUG | Level::TRACE => 7,
        };
        let mut text = String::new();
        context.format_fields(Writer::new(&mut text), event)?;
        // Replace newlines, because a continuation line would have no level prefix.
        writeln!(line, "<{level}>{}", text.trim_end().replace('\n', " | "))
    }
}

struct TapLayer(Tap);

impl<S: Subscriber> Layer<S> for TapLayer {
    fn on_event(&self, event: &Event<'_>, _: layer::Context<'_, S>) {
        let mut text = String::new();
        if DefaultFields::new().format_fields(Writer::new(&mut text), event).is_ok() {
            (self.0)(*event.metadata().level(), event.metadata().target(), text);
        }
    }
}

/// Adds the field `actor` to a line, unless the line already has it.
fn with_actor(line: &[u8], actor: &str, format: Format) -> Vec<u8> {
    let line = String::from_utf8_lossy(line);
    let line = line.trim_end();
    let field = format!("actor={}", actor.replace(char::is_control, " "));
    match line.strip_suffix('}').filter(|_| format == Format::Json) {
        Some(fields) => format!("{fields},\"actor\":{}}}\n", serde_json::Value::from(actor)),
        None if format!("{line} ").contains(&format!("{field} ")) => format!("{line}\n"),
        None => format!("{line} {field}\n"),
    }
    .into_bytes()
}

/// The writer for one log line.
struct Line(Arc<Output>);

impl Write for Line {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match current::actor() {
            Some(actor) => self.0.push(&with_actor(bytes, &actor, self.0.format)),
            None => self.0.push(bytes),
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The log destination, and the state that is shared with the writer thread.
struct Output {
    /// A duplicate of the descriptor, because writing through `stderr` holds a lock that would block other threads.
    file: File,
    takes: Takes,
    format: Format,
    state: Mutex<LogState>,
    changed: Condvar,
}

/// How much a logging thread can write directly without blocking.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Takes {
    All,
    /// Up to [`PIPE_BYTES`], if the descriptor is writable.
    Pages,
    /// Nothing, because any write might block.
    Nothing,
}

#[derive(Default)]
struct LogState {
    waiting: Vec<u8>,
    dropped: u64,
    /// Whether the writer thread is currently writing.
    writing: bool,
}

impl Output {
    fn of_stderr(format: Format) -> io::Result<Arc<Self>> {
        Self::start(File::from(rustix::io::fcntl_dupfd_cloexec(io::stderr(), 3)?), format)
    }

    fn start(file: File, format: Format) -> io::Result<Arc<Self>> {
        let takes = match FileType::from_raw_mode(fstat(&file)?.st_mode) {
            FileType::RegularFile => Takes::All,
            FileType::Fifo => Takes::Pages,
            _ => Takes::Nothing,
        };
        let output = Arc::new(Self { file, takes, format, state: Mutex::default(), changed: Condvar::default() });
        let writer = output.clone();
        thread::Builder::new().name("odeon-log".to_owned()).spawn(move || writer.run())?;
        Ok(output)
    }

    fn push(&self, line: &[u8]) {
        let mut state = self.state.lock();
        if !state.writing && state.waiting.is_empty() && self.takes_now(line.len()) {
            // The reader may have closed its end.
            let _ = (&self.file).write_all(line);
        } else if state.waiting.len() + line.len() > KEPT_BYTES {
            state.dropped += 1;
        } else {
            state.waiting.extend_from_slice(line);
            self.changed.notify_all();
        }
    }

    fn takes_now(&self, bytes: usize) -> bool {
        match self.takes {
            Takes::All => true,
            Takes::Pages if bytes <= PIPE_BYTES => {
                let mut file = [PollFd::from_borrowed_fd(self.file.as_fd(), PollFlags::OUT)];
                poll(&mut file, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
            }
            Takes::Pages | Takes::Nothing => false,
        }
    }

    fn run(&self) {
        let mut state = self.state.lock();
        loop {
            while state.waiting.is_empty() && state.dropped == 0 {
                self.changed.wait(&mut state);
            }
            let mut lines = std::mem::take(&mut state.waiting);
            if state.dropped > 0 {
                lines.extend_from_slice(self.missing(std::mem::take(&mut state.dropped)).as_bytes());
            }
            state.writing = true;
            // The reader may have closed its end.
            MutexGuard::unlocked(&mut state, || drop((&self.file).write_all(&lines)));
            state.writing = false;
            self.changed.notify_all();
        }
    }

    fn missing(&self, lines: u64) -> String {
        let text = format!("{lines} lines of this log are missing here, because its reader was stalled");
        match self.format {
            Format::Text => format!("{text}\n"),
            Format::Json => format!("{{\"level\":\"WARN\",\"fields\":{{\"message\":\"{text}\"}}}}\n"),
            Format::Prefixed => format!("<4>{text}\n"),
        }
    }

    fn flush(&self, patience: Duration) {
        let mut state = self.state.lock();
        let began = std::time::Instant::now();
        while (state.writing || !state.waiting.is_empty()) && began.elapsed() < patience {
            self.changed.wait_for(&mut state, patience.saturating_sub(began.elapsed()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        io::{BufRead, BufReader},
        os::{fd::OwnedFd, unix::net::UnixStream},
        time::Instant,
    };

    /// Both ends of a pipe, and of a socket.
    fn ends() -> [(File, File); 2] {
        let (read, write) = rustix::pipe::pipe().unwrap();
        let (ours, theirs) = UnixStream::pair().unwrap();
        [(read.into(), write.into()), (OwnedFd::from(ours).into(), OwnedFd::from(theirs).into())]
    }

    #[test]
    fn nobody_waits_for_a_reader_that_stands_still() {
        for (read, write) in ends() {
            let output = Output::start(write, Format::Text).unwrap();
            let began = Instant::now();
            let count = 40_000;
            for number in 0..count {
                output.push(format!("{number:050}\n").as_bytes());
            }
            assert!(began.elapsed() < Duration::from_secs(5), "it took {:?}", began.elapsed());
            let mut next = 0;
            let mut missing = 0;
            let mut lines = BufReader::new(read).lines();
            // There can be two gaps if the writer thread took its first lines late and thereby freed the buffer once.
            while next < count {
                let line = lines.next().unwrap().unwrap();
                let gap = line.split_once(" lines of this log are missing").map(|(gap, _)| gap.parse::<u64>().unwrap());
                assert!(gap.is_some() || line.parse() == Ok(next), "{line} in the place of {next}");
                missing += gap.unwrap_or(0);
                next += gap.unwrap_or(1);
            }
            assert_eq!(next, count, "each line is there or counted");
            assert!(count - missing > 10_000, "what fits is kept: {missing} are missing");
            output.push(b"on\n");
            assert_eq!(lines.next().unwrap().unwrap(), "on");
            output.flush(Duration::from_secs(5));
        }
    }

    #[test]
    fn a_line_of_a_handler_names_its_actor_once() {
        for (line, format, expected) in [
            ("<6>paid\n", Format::Prefixed, "<6>paid actor=cart/a\n"),
            ("<3>panicked actor=cart/a during=Pay\n", Format::Prefixed, "<3>panicked actor=cart/a during=Pay\n"),
            ("told actor=cart/ann\n", Format::Text, "told actor=cart/ann actor=cart/a\n"),
            ("{\"level\":\"INFO\"}\n", Format::Json, "{\"level\":\"INFO\",\"actor\":\"cart/a\"}\n"),
        ] {
            assert_eq!(String::from_utf8(with_actor(line.as_bytes(), "cart/a", format)).unwrap(), expected);
        }
    }

    #[test]
    fn a_word_that_is_no_level_is_noticed() {
        for text in ["verbose", "all,on", " INF "] {
            assert!(names_only_foreign_targets(text), "{text}");
        }
        for text in ["info", "Debug", "off", "hyper,warn", "poll=debug", "odeon_node", "3", "a::b"] {
            assert!(!names_only_foreign_targets(text), "{text}");
        }
        let (_, wrong) = parse(Some("info,=="), "info");
        assert!(wrong.is_some_and(|wrong| wrong.contains("cannot be parsed")));
        for (given, default, filter) in
            [(" ", "info", "info"), ("debug", "info,x=off", "x=off,debug"), ("a=warn", "info,x=off", "a=warn")]
        {
            let (parsed, wrong) = parse(Some(given), default);
            assert_eq!((parsed.to_string().as_str(), wrong), (filter, None), "{given:?}");
        }
    }
}
