//! `odeon state export` and `odeon state import`.
//!
//! An export has one line of JSON for each state, and then `{"format":2,"states":COUNT}`. Every line has `"format":2`, so a file that was
//! cut at a line end can be told from an export of the previous release, which had neither. A state with reminders, deliveries or
//! idempotency keys has `"format":3` instead, so that a release that would drop them refuses the file. With `--no-count`, there is no
//! count, and every line has `"counted":false`.

use super::{backup::warn_of_unsaved, doctor::convention::many, lists::print_done, recovery::NOT_EXACTLY_ONCE, state};
use crate::{
    client::AgentClient,
    failure::{CommandFailure, CommandOutcome},
    output,
};
use odeon::client::state_from_json;
use odeon_protocol::{
    ParseAddressError,
    address::check_name,
    api::{NameRow, StateStore, Status, TypeRow, request},
    erase::CollectTree,
    nesting,
    operator::ImportedState,
    state::{hex, unhex},
    workflow::{StateTooBig, WORKFLOW_FIELD, WorkflowRecord, check_state_size},
};
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    fs::{self, File},
    io::{self, BufRead, BufReader, BufWriter, Seek, Write},
    path::Path,
    time::{Duration, Instant},
};
use tempfile::NamedTempFile;
use tokio::task::JoinSet;

const FORMAT: u64 = 2;
const WORKFLOW_FORMAT: u64 = 3;
/// An export nests up to 127 levels of free-form JSON inside the levels of the state's own type.
const LINE_DEPTH_MAX: usize = 320;
/// The imports that are in flight at once, and the size of their lines.
const IN_FLIGHT_MAX: usize = 128;
const IN_FLIGHT_BYTES_MAX: usize = 8 << 20;
/// An import names at most this many states that the current build would reset.
const WARNINGS_SHOWN: usize = 10;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

fn wrong(file: &Path, why: impl Display) -> CommandFailure {
    CommandFailure::failed(format!("{}: {why}", file.display()))
}

/// Replaces the file only after the whole export has been written. Only its owner may read it.
pub(super) async fn export(client: &AgentClient, file: &Path, is_counted: bool, as_json: bool) -> CommandOutcome {
    if file == Path::new("-") {
        return write_states(client, file, is_counted, io::stdout()).await.map(drop);
    }
    let io = |error: io::Error| wrong(file, error);
    let count = match fs::metadata(file) {
        // A pipe or a device cannot be replaced.
        Ok(existing) if !existing.is_file() => {
            write_states(client, file, is_counted, File::create(file).map_err(io)?).await?
        }
        Ok(_) if is_backup(file) => {
            return Err(wrong(file, "it is a backup, so it was not replaced. Choose another name"));
        }
        _ => {
            let target = fs::canonicalize(file).or_else(|_| std::path::absolute(file)).map_err(io)?;
            let folder = target.parent().unwrap_or(&target);
            let partial = NamedTempFile::with_prefix_in(".odeon-export-", folder).map_err(io)?;
            let count = tokio::select! {
                count = write_states(client, file, is_counted, partial.as_file()) => count?,
                _ = crate::signals::wait() => return Err(wrong(file, "the export was interrupted, and the file is unchanged")),
            };
            partial.as_file().sync_all().map_err(io)?;
            partial.persist(&target).map_err(|error| io(error.error))?;
            File::open(folder).and_then(|folder| folder.sync_all()).map_err(io)?;
            count
        }
    };
    let text = format!("exported {} to {}", many(count as usize, "state"), file.display());
    print_done(&json!({ "states": count, "file": file }), as_json, &text);
    Ok(())
}

fn is_backup(file: &Path) -> bool {
    let mut head = [0; 13];
    File::open(file).and_then(|mut file| io::Read::read_exact(&mut file, &mut head)).is_ok()
        && head == *b"odeon-backup "
}

async fn write_states(
    client: &AgentClient,
    file: &Path,
    is_counted: bool,
    out: impl Write,
) -> Result<u64, CommandFailure> {
    let (mut out, mut count, mut delivering) = (BufWriter::new(out), 0, 0);
    state::each(client, true, |stored| {
        let (fields, shapes) = state::read(&stored.name, stored.state.as_deref())?;
        let format = if shapes.get(WORKFLOW_FIELD).is_some() { WORKFLOW_FORMAT } else { FORMAT };
        delivering += usize::from(format == WORKFLOW_FORMAT && is_delivering(stored.state.as_deref()));
        let mut line = json!({ "format": format, "name": stored.name, "type": stored.type_name, "fields": fields, "shapes": shapes });
        if let Some(declaration) = stored.declaration {
            line["declaration"] = declaration.into();
        }
        if !is_counted { line["counted"] = false.into(); }
        count += 1;
        writeln!(out, "{line}").map_err(|error| wrong(file, error))
    })
    .await?;
    if is_counted {
        writeln!(out, "{}", json!({ "format": FORMAT, "states": count })).map_err(|error| wrong(file, error))?;
    }
    out.flush().map_err(|error| wrong(file, error))?;
    if delivering > 0 {
        eprintln!(
            "warning: {} had unfinished deliveries. If actors ran during the export, importing it can lose or repeat deliveries. \
             Stop the workers first, or use `odeon backup`.",
            many(delivering, "actor")
        );
    }
    warn_of_unsaved(client, "export").await;
    Ok(count)
}

