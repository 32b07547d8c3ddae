//! Checks the rows of one stored table against a new version.
//!
//! A row keeps its schema until it is replaced, so it may be much older than its state. The root lists the schemas that are in use. Pages
//! are read only until each of those has been seen, unless the effect of a change depends on the values.

use super::{
    details::{DetailScan, Found},
    layout::Layout,
    plan::first_route,
    renames::RenameRule,
    schema::WorkerSchema,
};
use crate::table::{Key, KeyRange, Pages, Row, RowShape, StoredTable, TableError, TableWalk};
use odeon_protocol::{
    control::Refusal,
    deployment::ValueRole,
    rollout::Severity,
    shape::{Route, Shape, ShapeChange, ShapeField, StateSchema, details::Findings, pair},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ptr,
};

/// How one version reads the rows of a table.
pub(super) struct RowReader<'a> {
    worker: &'a WorkerSchema,
    shape: &'a Shape,
    /// The same with its marks, if it has any.
    pub(super) detailed: Option<Shape>,
}

impl<'a> RowReader<'a> {
    /// Returns `None` if the version does not read the table.
    pub(super) fn new(worker: &'a WorkerSchema, type_name: &str, saved: &[ShapeField], table: &str) -> Option<Self> {
        let schema = worker.types.get(type_name)?.state.as_ref()?;
        let (route, _) = first_route(schema, saved).ok()?;
        let index = pair(saved, schema.fields(route))[saved.iter().position(|field| field.name == table)?]?;
        let (_, shape) = schema.fields(route)[index].shape.table()?;
        let role = if let Route::Upgrade(index) = route { ValueRole::Upgrade(index) } else { ValueRole::State };
        let fields = worker.details(type_name, role).map(|details| StateSchema::fields_of(details.shape.clone()));
        let detailed = fields.and_then(|fields| Some(fields.get(index)?.shape.table()?.1.clone()));
        Some(Self { worker, shape, detailed: detailed.filter(|detailed| detailed != shape) })
    }
}

/// See the module documentation.
pub(super) struct RowScan<'a> {
    pub(super) pages: &'a Pages,
    pub(super) table: &'a StoredTable,
    pub(super) old: Option<RowReader<'a>>,
    pub(super) new: RowReader<'a>,
    pub(super) details: &'a DetailScan<'a>,
    pub(super) rule: RenameRule,
}

/// The result of some scans of one actor.
#[derive(Default)]
pub(super) struct RowFindings {
    /// The first example of each finding.
    pub(super) found: BTreeMap<(Severity, String, String), String>,
}

impl RowScan<'_> {
    pub(super) async fn run(&self, findings: &mut RowFindings) -> Result<(), Refusal> {
        let mut pending = self.pending();
        let mut layouts = BTreeMap::new();
        let mut walk = TableWalk::new(self.pages, self.table, KeyRange::default());
        while !pending.is_empty() {
            let rows = match walk.next_rows().await {
                Ok(rows) if rows.is_empty() => break,
                Ok(rows) => rows,
                Err(TableError::Damaged(damage)) => {
                    let text = "some rows are lost, so they were not checked. Run `odeon state check`";
                    findings
                        .found
                        .insert((Severity::Note, self.subject(), text.to_owned()), self.pages.owner.to_string());
                    walk.skip(&damage)
                }
                Err(error) => return Err(error.into()),
            };
            for (key, row) in rows {
                let hash = row.shape.hash();
                if layouts.contains_key(&hash) && !pending.contains(&hash) {
                    continue;
                }
                let (written, layout) = layouts.entry(hash).or_insert_with(|| self.analyse(&row.shape, findings));
                for (finding, example) in self.check(written, layout, &key, &row) {
                    findings.found.entry(finding).or_insert(example);
                }
                if self.depends_on_values(layout) {
                    pending.insert(hash)
                } else {
                    pending.remove(&hash)
                };
            }
        }
        Ok(())
    }

    /// Returns the hashes of the schemas of which at least one row has to be read.
    fn pending(&self) -> BTreeSet<u64> {
        let StoredTable { root, row, .. } = self.table;
        let stored = root.tree.iter().flat_map(|tree| tree.shapes.keys().copied());
        let mut pending =
            BTreeSet::from_iter(root.buffer().values().flatten().map(|row| row.shape.hash()).chain(stored));
        // The scan of the state has compared this schema already.
        if !self.depends_on_values(&self.layout(row)) {
            pending.remove(&RowShape::new(&row.to_bytes()).hash());
        }
        pending
    }

    fn layout(&self, written: &Shape) -> Layout {
        let old = self.old.as_ref().map(|old| old.shape);
        Layout::of_row(old, self.new.shape, written).with_renames(self.rule)
    }

    /// Notes what happens to every row with this schema.
    fn analyse(&self, shape: &RowShape, findings: &mut RowFindings) -> (Shape, Layout) {
        let written = Shape::read(shape.bytes()).unwrap_or(Shape::Opaque(0));
        let layout = self.layout(&written);
        if shape.bytes() != self.table.row.to_bytes() {
            for (severity, text) in &layout.findings {
                findings.found.insert((*severity, self.subject(), text.clone()), self.pages.owner.to_string());
            }
        }
        (written, layout)
    }

    fn depends_on_values(&self, layout: &Layout) -> bool {
        let has_new_marks = self.new.detailed.is_some() && self.details.has_changed_state(&self.pages.type_name);
        has_new_marks || layout.new_changes.iter().any(ShapeChange::depends_on_value)
    }

    fn check(&self, written: &Shape, layout: &Layout, key: &Key, row: &Row) -> Vec<Found> {
        let name = || format!("{}, row {key}", self.pages.owner);
        let misfit = layout.check(&[row.value.to_vec()]);
        let misfit = misfit
            .map(|(severity, text, why)| ((severity, self.subject(), text.to_owned()), format!("{} ({why})", name())));
        let check_marks = |worker: &WorkerSchema| {
            let reader = if ptr::eq(worker, self.new.worker) { &self.new } else { self.old.as_ref()? };
            let mut findings = Findings::default();
            findings.check("", written, reader.detailed.as_ref()?, &row.value);
            Some(findings)
        };
        let marked = self.new.detailed.as_ref().and_then(|_| self.details.judge(&name(), self.subject(), check_marks));
        misfit.into_iter().chain(marked).collect()
    }

    fn subject(&self) -> String {
        format!("the table `{}` of {}", self.table.current_name, self.pages.type_name)
    }
}
