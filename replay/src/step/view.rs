//! The debugger's screen content as text.

use history::facts::Facts;
use history::item::{Kind, changes, rows};
use history::line::{Caller, Line};
use history::moment;
use history::past::PastError;

use super::Debugger;
use super::action::Way;
use super::pages::Stop;

/// Everything on the screen.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct View {
    /// Where it stands, when that was, and what it came from.
    pub title: String,
    /// Events around the one that it stands at, a line each.
    pub events: Vec<String>,
    /// Which of them it stands at.
    pub current: usize,
    /// What is listed below them.
    pub listed: Listed,
    /// So many lines of the list are passed over.
    pub scrolled: usize,
    /// Values that are watched.
    pub watches: Vec<Watched>,
    /// A question, how far a search is, or what came of it; mostly empty.
    pub note: String,
    /// Whether the help is shown instead.
    pub shows_help: bool,
}

/// What there is to see besides events.
#[derive(Clone, Debug, PartialEq)]
pub enum Listed {
    /// What the event changed, a line each.
    Changes(Vec<String>),
    /// All things of a kind after the event, with the cluster's id.
    Things(Kind, Vec<Facts>, String),
}

impl Default for Listed {
    fn default() -> Self {
        Self::Changes(Vec::new())
    }
}

/// A value that is watched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    /// What it is.
    pub name: String,
    /// What it is after the event.
    pub value: String,
    /// What it was before, if that was something else.
    pub before: Option<String>,
}

impl Debugger {
    /// All there is to see when so many events fit on the screen.
    ///
    /// # Errors
    /// When something cannot be read.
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
            note: self.said()?,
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

    /// As many events as fit, with the current one in the middle unless an end is near.
    fn events(&mut self) -> Result<(Vec<String>, usize), PastError> {
        let after = self.events_beside(Way::On, self.height / 2)?.len();
        let mut stops = self.events_beside(Way::Back, self.height - 1 - after)?;
        let current = stops.len();
        stops.reverse();
        stops.push(self.stop);
        stops.extend(self.events_beside(Way::On, self.height - 1 - current)?);
        let events = stops.into_iter().map(|stop| self.event(stop)).collect::<Result<_, _>>()?;
        Ok((events, current))
    }

    /// The nearest events on one side, at most `max`.
    fn events_beside(&mut self, way: Way, max: usize) -> Result<Vec<Stop>, PastError> {
        let mut stops = Vec::new();
        let mut last = self.stop;
        while stops.len() < max
            && let Some(next) = self.beside(last, way)?
        {
            last = next;
            stops.push(last);
        }
        Ok(stops)
    }

    /// An event in one line; the title has the rest.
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
                let things = rows(after).remove(&kind).unwrap_or_default();
                Listed::Things(kind, things, cluster.to_string())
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

    fn said(&mut self) -> Result<String, PastError> {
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
