//! Parses the lines of an export.

use super::{TABLES_FORMAT, migrate, wrong};
use crate::{commands::tables::ImportedRow, failure::CommandFailure};
use odeon::client::state_from_json;
use odeon_protocol::{
    ParseAddressError,
    address::check_name,
    nesting,
    operator::ImportedState,
    state::hex,
    table::{RowError, RowFormat, StoredTable, Unreadable},
    workflow::{OVERFLOW_FIELD, StateTooBig, check_state_size},
};
use std::{
    fmt::Display,
    fs::File,
    io::{BufRead, BufReader, Seek},
    path::Path,
};

/// An export nests up to 127 levels of free-form JSON inside the levels of the state's own type.
const LINE_DEPTH_MAX: usize = 320;

pub(super) enum Line {
    /// A state, and whether a count has to follow it.
    State(ImportedState, bool),
    /// A row of the last state. It is `None` if it belongs to workflow data that the user has removed from that state.
    Row(Option<ImportedRow>),
    Count {
        states: u64,
        rows: u64,
    },
}

/// The actor whose rows may follow, and its tables with their names.
#[derive(Default)]
struct LastState {
    name: String,
    tables: Vec<(String, RowFormat)>,
}

/// The reason why a line cannot be imported.
#[derive(Debug, thiserror::Error)]
enum LineError {
    #[error("it is not valid JSON: {}", .0.to_string().replace(" at line 1 ", " at "))]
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
    #[error("one of its tables {0}")]
    Table(#[from] Unreadable),
    #[error("this row does not follow a state of {0} that has the table `{1}`")]
    StrayRow(String, String),
    #[error(transparent)]
    Row(#[from] RowError),
}

fn parse(line: &str, last: &mut LastState) -> Result<Line, LineError> {
    let entry = nesting::parse(line, LINE_DEPTH_MAX)?;
    match (entry["format"].as_u64(), entry["states"].as_u64()) {
        (Some(format), _) if format > TABLES_FORMAT => {
            return Err(LineError::LaterFormat(format));
        }
        (Some(_), Some(states)) => {
            *last = LastState::default();
            return Ok(Line::Count { states, rows: entry["rows"].as_u64().unwrap_or(0) });
        }
        _ => {}
    }
    let text = |key: &'static str| entry[key].as_str().map(str::to_owned).ok_or(LineError::MissingField(key));
    if entry.get("fields").is_none()
        && let Ok(table) = text("table")
    {
        let name = text("name")?;
        let index = last.tables.iter().position(|(known, _)| *known == table).filter(|_| name == last.name);
        if index.is_none() && name == last.name && table == OVERFLOW_FIELD {
            return Ok(Line::Row(None));
        }
        let index = index.ok_or(LineError::StrayRow(name, table))?;
        let (key, row) = last.tables[index].1.parse(&entry)?;
        return Ok(Line::Row(Some((index, key, row))));
    }
    let name = text("name")?;
    let type_name = text("type")?;
    let state = state_from_json(&entry["fields"], &entry["shapes"])
        .map_err(|error| LineError::State { name: name.clone(), error })?;
    check_name(&name)?;
    check_state_size(&state)?;
    let tables = StoredTable::all(&state)?.iter().map(|table| (table.name.clone(), RowFormat::new(table))).collect();
    *last = LastState { name: name.clone(), tables };
    let imported = ImportedState {
        name,
        type_name,
        state: hex(&state),
        declaration: text("declaration").ok(),
        replace: false,
        allow_data_loss: false,
        epoch: None,
    };
    let needs_count = entry["counted"] != false && !migrate::predates_counts(&entry);
    Ok(Line::State(imported, needs_count))
}

/// Returns the numbered lines that are not blank, from the start of the input.
pub(super) fn lines<'a>(
    file: &'a Path,
    mut input: &'a File,
) -> impl Iterator<Item = Result<(usize, Line), CommandFailure>> {
    let rewound = input.rewind().err().map(Err);
    let mut last = LastState::default();
    (1..).zip(rewound.into_iter().chain(BufReader::new(input).lines())).filter_map(move |(number, line)| {
        let at = |why: &dyn Display| wrong(file, format_args!("line {number}: {why}. Nothing was imported"));
        match line.as_deref().map(|line| line.trim_start_matches('\u{feff}').trim()) {
            Ok("") => None,
            Ok(line) => Some(parse(line, &mut last).map(|line| (number, line)).map_err(|why| at(&why))),
            Err(error) => Some(Err(at(error))),
        }
    })
}
