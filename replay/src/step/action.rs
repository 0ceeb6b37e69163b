//! Commands of the debugger.

/// A direction in time or in a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// Forward.
    On,
    /// Backward.
    Back,
}

/// The size of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stride {
    /// One event.
    Event,
    /// One entry.
    Entry,
    /// One screen of events.
    Screen,
    /// To the first or last event.
    All,
}

/// A prompt for an action's argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// The moment to go to.
    Moment,
    /// The task whose next event to run to.
    Task,
    /// The event kind to run to.
    Event,
    /// The text to search for.
    Text,
    /// The value to watch.
    Watch,
}

/// A debugger command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Go to another event.
    Go(Way, Stride),
    /// Open a prompt.
    Ask(Question),
    /// Run to the next violation of an invariant.
    Violation,
    /// Run to the next change of a watched value.
    Change,
    /// Repeat the last search.
    Again(Way),
    /// Remove the newest watch.
    Unwatch,
    /// Switch the list to another kind of item.
    Look(Way),
    /// Scroll the list.
    Scroll(Way),
    /// Toggle the help.
    Help,
    /// Cancel a prompt or a search, or close the help.
    Stop,
    /// Exit the debugger.
    Quit,
    /// Append a character to the prompt's input.
    Type(char),
    /// Delete the last character of the input.
    Erase,
    /// Submit the input.
    Answer,
}

impl Question {
    /// Returns the prompt's label.
    pub(super) fn text(self) -> &'static str {
        match self {
            Self::Moment => "go to index or time",
            Self::Task => "next event of task",
            Self::Event => "next event named",
            Self::Text => "search for",
            Self::Watch => "watch agent, framework, task or role",
        }
    }
}
