//! The debugger's screen content as text.

use history::facts::Facts;
use history::item::{Kind, changes, rows};
use history::line::{Caller, Line};
use history::moment;
use history::past::PastError;

use super::Debugger;
use super::action::Way;
use super::pages::Stop;

/// The content of the screen.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct View {
    /// The current entry, its time and its command.
    pub title: String,
    /// The events around the current one, one line each.
    pub events: Vec<String>,
    /// The position of the current event in `events`.
    pub current: usize,
    /// The list below the events.
    pub listed: Listed,
    /// The list's scroll offset, in lines.
    pub scrolled: usize,
    /// The watched values.
    pub watches: Vec<Watched>,
    /// A prompt, or a search's progress or result. Usually empty.
    pub note: String,
    /// Whether the help is shown instead.
    pub shows_help: bool,
}

/// The content of the list pane.
#[derive(Clone, Debug, PartialEq)]
pub enum Listed {
    /// The event's changes, one line each.
    Changes(Vec<String>),
    /// All items of one kind after the event, and the cluster id.
    Things(Kind, Vec<Facts>, String),
}

impl Default for Listed {
    fn default() -> Self {
        Self::Changes(Vec::new())
    }
}

/// A watched value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    /// The watch's label.
    pub name: String,
    /// The value after the event.
    pub value: String,
    /// The value before the event, if it differs.
    pub before: Option<String>,
}

impl Debugger {
    /// Renders a screen with space for `height` events.
    ///
    /// # Errors
    /// Fails if the journal cannot be read.
    pub fn view(&mut self, height: usize) -> Result<View, PastError> {
        self.height = height.max(1);
        let (events, current) = self.events()?;
        Ok(View {
            title: self.title()?,
            events,
            current,
            listed: self.listed(),
            watches: self.watched(),
            scrolled: self.scrolled,
            note: self.status_line()?,
            shows_help: self.shows_help,
        })
    }

    fn title(&mut self) -> Result<String, PastError> {
        let line = self.line()?;
        let last = self.pages.journal().last().unwrap_or(line.index);
        let time = moment::text(self.around.1.cluster.now);
        let (cause, caller) = (line.cause.as_deref().unwrap_or_default(), Caller(&line));
        let leader = self.around.1.cluster.leader;
        let term = line.term;
        Ok(format!(
            "entry {} of {last}  {time}  {cause}{caller}  leader {leader}, term {term}",
            line.index
        ))
    }

    /// Returns the visible events, centred on the current one unless an end of the journal is near.
    fn events(&mut self) -> Result<(Vec<String>, usize), PastError> {
        let after = self.adjacent_events(Way::On, self.height / 2)?.len();
        let mut stops = self.adjacent_events(Way::Back, self.height - 1 - after)?;
        let current = stops.len();
        stops.reverse();
        stops.push(self.stop);
        stops.extend(self.adjacent_events(Way::On, self.height - 1 - current)?);
        let events = stops.into_iter().map(|stop| self.event(stop)).collect::<Result<_, _>>()?;
        Ok((events, current))
    }

    /// Returns at most `max` adjacent events in one direction.
    fn adjacent_events(&mut self, way: Way, max: usize) -> Result<Vec<Stop>, PastError> {
        let mut stops = Vec::new();
        let mut last = self.stop;
        while stops.len() < max
            && let Some(next) = self.adjacent(last, way)?
        {
            last = next;
            stops.push(last);
        }
        Ok(stops)
    }

    /// Formats an event without the fields that the title shows.
    fn event(&mut self, stop: Stop) -> Result<String, PastError> {
        let line = self.pages.line(stop)?;
        let facts = line.facts.shortened(&self.around.1.cluster.id);
        Ok(Line { time: None, cause: None, principal: None, origin: None, facts, ..line }
            .to_string())
    }

    fn listed(&self) -> Listed {
        let (before, after) = &self.around;
        let cluster = &after.cluster.id;
        match self.listed {
            None => {
                let changes = changes(before, after).into_iter();
                Listed::Changes(changes.map(|it| it.shortened(cluster).to_string()).collect())
            }
            Some(kind) => {
                let items = rows(after).remove(&kind).unwrap_or_default();
                Listed::Things(kind, items, cluster.to_string())
            }
        }
    }

    fn watched(&self) -> Vec<Watched> {
        let (before, after) = &self.around;
        let watched = self.watches.iter().map(|watch| {
            let (before, value) = (watch.value(before), watch.value(after));
            let before = Some(before).filter(|before| *before != value);
            Watched { name: watch.name(), value, before }
        });
        watched.collect()
    }

    fn status_line(&mut self) -> Result<String, PastError> {
        if let Some((question, text)) = self.question.clone() {
            let suggestion = match self.suggestion(question)? {
                none if none.is_empty() => none,
                some => format!(" [{some}]"),
            };
            return Ok(format!("{}{suggestion}: {text}█", question.text()));
        }
        Ok(self.progress().unwrap_or_else(|| self.note.clone()))
    }
}
