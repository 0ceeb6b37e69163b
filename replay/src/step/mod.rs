//! A debugger that steps forward and backward through a journal. It takes actions and returns
//! views; the CLI owns the terminal.

mod action;
mod goal;
mod pages;
mod view;
mod watch;

use history::filter::Field;
use history::item::{Kind, rows};
use history::journal::Journal;
use history::line::Line;
use history::moment::Moment;
use history::past::PastError;
use statemachine::State;

use self::goal::Goal;
use self::pages::{Pages, Stop};
use self::watch::Watch;

pub use action::{Action, Question, Stride, Way};
pub use view::{Listed, View, Watched};

/// Lines per scroll step of the list.
const SCROLL: usize = 5;

/// The debugger's position in the journal and its display state.
#[derive(Debug)]
pub struct Debugger {
    pages: Pages,
    stop: Stop,
    /// The states before and after the current event.
    around: (State, State),
    watches: Vec<Watch>,
    goal: Option<Goal>,
    search: Option<Search>,
    /// The open prompt and its input.
    question: Option<(Question, String)>,
    /// The kind of item listed, or `None` to list the event's changes.
    listed: Option<Kind>,
    scrolled: usize,
    note: String,
    shows_help: bool,
    /// The number of visible events.
    height: usize,
    is_over: bool,
}

/// A search in progress.
#[derive(Clone, Copy, Debug)]
struct Search {
    way: Way,
    /// A position on the next page to search.
    stop: Stop,
    /// Whether to search only past `stop` instead of its whole page.
    is_beyond: bool,
}

impl Debugger {
    /// Creates a debugger positioned at a moment, or returns `None` if the journal has no events.
    ///
    /// # Errors
    /// Fails if the moment is outside the history or the journal cannot be read.
    pub fn new(journal: Journal, at: Moment) -> Result<Option<Self>, PastError> {
        let mut pages = Pages::new(journal)?;
        let Some(stop) = find(&mut pages, at)? else { return Ok(None) };
        Ok(Some(Self {
            around: pages.around(stop)?,
            pages,
            stop,
            watches: Vec::new(),
            goal: None,
            search: None,
            question: None,
            listed: None,
            scrolled: 0,
            note: String::new(),
            shows_help: false,
            height: 1,
            is_over: false,
        }))
    }

    /// Returns whether the user has quit.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Returns whether a search is in progress, which [`search_on`](Self::search_on) continues.
    pub fn is_searching(&self) -> bool {
        self.search.is_some()
    }

    /// Returns whether a prompt is waiting for input.
    pub fn is_asking(&self) -> bool {
        self.question.is_some()
    }

    /// Returns the index of the current entry.
    ///
    /// # Errors
    /// Fails if the journal cannot be read.
    pub fn index(&mut self) -> Result<u64, PastError> {
        Ok(self.line()?.index)
    }

    /// Returns the current event.
    fn line(&mut self) -> Result<Line, PastError> {
        self.pages.line(self.stop)
    }

    /// Performs an action.
    ///
    /// # Errors
    /// Fails if the journal cannot be read.
    pub fn act(&mut self, action: Action) -> Result<(), PastError> {
        self.note.clear();
        self.search = None;
        match action {
            Action::Go(way, stride) => self.go(way, stride)?,
            Action::Ask(question) => self.question = Some((question, String::new())),
            Action::Type(letter) => self.typed(|text| text.push(letter)),
            Action::Erase => self.typed(|text| {
                text.pop();
            }),
            Action::Answer => self.answer()?,
            Action::Violation => self.run(Goal::Violation),
            Action::Change if self.watches.is_empty() => self.note("no watches are set"),
            Action::Change => self.run(Goal::Change(self.watches.clone())),
            Action::Again(way) => self.start_search(way),
            Action::Unwatch => drop(self.watches.pop()),
            Action::Look(way) => self.switch_list(way),
            Action::Scroll(Way::On) => self.scrolled += SCROLL,
            Action::Scroll(Way::Back) => self.scrolled = self.scrolled.saturating_sub(SCROLL),
            Action::Help => self.shows_help = !self.shows_help,
            Action::Stop => (self.question, self.shows_help) = (None, false),
            Action::Quit => self.is_over = true,
        }
        Ok(())
    }

    fn note(&mut self, text: impl Into<String>) {
        self.note = text.into();
    }

    fn typed(&mut self, edit: impl FnOnce(&mut String)) {
        if let Some((_, text)) = &mut self.question {
            edit(text);
        }
    }

    /// Returns the default for an empty input, taken from the current event.
    fn suggestion(&mut self, question: Question) -> Result<String, PastError> {
        let line = self.line()?;
        let named = |field: Field| field.named(&line.facts).next().map(str::to_owned);
        let mut watched = [Field::Task, Field::Agent, Field::Framework, Field::Role].into_iter();
        let suggestion = match question {
            Question::Moment | Question::Text => None,
            Question::Task => named(Field::Task),
            Question::Event => Some(line.event.to_string()),
            Question::Watch => {
                watched.find_map(|field| Some(format!("{} {}", field.name(), named(field)?)))
            }
        };
        Ok(suggestion.unwrap_or_default())
    }

