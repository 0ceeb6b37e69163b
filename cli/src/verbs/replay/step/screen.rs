//! Draws the debugger's screen.

use cli_client::plain::plain;
use crossterm::style::Stylize;
use replay::{Listed, View, Watched};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use super::keys;
use crate::verbs::replay::state::listing;

/// The width of the watch pane.
const WATCHES: usize = 44;

/// The default status line.
const KEYS: &str =
    "↓↑ event  →← entry  : go to  t task  / search  w watch  Tab next pane  ? all keys  q quit";

/// Returns the number of events that fit on the screen: half of the rows between the title and the status line.
pub(super) fn events_height(height: usize) -> usize {
    height.saturating_sub(2).div_ceil(2)
}

/// Returns the rows of the screen, each padded to its width.
pub(super) fn draw(view: &View, width: usize, height: usize) -> Vec<String> {
    let mut rows = vec![fit(&view.title, width).reverse().to_string()];
    if view.shows_help {
        rows.push(heading("keys", width));
        rows.extend(keys::help().iter().map(|line| fit(line, width)));
    } else {
        for at in 0..events_height(height) {
            let row = fit(view.events.get(at).map_or("", String::as_str), width);
            rows.push(if at == view.current { row.reverse().to_string() } else { row });
        }
        rows.extend(draw_below(view, width, height));
    }
    rows.resize(height.saturating_sub(1), fit("", width));
    rows.push(fit(if view.note.is_empty() { KEYS } else { &view.note }, width).bold().to_string());
    rows
}

/// Draws the list and, if there are watches, the watch pane beside it.
fn draw_below(view: &View, width: usize, height: usize) -> Vec<String> {
    let left = if view.watches.is_empty() { width } else { width.saturating_sub(WATCHES + 1) };
    let (name, lines) = listed_lines(&view.listed);
    // Wrapping would break a table's columns.
    let rows_per_line = if matches!(view.listed, Listed::Things(..)) { 1 } else { height };
    let mut rows = vec![heading(&name, left)];
    for line in lines.iter().skip(view.scrolled.min(lines.len().saturating_sub(1))).take(height) {
        rows.extend(wrap(line, left).into_iter().take(rows_per_line));
    }
    if let Some(right) = (width - left).checked_sub(1) {
        let values = view.watches.iter().flat_map(|watched| value(watched, right));
        let mut pane = std::iter::once(heading("watched", right)).chain(values);
        rows.resize(height, fit("", left));
        for row in &mut rows {
            row.extend([" ".to_owned(), pane.next().unwrap_or_else(|| fit("", right))]);
        }
    }
    rows
}

fn listed_lines(listed: &Listed) -> (String, Vec<String>) {
    match listed {
        Listed::Changes(changes) => ("state changes".to_owned(), changes.clone()),
        Listed::Things(kind, items, cluster) => {
            let name = format!("{} after the event: {}", kind.plural(), items.len());
            let table = listing(items.clone(), cluster);
            (name, table.lines().map(str::to_owned).collect())
        }
    }
}

/// Escapes control characters, and splits the text into at least one padded row.
fn wrap(text: &str, width: usize) -> Vec<String> {
    let (mut rows, mut row, mut used) = (Vec::new(), String::new(), 0);
    let padded = |row: &str| format!("{row}{}", " ".repeat(width.saturating_sub(row.width())));
    for letter in plain(text).chars() {
        let columns = letter.width().unwrap_or(0);
        if used + columns > width {
            rows.push(padded(&row));
            (row, used) = (String::new(), 0);
        }
        row.push(letter);
        used += columns;
    }
    rows.push(padded(&row));
    rows
}

fn fit(text: &str, width: usize) -> String {
    wrap(text, width).swap_remove(0)
}

fn heading(name: &str, width: usize) -> String {
    fit(&format!("{name}{}", "─".repeat(width)), width)
}

/// Formats a watch's name and value. A changed value is bold and includes the previous one.
fn value(Watched { name, value, before }: &Watched, width: usize) -> Vec<String> {
    let mut rows = wrap(name, width);
    if let Some(before) = before {
        let changed = wrap(&format!("  {before} → {value}"), width);
        rows.extend(changed.into_iter().map(|row| row.bold().to_string()));
    } else {
        rows.extend(wrap(&format!("  {value}"), width));
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(view: &View, expected: &[&str]) {
        let styles = ["\x1b[0m", "\x1b[1m", "\x1b[7m"];
        let unstyled = |row| styles.iter().fold(row, |row: String, style| row.replace(style, ""));
        let rows: Vec<_> = draw(view, 60, expected.len()).into_iter().map(unstyled).collect();
        assert!(rows.iter().all(|row| row.width() == 60), "{rows:?}");
        assert_eq!(rows.iter().map(|row| row.trim_end()).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn any_text_fits_any_screen() {
        assert_eq!(wrap("a日本", 4), ["a日 ", "本  "]);
        assert!(!fit("a\x1b[2J\r\n", 40).contains(char::is_control));
        let watched = Watched { name: "t".into(), value: "B".into(), before: None };
        let view = View { watches: vec![watched], ..view() };
        for size in 0..50 {
            assert_eq!(draw(&view, size, size).len(), size.max(1));
        }
    }

    fn view() -> View {
        View {
            title: "entry 7 of 9".into(),
            events: vec!["6 OffersMade".into(), "7 TaskLaunched".into()],
            current: 1,
            listed: Listed::Changes(vec!["+ task_id=t1".into()]),
            note: "found".into(),
            ..View::default()
        }
    }

    #[test]
    fn events_are_drawn_above_their_changes() {
        let line = |name: &str, width: usize| format!("{name}{}", "─".repeat(width - name.len()));
        let expected = [
            "entry 7 of 9",
            "6 OffersMade",
            "7 TaskLaunched",
            &line("state changes", 60),
            "+ task_id=t1",
            "found",
        ];
        check(&view(), &expected);
        let watched =
            Watched { name: "task t1".into(), value: "B".into(), before: Some("A".into()) };
        let watched = View { watches: vec![watched], ..view() };
        let title = format!("{} {}", line("state changes", 15), line("watched", 44));
        let expected = [
            "entry 7 of 9",
            "6 OffersMade",
            "7 TaskLaunched",
            "",
            &title,
            "+ task_id=t1    task t1",
            "                  A → B",
            "found",
        ];
        check(&watched, &expected);
    }
}
