//! Checks an export or the folder of a standalone program, and stores its states.

use super::{
    lines::{Line, lines},
    standalone, wrong,
};
use crate::{
    client::{AgentClient, INTERRUPTED},
    commands::{doctor::convention::many, lists::print_done, recovery::NOT_EXACTLY_ONCE, tables::import_rows},
    failure::{CommandFailure, CommandOutcome},
    output,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use odeon::client::StoppedFolder;
use odeon_protocol::{
    api::{NameRow, StateStore, Status, TypeRow, request},
    erase::CollectTree,
    operator::ImportedState,
    shape::{Shape, details::Findings},
    state::unhex,
    table::{Row, has_tables},
};
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    fs::{self, File},
    io,
    iter::{self, Peekable},
    path::Path,
    pin::pin,
    time::{Duration, Instant},
};
use tokio::task::JoinSet;

/// The imports that are in flight at once, and the size of their lines.
const IN_FLIGHT_MAX: usize = 128;
const IN_FLIGHT_BYTES_MAX: usize = 8 << 20;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The flags of `odeon state import`.
#[derive(Clone, Copy)]
pub(crate) struct ImportOptions {
    pub(crate) replace: bool,
    pub(crate) partial: bool,
    pub(crate) allow_data_loss: bool,
}

/// The export that is being imported.
struct Source<'a> {
    file: &'a Path,
    input: File,
    /// Set if `file` is a standalone program's folder. `input` is then a temporary export of it.
    folder: Option<StoppedFolder>,
}

impl<'a> Source<'a> {
    async fn open(client: &AgentClient, file: &'a Path, options: ImportOptions) -> Result<Self, CommandFailure> {
        if file.is_dir() {
            let (input, folder) = standalone::export_of(client, file, options.allow_data_loss).await?;
            return Ok(Self { file, input, folder: Some(folder) });
        }
        Ok(Self { file, input: open(file).map_err(|error| wrong(file, error))?, folder: None })
    }

    fn wrong_at(&self, line: usize, why: impl Display) -> CommandFailure {
        match self.folder {
            Some(_) => wrong(self.file, why),
            None => wrong(self.file, format_args!("line {line}: {why}")),
        }
    }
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
    type_of: BTreeMap<String, String>,
    types: BTreeSet<String>,
}

