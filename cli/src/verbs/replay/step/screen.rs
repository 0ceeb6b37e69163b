//! Draws the debugger's screen.

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Style, Stylize};
use ratatui::text::{Line, Text};
use ratatui::widgets::{Block, Borders, Paragraph, Wrap};

use replay::{Listed, View, Watched};

use super::keys;
use crate::plain::plain;
use crate::verbs::replay::state::listing;

/// The width of the watch pane.
const WATCHES: u16 = 44;

/// The default status line.
const KEYS: &str =
    "↓↑ event  →← entry  : go to  t task  / search  w watch  Tab next pane  ? all keys  q quit";

/// Splits the screen into title, events, lower pane and status line.
fn parts(area: Rect) -> [Rect; 4] {
    let [one, half] = [Constraint::Length(1), Constraint::Fill(1)];
    Layout::vertical([one, half, half, one]).areas(area)
}

/// Returns the number of events that fit on the screen.
pub(super) fn events_height(area: Rect) -> usize {
    parts(area)[1].height.into()
}

pub(super) fn draw(frame: &mut Frame<'_>, view: &View) {
    let [title, events, below, foot] = parts(frame.area());
    frame.render_widget(Line::from(&*view.title).style(Style::new().reversed()), title);
    let note = if view.note.is_empty() { KEYS } else { &view.note };
    frame.render_widget(Line::from(plain(note)).style(Style::new().bold()), foot);
    if view.shows_help {
        let area = events.union(below);
        return frame.render_widget(framed("keys", lines(&keys::help())), area);
    }
    let event = |(at, text): (usize, &String)| {
        let line = Line::from(text.clone());
        if at == view.current { line.reversed() } else { line }
    };
    let shown: Vec<Line<'_>> = view.events.iter().enumerate().map(event).collect();
    frame.render_widget(Paragraph::new(shown), events);
    draw_below(frame, view, below);
}

/// Draws the list and, if there are watches, the watch pane beside it.
fn draw_below(frame: &mut Frame<'_>, view: &View, area: Rect) {
    let (width, gap) = if view.watches.is_empty() { (0, 0) } else { (WATCHES, 1) };
    let sides = [Constraint::Fill(1), Constraint::Length(width)];
    let [left, right] = Layout::horizontal(sides).spacing(gap).areas(area);
    let (name, mut rows) = listed_lines(&view.listed);
    rows.drain(..view.scrolled.min(rows.len().saturating_sub(1)));
    let listed = framed(&name, lines(&rows));
    let wrap = Wrap { trim: false };
    // Wrapping would break a table's columns.
    let is_table = matches!(view.listed, Listed::Things(..));
    frame.render_widget(if is_table { listed } else { listed.wrap(wrap) }, left);
    let values: Vec<Line<'_>> = view.watches.iter().flat_map(value).collect();
    frame.render_widget(framed("watched", values.into()).wrap(wrap), right);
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

fn lines(texts: &[String]) -> Text<'_> {
    texts.iter().map(|text| Line::from(&**text)).collect()
}

fn framed<'a>(name: &'a str, text: Text<'a>) -> Paragraph<'a> {
    Paragraph::new(text).block(Block::new().borders(Borders::TOP).title(name))
}

/// Formats a watch's name and value. A changed value is bold and includes the previous one.
fn value(watched: &Watched) -> [Line<'_>; 2] {
    let value = match &watched.before {
        Some(before) => {
            Line::from(format!("  {} → {}", plain(before), plain(&watched.value))).bold()
        }
        None => Line::from(format!("  {}", plain(&watched.value))),
    };
    [Line::from(plain(&watched.name)), value]
}

#[cfg(test)]
mod tests {
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    use super::*;

    fn check(view: &View, expected: &[&str]) {
        let size = (60, expected.len() as u16);
        let mut terminal = Terminal::new(TestBackend::new(size.0, size.1)).expect("a terminal");
        terminal.draw(|frame| draw(frame, view)).expect("drawn");
        let buffer = terminal.backend().buffer();
        let row = |y| (0..size.0).map(|x| buffer[(x, y)].symbol()).collect::<String>();
        let shown: Vec<String> = (0..size.1).map(|y| row(y).trim_end().to_owned()).collect();
        assert_eq!(shown, expected);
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
