//! Prints rows as an aligned table or a JSON array.

use std::fmt::Display;
use std::io::{self, Write};

use serde::Serialize;

use crate::plain::{self, plain};

/// Spaces between columns.
const GAP: usize = 2;
/// Maximum length of a cell, except in the last column. Role names are unbounded, and one long name would push the
/// other columns off screen. `--json` is not truncated.
const CELL_MAX: usize = 255;

/// The flag `--json`. A command declares its own only to describe another content, or to share it with subcommands.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct JsonFlag {
    /// Print JSON instead of text
    #[arg(long = "json", id = "json")]
    pub is_set: bool,
}

/// One row of a listing.
pub trait Row: Serialize {
    const HEADINGS: &'static [&'static str];
    /// Returns one cell per heading.
    fn cells(&self) -> Vec<String>;
}

/// Prints rows on stdout: a table, or one line with a JSON array.
pub fn print<R: Row>(rows: &[R], json: bool) -> io::Result<()> {
    if json { print_object(&rows) } else { io::stdout().write_all(render(rows).as_bytes()) }
}

/// Prints one JSON object on stdout.
pub fn print_object(object: &impl Serialize) -> io::Result<()> {
    writeln!(io::stdout(), "{}", plain::json(object)?)
}

/// Prints a report on stdout, as text or as one JSON object.
pub fn print_report(report: &(impl Serialize + Display), json: bool) -> io::Result<()> {
    if json { print_object(report) } else { writeln!(io::stdout(), "{}", plain::lines(report)) }
}

/// Formats rows as a table with headings.
pub fn render<R: Row>(rows: &[R]) -> String {
    let mut lines = vec![R::HEADINGS.iter().map(ToString::to_string).collect::<Vec<_>>()];
    lines.extend(rows.iter().map(|row| {
        let mut cells = row.cells();
        let last = cells.len().saturating_sub(1);
        cells.iter_mut().take(last).for_each(shorten);
        cells
    }));
    align(&lines)
}

fn shorten(cell: &mut String) {
    if let Some((end, _)) = cell.char_indices().nth(CELL_MAX) {
        cell.truncate(end);
        cell.push('…');
    }
}

/// Aligns cells in columns. Every line must have as many cells as the first.
pub fn align(lines: &[Vec<String>]) -> String {
    let lines = lines.iter().map(|line| line.iter().map(|cell| plain(cell)).collect());
    let lines: Vec<Vec<_>> = lines.collect();
    let width = |column: usize| {
        let widths = lines.iter().filter_map(|line| line.get(column));
        widths.map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..lines.first().map_or(0, Vec::len)).map(width).collect();
    let rendered = lines.iter().map(|line| {
        let cells = line.iter().zip(&widths);
        let padded = cells.map(|(cell, width)| {
            cell.to_string() + &" ".repeat(width + GAP - cell.chars().count())
        });
        format!("{}\n", padded.collect::<String>().trim_end())
    });
    rendered.collect()
}

/// Replaces an empty cell with a dash, so that splitting at whitespace keeps the columns.
pub fn or_dash(text: &str) -> String {
    if text.is_empty() { "-".into() } else { text.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize)]
    struct Pair(&'static str, &'static str);

    impl Row for Pair {
        const HEADINGS: &'static [&'static str] = &["ID", "STATE"];
        fn cells(&self) -> Vec<String> {
            vec![self.0.into(), or_dash(self.1)]
        }
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = [Pair("täsk-1", "RUNNING"), Pair("t", "")];
        assert_eq!(render(&rows), "ID      STATE\ntäsk-1  RUNNING\nt       -\n");
    }

    #[test]
    fn long_cells_are_truncated() {
        let long: &'static str = "ä".repeat(70_000).leak();
        let rendered = render(&[Pair(long, long)]);
        let cells: Vec<_> = rendered.lines().nth(1).expect("a row").split_whitespace().collect();
        assert_eq!(cells, [format!("{}…", "ä".repeat(CELL_MAX)).as_str(), long]);
    }

    #[test]
    fn a_name_cannot_break_its_row() {
        assert_eq!(render(&[Pair("a\nb", "\u{1b}[2J")]), "ID    STATE\na\\nb  \\u{1b}[2J\n");
    }

    #[test]
    fn a_listing_without_rows_still_has_its_headings() {
        assert_eq!(render::<Pair>(&[]), "ID  STATE\n");
    }
}