impl KnownNames {
    async fn fetch(client: &AgentClient) -> Result<Self, CommandFailure> {
        let names: Vec<NameRow> = client.call(request::Names).await?;
        let types: Vec<TypeRow> = client.call(request::Types).await?;
        Ok(Self {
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
fn check(source: &Source<'_>, known: &KnownNames, partial: bool) -> Result<u64, CommandFailure> {
    let Source { file, input, .. } = source;
    let mut seen = BTreeSet::new();
    let mut counted = None;
    let mut needs_count = false;
    let mut found_rows = 0;
    let mut counted_rows = 0_u64;
    let mut has_any_table = false;
    for line in lines(file, input) {
        match line? {
            (_, Line::Count { states, rows }) => {
                *counted.get_or_insert(0) += states;
                counted_rows = counted_rows.saturating_add(rows);
            }
            (_, Line::Row(_)) => found_rows += 1,
            (number, Line::State(ImportedState { name, type_name, state, .. }, has_format)) => {
                has_any_table = has_any_table || has_tables(&unhex(&state).unwrap_or_default());
                let at = |why: &str| source.wrong_at(number, format_args!("{name}: {why}. Nothing was imported"));
                if let Some(expected) = known.expected_type(&name).filter(|expected| *expected != type_name) {
                    return Err(at(&format!("this name has type {expected}, but the line's type is {type_name}")));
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
        Some(_) if counted_rows != found_rows => {
            format!("it has {found_rows} rows of tables, but its last line declares {counted_rows}")
        }
        None if needs_count => format!("it is truncated after {states} (its last line is missing)"),
        None if found == 0 => "it is empty".to_owned(),
        _ => return Ok(found),
    };
    if partial {
        if found_rows != counted_rows || counted.is_none() && has_any_table {
            output::note(
                "warning: the file is not a complete export. Tables and large outboxes get only the rows that it has",
            );
        }
        Ok(found)
    } else {
        Err(wrong(file, format_args!("{problem}. Nothing was imported. Use --partial to import it anyway")))
    }
}

/// Has the agent check each state against the stored one, and checks the states and rows against the code that will load them.
async fn check_states(client: &AgentClient, source: &Source<'_>, options: ImportOptions) -> CommandOutcome {
    let ImportOptions { replace, allow_data_loss, .. } = options;
    let refusal = |number, why: &str| source.wrong_at(number, format_args!("{why}. Nothing was imported"));
    let check_line = async |line| {
        let (number, line) = line?;
        let Line::State(state, _) = &line else { return Ok((number, line, Vec::new())) };
        let checked =
            client.call(request::CheckImport(ImportedState { replace, allow_data_loss, ..state.clone() })).await;
        let shapes =
            checked.map_err(|failure| CommandFailure::new(failure.code, refusal(number, &failure.text).text))?;
        Ok::<_, CommandFailure>((number, line, shapes))
    };
    let mut checks = pin!(stream::iter(lines(source.file, &source.input)).map(check_line).buffered(IN_FLIGHT_MAX));
    let mut detailed_rows: Vec<Option<Shape>> = Vec::new();
    while let Some((number, line, shapes)) = checks.try_next().await? {
        let Line::Row(row) = line else {
            detailed_rows = shapes.iter().map(|shape| Shape::read(&unhex(shape.as_ref()?)?)).collect();
            continue;
        };
        if let Some(why) = row.and_then(|(table, _, row)| loss_in_row(&row, detailed_rows.get(table)?.as_ref()?)) {
            return Err(refusal(number, &format!("{why}. To import it anyway, pass --allow-data-loss")));
        }
    }
    Ok(())
}

fn loss_in_row(row: &Row, detailed: &Shape) -> Option<String> {
    let mut findings = Findings::default();
    findings.check("", &Shape::read(row.shape.bytes())?, detailed, &row.value);
    findings.unparsed.or(findings.merged)
}

/// Writes the rows that follow a state, and returns the state that has them.
async fn with_rows(
    client: &AgentClient,
    state: ImportedState,
    lines: &mut Peekable<impl Iterator<Item = Result<(usize, Line), CommandFailure>>>,
) -> Result<ImportedState, CommandFailure> {
    let mut rows = iter::from_fn(|| match lines.next_if(|line| matches!(line, Ok((_, Line::Row(_)))))? {
        Ok((_, Line::Row(row))) => Some(row),
        _ => None,
    })
    .flatten()
    .peekable();
    let state = if rows.peek().is_some() { import_rows(client, state, rows).await? } else { state };
    // A line that can no longer be read may have been another row.
    lines.next_if(Result::is_err).transpose()?;
    Ok(state)
}

pub(crate) async fn import(client: &AgentClient, file: &Path, options: ImportOptions, as_json: bool) -> CommandOutcome {
    let source = Source::open(client, file, options).await?;
    let total = check(&source, &KnownNames::fetch(client).await?, options.partial)?;
    check_states(client, &source, options).await?;
    tokio::select! {
        stored = store(client, &source, total, options.replace, as_json) => stored,
        _ = crate::signals::wait() => {
            output::note("The import was interrupted. Each state is either imported whole or unchanged, and the command can be repeated with --replace");
            std::process::exit(INTERRUPTED)
        }
    }
}

async fn store(client: &AgentClient, source: &Source<'_>, total: u64, replace: bool, as_json: bool) -> CommandOutcome {
    let mut in_flight = JoinSet::new();
    let mut bytes = 0;
    let mut count = 0;
    let mut unnamed = 0;
    let mut reported = Instant::now();
    let mut lines = lines(source.file, &source.input).peekable();
    let interrupted = |number, count, CommandFailure { code, text, .. }| {
        let text = format!(
            "{text}. At least {count} of {total} states were imported, and the command can be repeated with --replace"
        );
        CommandFailure::new(code, source.wrong_at(number, text).text)
    };
    while lines.peek().is_some() || !in_flight.is_empty() {
        if in_flight.len() < IN_FLIGHT_MAX
            && bytes < IN_FLIGHT_BYTES_MAX
            && let Some(line) = lines.next()
        {
            if let (number, Line::State(state, _)) = line? {
                let state = with_rows(client, ImportedState { replace, ..state }, &mut lines).await;
                let state = state.map_err(|failure| interrupted(number, count, failure))?;
                let client = client.clone();
                let size = state.state.len();
                bytes += size;
                let import = request::ImportState(state);
                in_flight.spawn(async move { (number, size, client.call(import).await) });
            }
        } else if let Some(done) = in_flight.join_next().await {
            let (number, size, done) = done.map_err(CommandFailure::failed)?;
            let done = done.map_err(|failure| interrupted(number, count, failure))?;
            bytes -= size;
            count += 1;
            unnamed += u64::from(!done.named);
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
    if count > 1 && source.folder.is_none() {
        output::note(format!("An export is not a consistent snapshot. {NOT_EXACTLY_ONCE}"));
    }
    print_done(&json!({ "states": count }), as_json, &format!("{} imported", many(count, "state")));
    Ok(())
}