    fn answer(&mut self) -> Result<(), PastError> {
        let Some((question, text)) = self.question.take() else { return Ok(()) };
        let text = if text.is_empty() { self.suggestion(question)? } else { text };
        match question {
            _ if text.is_empty() => {}
            Question::Moment => match Moment::beginning(&text) {
                Ok(moment) => match find(&mut self.pages, moment) {
                    Ok(stop) => self.move_to(stop.unwrap_or(self.stop))?,
                    Err(error @ PastError::Outside { .. }) => self.note(error.to_string()),
                    Err(error) => return Err(error),
                },
                Err(error) => self.note(error.to_string()),
            },
            Question::Task => self.run(Goal::task(self.pages.journal(), &text)?),
            Question::Event => self.run(Goal::event(&text)),
            Question::Text => self.run(Goal::Text(text.to_lowercase())),
            Question::Watch => match Watch::parse(&text, &self.around.1) {
                Ok(watch) => self.watches.push(watch),
                Err(error) => self.note(error.to_string()),
            },
        }
        Ok(())
    }

    fn move_to(&mut self, stop: Stop) -> Result<(), PastError> {
        if stop != self.stop {
            self.around = self.pages.around(stop)?;
            (self.stop, self.scrolled) = (stop, 0);
        }
        Ok(())
    }

    fn go(&mut self, way: Way, stride: Stride) -> Result<(), PastError> {
        let index = self.line()?.index;
        let mut stop = self.stop;
        if stride == Stride::All {
            let end = if way == Way::On { self.pages.last()? } else { self.pages.after(0)? };
            return self.move_to(end.unwrap_or(stop));
        }
        for steps in 1.. {
            let Some(next) = self.adjacent(stop, way)? else { break };
            stop = next;
            let has_arrived = match stride {
                Stride::Event | Stride::All => true,
                Stride::Entry => self.pages.line(stop)?.index != index,
                Stride::Screen => steps >= self.height,
            };
            if has_arrived {
                break;
            }
        }
        self.move_to(stop)
    }

    /// Returns the adjacent event.
    fn adjacent(&mut self, stop: Stop, way: Way) -> Result<Option<Stop>, PastError> {
        match way {
            Way::On => self.pages.next(stop),
            Way::Back => self.pages.previous(stop),
        }
    }

    fn switch_list(&mut self, way: Way) {
        let kinds = rows(&self.around.1).into_keys().map(Some);
        let panes: Vec<Option<Kind>> = std::iter::once(None).chain(kinds).collect();
        let at = panes.iter().position(|pane| *pane == self.listed).unwrap_or(0);
        let step = if way == Way::On { 1 } else { panes.len() - 1 };
        self.listed = panes[(at + step) % panes.len()];
        self.scrolled = 0;
    }

    fn run(&mut self, goal: Goal) {
        self.goal = Some(goal);
        self.start_search(Way::On);
    }

    fn start_search(&mut self, way: Way) {
        if self.goal.is_none() {
            return self.note("no previous search");
        }
        self.search = Some(Search { way, stop: self.stop, is_beyond: true });
    }

    /// Searches the next page.
    ///
    /// # Errors
    /// Fails if the journal cannot be read.
    pub fn search_on(&mut self) -> Result<(), PastError> {
        let (Some(search), Some(goal)) = (self.search, &self.goal) else { return Ok(()) };
        let Search { way, stop, is_beyond } = search;
        let page = self.pages.page(stop)?;
        let hits = goal.hits(&page);
        let mut hits = hits.into_iter().map(|(at, why)| (stop.with(at), why));
        let found = match way {
            Way::On => hits.find(|(hit, _)| !is_beyond || *hit > stop),
            Way::Back => hits.rfind(|(hit, _)| !is_beyond || *hit < stop),
        };
        if let Some((hit, why)) = found {
            (self.search, self.note) = (None, why);
            return self.move_to(hit);
        }
        let next = match (goal.entries(), way) {
            (Some(entries), _) => self.pages.nearest(entries, stop, way),
            (None, Way::On) => self.pages.next_page(stop)?,
            (None, Way::Back) => self.pages.previous_page(stop)?,
        };
        if next.is_none() {
            let direction = if way == Way::On { "after" } else { "before" };
            self.note = format!("no match {direction} this event: {goal}");
        }
        self.search = next.map(|stop| Search { way, stop, is_beyond: false });
        Ok(())
    }

    /// Describes the search in progress.
    fn progress(&self) -> Option<String> {
        let (Some(search), Some(goal)) = (self.search, &self.goal) else { return None };
        let index = self.pages.first_entry(search.stop);
        Some(format!("searching for {goal}: entry {index} (Esc cancels)"))
    }
}

/// Finds the first event at or after a moment, or the last event for `now`.
fn find(pages: &mut Pages, moment: Moment) -> Result<Option<Stop>, PastError> {
    if moment == Moment::Now {
        return pages.last();
    }
    let range = pages.journal().range(moment, Moment::Now)?;
    pages.after(range.start().saturating_sub(1))
}

#[cfg(test)]
mod tests;
