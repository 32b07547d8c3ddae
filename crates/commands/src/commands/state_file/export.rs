//! Writes an export.

use super::{FORMAT, TABLES_FORMAT, WORKFLOW_FORMAT, wrong};
use crate::{
    client::AgentClient,
    commands::{backup::warn_of_unsaved, doctor::convention::many, lists::print_done, state, tables},
    failure::{CommandFailure, CommandOutcome},
};
use odeon::client::StoredActor;
use odeon_node::table::Pages;
use odeon_protocol::{
    api::{StoredState, request},
    control::encode,
    shape::begin_state,
    state::{hex, unhex},
    workflow::{WORKFLOW_FIELD, WorkflowRecord},
};
use serde_json::{Value, json};
use std::{
    fs::{self, File},
    io::{self, BufWriter, Write},
    path::Path,
};
use tempfile::NamedTempFile;

#[derive(Clone, Copy)]
pub(crate) struct ExportOptions {
    pub(crate) is_counted: bool,
    pub(crate) lost_rows: tables::LostRows,
}

/// Replaces the file only after the whole export has been written. Only its owner may read it.
pub(crate) async fn export(
    client: &AgentClient,
    file: &Path,
    overwrite: bool,
    options: ExportOptions,
    as_json: bool,
) -> CommandOutcome {
    if file == Path::new("-") {
        return write_states(client, file, options, io::stdout()).await.map(drop);
    }
    let io = |error: io::Error| wrong(file, error);
    let count = match fs::metadata(file) {
        // A pipe or a device cannot be replaced.
        Ok(existing) if !existing.is_file() => {
            write_states(client, file, options, File::create(file).map_err(io)?).await?
        }
        Ok(_) if is_backup(file) => {
            return Err(wrong(file, "it is a backup, so it was not replaced. Choose another name"));
        }
        Ok(existing) if existing.len() > 0 && !overwrite => {
            return Err(wrong(
                file,
                "it already exists, and its contents would be lost. Choose another name, or use --overwrite",
            ));
        }
        _ => {
            let target = fs::canonicalize(file).or_else(|_| std::path::absolute(file)).map_err(io)?;
            let folder = target.parent().unwrap_or(&target);
            let partial = NamedTempFile::with_prefix_in(".odeon-export-", folder).map_err(io)?;
            let count = tokio::select! {
                count = write_states(client, file, options, partial.as_file()) => count?,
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
    options: ExportOptions,
    mut out: impl Write + Send,
) -> Result<u64, CommandFailure> {
    let mut export = Export { file, options, out: BufWriter::new(&mut out), states: 0, rows: 0, delivering: 0 };
    let mut with_tables = Vec::new();
    state::each(client, true, |stored| {
        if !tables::has_any(&stored) {
            return export.write_state(stored, FORMAT);
        }
        with_tables.push(StoredState { state: None, ..stored });
        Ok(())
    })
    .await?;
    if !with_tables.is_empty() {
        let cut = client.call(request::OpenCut).await?;
        let written = export.write_with_tables(client, cut, with_tables).await;
        // If this fails, the cut expires.
        _ = client.call(request::CloseCut { cut }).await;
        written?;
    }
    export.finish()?;
    export.warn_of_deliveries();
    warn_of_unsaved(client, "export").await;
    Ok(export.states)
}

/// Writes the actors of a standalone program's folder, in this order. `file` names that folder in errors.
pub(super) async fn write_stopped_folder(
    file: &Path,
    actors: &[StoredActor],
    lost_rows: tables::LostRows,
    out: &mut File,
) -> CommandOutcome {
    let options = ExportOptions { is_counted: true, lost_rows };
    let mut export = Export { file, options, out: BufWriter::new(out), states: 0, rows: 0, delivering: 0 };
    for StoredActor { pages, has_state, declaration, .. } in actors {
        let stored = StoredState {
            name: pages.owner.to_string(),
            type_name: pages.type_name.to_string(),
            declaration: declaration.as_ref().map(|declaration| hex(&encode(declaration))),
            ..StoredState::default()
        };
        if *has_state {
            export.write_with_rows(pages, stored).await?;
        } else {
            // A state without fields leaves the actor as its `start` has made it.
            let mut state = Vec::new();
            begin_state(&mut state);
            export.write_state(StoredState { state: Some(hex(&state)), ..stored }, FORMAT)?;
        }
    }
    export.finish()
}

struct Export<'a> {
    file: &'a Path,
    options: ExportOptions,
    out: BufWriter<&'a mut (dyn Write + Send)>,
    states: u64,
    rows: u64,
    /// The number of states with unfinished deliveries.
    delivering: usize,
}

impl Export<'_> {
    fn write(&mut self, line: &Value) -> CommandOutcome {
        writeln!(self.out, "{line}").map_err(|error| wrong(self.file, error))
    }

    fn write_state(&mut self, stored: StoredState, mut format: u64) -> CommandOutcome {
        let (fields, shapes) = state::read(&stored.name, stored.state.as_deref())?;
        if shapes.get(WORKFLOW_FIELD).is_some() {
            format = format.max(WORKFLOW_FORMAT);
            self.delivering += usize::from(is_delivering(stored.state.as_deref()));
        }
        let mut line = json!({ "format": format, "name": stored.name, "type": stored.type_name, "fields": fields, "shapes": shapes });
        if let Some(declaration) = stored.declaration {
            line["declaration"] = declaration.into();
        }
        if !self.options.is_counted {
            line["counted"] = false.into();
        }
        self.states += 1;
        self.write(&line)
    }

    /// Reads these states again from the cut, so that their fields and their rows are of the same moment.
    async fn write_with_tables(&mut self, client: &AgentClient, cut: u64, states: Vec<StoredState>) -> CommandOutcome {
        for stored in states {
            let pages = tables::pages_of(client, &stored.name, &stored.type_name, Some(cut));
            self.write_with_rows(&pages, stored).await?;
        }
        Ok(())
    }

    async fn write_with_rows(&mut self, pages: &Pages, stored: StoredState) -> CommandOutcome {
        let Some((tables, state)) = tables::read(pages).await? else { return Ok(()) };
        self.write_state(StoredState { state: Some(hex(&state)), ..stored }, TABLES_FORMAT)?;
        for table in &tables {
            tables::export_rows(pages, table, self.options.lost_rows, |mut line| {
                line["format"] = TABLES_FORMAT.into();
                line["name"] = (*pages.owner).into();
                line["table"] = (*table.name).into();
                self.rows += 1;
                self.write(&line)
            })
            .await?;
        }
        Ok(())
    }

    fn finish(&mut self) -> CommandOutcome {
        match (self.options.is_counted, self.rows) {
            (true, 0) => self.write(&json!({ "format": FORMAT, "states": self.states }))?,
            (true, rows) => self.write(&json!({ "format": TABLES_FORMAT, "states": self.states, "rows": rows }))?,
            (false, _) => {}
        }
        self.out.flush().map_err(|error| wrong(self.file, error))
    }

    fn warn_of_deliveries(&self) {
        if self.delivering > 0 {
            eprintln!(
                "warning: {} had unfinished deliveries. If actors ran during the export, importing it can lose or repeat deliveries. \
             Stop the workers first, or use `odeon backup`.",
                many(self.delivering, "actor")
            );
        }
    }
}

fn is_delivering(state: Option<&str>) -> bool {
    let record = state.and_then(unhex).and_then(|state| WorkflowRecord::of_state(&state).ok().flatten());
    record.is_some_and(|record| record.is_delivering())
}
