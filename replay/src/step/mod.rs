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

/// Lines that what is below moves at once.
const SCROLL: usize = 5;

/// A place in the journal, and what is looked at from there.
#[derive(Debug)]
pub struct Debugger {
    pages: Pages,
    stop: Stop,
    /// The states before and after the event.
    around: (State, State),
    watches: Vec<Watch>,
    goal: Option<Goal>,
    search: Option<Search>,
    /// What is asked, and what is typed so far.
    question: Option<(Question, String)>,
    /// What is listed below; none for what the event changed.
    listed: Option<Kind>,
    scrolled: usize,
    note: String,
    shows_help: bool,
    /// How many events are seen at a time.
    height: usize,
    is_over: bool,
}

/// A search that is under way.
#[derive(Clone, Copy, Debug)]
struct Search {
    way: Way,
    /// On the page that is next to be looked at.
    stop: Stop,
    /// Whether only what lies beyond the stop is meant, rather than all of its page.
    is_beyond: bool,
}

impl Debugger {
    /// Stands at a moment; none if nothing was ever decided.
    ///
    /// # Errors
    /// When the moment is outside of the history, or something cannot be read.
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

    /// Whether it was told to end.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Whether a search is under way, which [`search_on`](Self::search_on) is for.
    pub fn is_searching(&self) -> bool {
        self.search.is_some()
    }

    /// Whether it has asked something, and waits for letters.
    pub fn is_asking(&self) -> bool {
        self.question.is_some()
    }

    /// The entry that it stands at.
    ///
    /// # Errors
    /// When something cannot be read.
    pub fn index(&mut self) -> Result<u64, PastError> {
        Ok(self.line()?.index)
    }

    /// The event that it stands at.
    fn line(&mut self) -> Result<Line, PastError> {
        self.pages.line(self.stop)
    }

    /// Does as it is told.
    ///
    /// # Errors
    /// When something cannot be read.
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
            Action::Again(way) => self.begin(way),
            Action::Unwatch => drop(self.watches.pop()),
            Action::Look(way) => self.look(way),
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

    /// What is meant by an empty answer: something of the event that it stands at.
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
                    Ok(stop) => self.stand(stop.unwrap_or(self.stop))?,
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

    fn stand(&mut self, stop: Stop) -> Result<(), PastError> {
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
            return self.stand(end.unwrap_or(stop));
        }
        for steps in 1.. {
            let Some(next) = self.beside(stop, way)? else { break };
            stop = next;
            let is_there = match stride {
                Stride::Event | Stride::All => true,
                Stride::Entry => self.pages.line(stop)?.index != index,
                Stride::Screen => steps >= self.height,
            };
            if is_there {
                break;
            }
        }
        self.stand(stop)
    }

    /// The event next to another.
    fn beside(&mut self, stop: Stop, way: Way) -> Result<Option<Stop>, PastError> {
        match way {
            Way::On => self.pages.next(stop),
            Way::Back => self.pages.previous(stop),
        }
    }

    fn look(&mut self, way: Way) {
        let kinds = rows(&self.around.1).into_keys().map(Some);
        let panes: Vec<Option<Kind>> = std::iter::once(None).chain(kinds).collect();
        let at = panes.iter().position(|pane| *pane == self.listed).unwrap_or(0);
        let step = if way == Way::On { 1 } else { panes.len() - 1 };
        self.listed = panes[(at + step) % panes.len()];
        self.scrolled = 0;
    }

    fn run(&mut self, goal: Goal) {
        self.goal = Some(goal);
        self.begin(Way::On);
    }

    fn begin(&mut self, way: Way) {
        if self.goal.is_none() {
            return self.note("no previous search");
        }
        self.search = Some(Search { way, stop: self.stop, is_beyond: true });
    }

    /// Looks through some entries more.
    ///
    /// # Errors
    /// When something cannot be read.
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
            return self.stand(hit);
        }
        let next = match (goal.entries(), way) {
            (Some(entries), _) => self.pages.nearest(entries, stop, way),
            (None, Way::On) => self.pages.next_page(stop)?,
            (None, Way::Back) => self.pages.previous_page(stop)?,
        };
        if next.is_none() {
            let where_to = if way == Way::On { "after" } else { "before" };
            self.note = format!("no match {where_to} this event: {goal}");
        }
        self.search = next.map(|stop| Search { way, stop, is_beyond: false });
        Ok(())
    }

    /// What is searched for, and how far that is.
    fn progress(&self) -> Option<String> {
        let (Some(search), Some(goal)) = (self.search, &self.goal) else { return None };
        let index = self.pages.first_entry(search.stop);
        Some(format!("searching for {goal}: entry {index} (Esc cancels)"))
    }
}

/// The first event since a moment; the last one for now.
fn find(pages: &mut Pages, moment: Moment) -> Result<Option<Stop>, PastError> {
    if moment == Moment::Now {
        return pages.last();
    }
    let range = pages.journal().range(moment, Moment::Now)?;
    pages.after(range.start().saturating_sub(1))
}

#[cfg(test)]
mod tests;
