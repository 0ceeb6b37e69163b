//! The `--service` and `--job` filters, and the services and jobs in `mesolith replay state`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use clap::Args;
use history::workloads::{DEFINITION, SchedulerKind, Selection};
use replay::{Fact, Facts, Field, Filter, Unknown, escape};
use serde_json::{Map, Value};

#[derive(Debug, Args)]
pub(super) struct WorkloadFilters {
    /// Only this service, or the services of this group, with their definitions, deployments and tasks (repeatable)
    #[arg(long, value_name = "ID")]
    service: Vec<String>,

    /// Only this job, with its definitions, runs and tasks (repeatable)
    #[arg(long, value_name = "NAME")]
    job: Vec<String>,
}

impl WorkloadFilters {
    pub(super) fn selection(&self) -> Selection {
        Selection::new(self.service.iter().map(String::as_str), self.job.iter().map(String::as_str))
    }
}

/// The items of the built-in scheduler's state, by kind.
#[derive(Debug, Default)]
pub(super) struct Workloads(pub(super) BTreeMap<SchedulerKind, Vec<Facts>>);

impl Workloads {
    fn of(&self, kind: SchedulerKind) -> &[Facts] {
        self.0.get(&kind).map_or(&[], Vec::as_slice)
    }

    /// Reports a selected service or job that does not exist.
    pub(super) fn unknown(&self, selection: &Selection, place: &str) -> Option<Unknown> {
        let names = |kind| self.of(kind).iter().map(name).collect::<Vec<_>>();
        selection.unknown(&names(SchedulerKind::Service), &names(SchedulerKind::Job), place)
    }

    /// Keeps the items that match both conditions.
    pub(super) fn retain(&mut self, selection: &Selection, filter: &Filter) {
        for rows in self.0.values_mut() {
            rows.retain(|row| selection.takes(row) && filter.takes_facts(row));
        }
    }

    /// Returns the ids of their tasks.
    pub(super) fn tasks(&self) -> BTreeSet<&str> {
        self.0.values().flatten().flat_map(|row| Field::Task.named(row)).collect()
    }

    /// Returns the services and jobs as JSON, under those keys if there are any.
    pub(super) fn to_json(&self) -> Map<String, Value> {
        let item = |row: &Facts| {
            let field = |(name, fact): &(std::borrow::Cow<'_, str>, Fact)| {
                let value = if name == DEFINITION {
                    serde_json::from_str(&fact.to_string())
                } else {
                    serde_json::to_value(fact)
                };
                (name.to_string(), value.unwrap_or_default())
            };
            Value::Object(row.0.iter().map(field).collect())
        };
        let kinds = [SchedulerKind::Service, SchedulerKind::Job].into_iter();
        let kinds = kinds.filter(|kind| !self.of(*kind).is_empty());
        kinds
            .map(|kind| (kind.plural().to_owned(), self.of(kind).iter().map(item).collect()))
            .collect()
    }

    /// Writes one table per kind with `table`, and then one line per definition.
    pub(super) fn write(
        self,
        out: &mut impl Write,
        table: impl Fn(Vec<Facts>) -> String,
    ) -> io::Result<()> {
        let mut definitions = Vec::new();
        for (kind, mut rows) in self.0.into_iter().filter(|(_, rows)| !rows.is_empty()) {
            for row in &mut rows {
                let definition =
                    row.get(DEFINITION).map(|it| format!("{} {}: {it}", row.0[0].0, name(row)));
                definitions.extend(definition);
                row.0.retain(|(name, _)| name != DEFINITION && name != "task_ids");
            }
            write!(out, "\n{}\n{}", kind.plural(), table(rows))?;
        }
        if !definitions.is_empty() {
            writeln!(out, "\ndefinitions")?;
        }
        definitions.iter().try_for_each(|it| writeln!(out, "{}", escape(it)))
    }
}

/// Returns the id of a service or the name of a job, which is its first fact.
fn name(row: &Facts) -> String {
    row.0.first().map_or_default(|(_, fact)| fact.to_string())
}
