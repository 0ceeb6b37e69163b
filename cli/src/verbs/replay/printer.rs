//! Prints log lines as text, JSON or CSV.

use std::io::{self, BufWriter, Stdout, Write};
use std::sync::Arc;

use cli_client::plain;
use replay::{Fact, Facts, Line};

#[derive(Clone, Copy, Debug)]
pub(super) enum Form {
    Text,
    Json,
    Csv,
}

pub(super) struct Printer {
    out: Out,
    is_unused: bool,
}

enum Out {
    Text(BufWriter<Stdout>),
    Json(BufWriter<Stdout>),
    Csv(Box<csv::Writer<Stdout>>),
}

/// The columns that every event has.
const COMMON_COLUMNS: [&str; 8] =
    ["index", "term", "committed", "time", "cause", "principal", "origin", "event"];
/// The columns for common ids, with the facts that fill them.
const ID_COLUMNS: [(&str, [&str; 2]); 5] = [
    ("framework", ["framework_id", "framework_ids"]),
    ("task", ["task_id", "task_ids"]),
    ("agent", ["agent_id", "agent_ids"]),
    ("offer", ["offer_ids", "inverse_offer_ids"]),
    ("role", ["role", "roles"]),
];

impl Printer {
    pub(super) fn new(form: Form) -> io::Result<Self> {
        let out = match form {
            Form::Text => Out::Text(BufWriter::new(io::stdout())),
            Form::Json => Out::Json(BufWriter::new(io::stdout())),
            Form::Csv => {
                let mut out = csv::Writer::from_writer(io::stdout());
                let names = COMMON_COLUMNS
                    .into_iter()
                    .chain(ID_COLUMNS.map(|(name, _)| name))
                    .chain(["facts"]);
                out.write_record(names).map_err(into_io)?;
                Out::Csv(Box::new(out))
            }
        };
        Ok(Self { out, is_unused: true })
    }

    pub(super) fn print(&mut self, line: &Line) -> io::Result<()> {
        self.is_unused = false;
        match &mut self.out {
            Out::Text(out) => writeln!(out, "{line}"),
            Out::Json(out) => writeln!(out, "{}", plain::json(line)?),
            Out::Csv(out) => out.write_record(cells(line)?).map_err(into_io),
        }
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        match &mut self.out {
            Out::Text(out) | Out::Json(out) => out.flush(),
            Out::Csv(out) => out.flush(),
        }
    }

    /// Returns whether nothing has been printed.
    pub(super) fn is_unused(&self) -> bool {
        self.is_unused
    }
}

/// Unwraps an I/O error, so that a closed pipe can be recognized.
fn into_io(error: csv::Error) -> io::Error {
    match error.into_kind() {
        csv::ErrorKind::Io(error) => error,
        kind => io::Error::other(format!("{kind:?}")),
    }
}

/// Returns one cell per column. Facts without a column go into the last one as JSON.
fn cells(line: &Line) -> io::Result<Vec<String>> {
    let or_empty = |text: &Option<Arc<str>>| text.as_deref().unwrap_or_default().to_owned();
    let mut cells = vec![
        line.index.to_string(),
        line.term.to_string(),
        line.committed.to_string(),
        or_empty(&line.time),
        or_empty(&line.cause),
        or_empty(&line.principal),
        or_empty(&line.origin),
        line.event.to_string(),
    ];
    let fact = |names: [&str; 2]| names.into_iter().find_map(|name| line.facts.get(name));
    cells.extend(ID_COLUMNS.map(|(_, names)| fact(names).map_or_default(Fact::to_string)));
    let has_column = |name: &str| ID_COLUMNS.iter().any(|(_, names)| names.contains(&name));
    let rest = line.facts.0.iter().filter(|(name, _)| !has_column(name)).cloned().collect();
    let mut cells: Vec<_> = cells.iter().map(|cell| plain::csv_cell(cell)).collect();
    cells.push(plain::json(&Facts(rest))?);
    Ok(cells)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_event_fills_the_same_columns() {
        let facts = vec![
            ("task_id".into(), Fact::Text("t".into())),
            ("offer_ids".into(), Fact::List(vec!["a".into(), "b".into()])),
            ("state".into(), Fact::Text("TASK_LOST".into())),
        ];
        let line = Line {
            index: 7,
            term: 2,
            committed: true,
            time: Some("T".into()),
            cause: None,
            principal: None,
            origin: None,
            event: "E".into(),
            facts: Facts(facts),
        };
        let expected = [
            "7",
            "2",
            "true",
            "T",
            "",
            "",
            "",
            "E",
            "",
            "t",
            "",
            "a,b",
            "",
            r#"{"state":"TASK_LOST"}"#,
        ];
        assert_eq!(cells(&line).expect("plain data"), expected);
    }
}