fn is_delivering(state: Option<&str>) -> bool {
    let record = state.and_then(unhex).and_then(|state| WorkflowRecord::of_state(&state).ok().flatten());
    record.is_some_and(|record| !record.outbox.is_empty())
}

enum Line {
    /// A state, and whether a count has to follow it.
    State(ImportedState, bool),
    Count(u64),
}

/// The reason why a line cannot be imported.
#[derive(Debug, thiserror::Error)]
enum LineError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("it has format {0}, which needs a later release")]
    LaterFormat(u64),
    #[error("it has no {0}")]
    MissingField(&'static str),
    #[error("{name}: {error}")]
    State { name: String, error: odeon::Error },
    #[error(transparent)]
    Name(#[from] ParseAddressError),
    #[error(transparent)]
    Size(#[from] StateTooBig),
}

fn parse(line: &str) -> Result<Line, LineError> {
    let entry = nesting::parse(line, LINE_DEPTH_MAX)?;
    match (entry["format"].as_u64(), entry["states"].as_u64()) {
        (Some(format), _) if format > WORKFLOW_FORMAT => {
            return Err(LineError::LaterFormat(format));
        }
        (Some(_), Some(count)) => return Ok(Line::Count(count)),
        _ => {}
    }
    let text = |key: &'static str| entry[key].as_str().map(str::to_owned).ok_or(LineError::MissingField(key));
    let (name, type_name) = (text("name")?, text("type")?);
    let state = state_from_json(&entry["fields"], &entry["shapes"])
        .map_err(|error| LineError::State { name: name.clone(), error })?;
    check_name(&name)?;
    check_state_size(&state)?;
    let imported =
        ImportedState { name, type_name, state: hex(&state), declaration: text("declaration").ok(), replace: false };
    Ok(Line::State(imported, entry["format"].is_u64() && entry["counted"] != false))
}

/// Returns the numbered lines that are not blank, from the start of the input.
fn lines<'a>(file: &'a Path, mut input: &'a File) -> impl Iterator<Item = Result<(usize, Line), CommandFailure>> {
    let rewound = input.rewind().err().map(Err);
    (1..).zip(rewound.into_iter().chain(BufReader::new(input).lines())).filter_map(move |(number, line)| {
        let at = |why: &dyn Display| wrong(file, format_args!("line {number}: {why}. Nothing was imported"));
        match line.as_deref().map(|line| line.trim_start_matches('\u{feff}').trim()) {
            Ok("") => None,
            Ok(line) => Some(parse(line).map(|line| (number, line)).map_err(|why| at(&why))),
            Err(error) => Some(Err(at(error))),
        }
    })
}

/// Opens the file so that it can be read twice.
fn open(file: &Path) -> io::Result<File> {
    let mut stream: Box<dyn io::Read> = match file == Path::new("-") {
        true => Box::new(io::stdin()),
        false if fs::metadata(file)?.is_file() => return File::open(file),
        false => Box::new(File::open(file)?),
    };
    let mut copy = tempfile::tempfile()?;
    io::copy(&mut stream, &mut copy)?;
    Ok(copy)
}

/// Returns whether the cluster was restored without its states.
async fn awaits_import(client: &AgentClient) -> Result<bool, CommandFailure> {
    let status: Status = client.call(request::Status).await?;
    Ok(matches!(status.states, Some(StateStore::BuiltIn(store)) if store.awaits_import))
}

/// What the cluster knows about the names in a file.
#[derive(Default)]
struct KnownNames {
    /// The names whose actors would refuse an import.
    running: BTreeSet<String>,
    type_of: BTreeMap<String, String>,
    types: BTreeSet<String>,
}

impl KnownNames {
    async fn fetch(client: &AgentClient, replace: bool) -> Result<Self, CommandFailure> {
        let may_run = replace || awaits_import(client).await?;
        let names: Vec<NameRow> = client.call(request::Names).await?;
        let types: Vec<TypeRow> = client.call(request::Types).await?;
        Ok(Self {
            running: names
                .iter()
                .filter(|row| !may_run && row.state == "live")
                .map(|row| row.name.clone())
                .collect_tree(),
            types: types
                .into_iter()
                .map(|row| row.type_name)
                .chain(names.iter().map(|row| row.type_name.clone()))
                .collect_tree(),
            type_of: names.into_iter().map(|row| (row.name, row.type_name)).collect_tree(),
        })
    }

    /// Returns the type that a name has, or that a message to it would start.
    fn expected_type<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        let by_key =
            name.split_once('/').map(|(type_name, _)| type_name).filter(|type_name| self.types.contains(*type_name));
        self.type_of.get(name).map(String::as_str).or(by_key)
    }
}

/// Checks the whole file, and returns the number of its states.
fn check(file: &Path, input: &File, known: &KnownNames, partial: bool) -> Result<u64, CommandFailure> {
    let (mut seen, mut counted, mut needs_count) = (BTreeSet::new(), None, false);
    for line in lines(file, input) {
        match line? {
            (_, Line::Count(count)) => *counted.get_or_insert(0) += count,
            (number, Line::State(ImportedState { name, type_name, .. }, has_format)) => {
                let at = |why: &str| wrong(file, format_args!("line {number}: {name}: {why}. Nothing was imported"));
                if let Some(expected) = known.expected_type(&name).filter(|expected| *expected != type_name) {
                    return Err(at(&format!("this name has type {expected}, but the line's type is {type_name}")));
                }
                if known.running.contains(&name) {
                    return Err(at("an actor holds this name. Stop it first, or use --replace"));
                }
                if !seen.insert(name.clone()) {
                    return Err(at("an earlier line has the same name"));
                }
                needs_count |= has_format;
            }
        }
    }
    let found = seen.len() as u64;
    let states = many(seen.len(), "state");
    let problem = match counted {
        Some(counted) if counted != found => format!("it has {states}, but its last line declares {counted}"),
        None if needs_count => format!("it is truncated after {states} (its last line is missing)"),
        None if found == 0 => "it is empty".to_owned(),
        _ => return Ok(found),
    };
    if partial {
        Ok(found)
    } else {
        Err(wrong(file, format_args!("{problem}. Nothing was imported. Use --partial to import it anyway")))
    }
}

pub(super) async fn import(
    client: &AgentClient,
    file: &Path,
    replace: bool,
    partial: bool,
    as_json: bool,
) -> CommandOutcome {
    let input = open(file).map_err(|error| wrong(file, error))?;
    let total = check(file, &input, &KnownNames::fetch(client, replace).await?, partial)?;
    let (mut in_flight, mut bytes, mut count, mut unnamed, mut reported) = (JoinSet::new(), 0, 0, 0, Instant::now());
    let (mut lines, mut warnings) = (lines(file, &input).peekable(), 0);
    while lines.peek().is_some() || !in_flight.is_empty() {
        if in_flight.len() < IN_FLIGHT_MAX
            && bytes < IN_FLIGHT_BYTES_MAX
            && let Some(line) = lines.next()
        {
            if let (number, Line::State(state, _)) = line? {
                let (client, size) = (client.clone(), state.state.len());
                bytes += size;
                let import = request::ImportState(ImportedState { replace, ..state });
                in_flight.spawn(async move { (number, size, client.call(import).await) });
            }
        } else if let Some(done) = in_flight.join_next().await {
            let (number, size, done) = done.map_err(CommandFailure::failed)?;
            let done = done.map_err(|failure| {
                let text = format!(
                    "line {number}: {}. At least {count} of {total} states were imported, and the command can be \
                     repeated",
                    failure.text
                );
                CommandFailure::new(failure.code, wrong(file, text).text)
            })?;
            if let Some(warning) = done.warning.as_ref().filter(|_| warnings < WARNINGS_SHOWN) {
                output::note(output::printable(&format!(
                    "warning: {warning}. Deploy a build that reads it before you use the actor"
                )));
                warnings += 1;
            }
            (bytes, count, unnamed) = (bytes - size, count + 1, unnamed + u64::from(!done.named));
        }
        if reported.elapsed() >= PROGRESS_INTERVAL {
            output::note(format!("{count} of {total} states imported"));
            reported = Instant::now();
        }
    }
    if awaits_import(client).await? {
        client.call(request::EndImport).await?;
    }
    if unnamed > 0 {
        output::note(format!(
            "{} without a global name so far. Each name is registered when its actor first starts",
            many(unnamed as usize, "state")
        ));
    }
    if count > 1 {
        output::note(format!("An export is not a consistent snapshot. {NOT_EXACTLY_ONCE}"));
    }
    print_done(&json!({ "states": count }), as_json, &format!("{} imported", many(count, "state")));
    Ok(())
}
