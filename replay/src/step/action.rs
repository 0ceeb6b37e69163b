//! Commands of the debugger.

/// Forward or back in time, or in a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// Forward.
    On,
    /// Back.
    Back,
}

/// How far to go at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stride {
    /// To the event beside this one.
    Event,
    /// To the entry beside this one.
    Entry,
    /// As many events as are seen at a time.
    Screen,
    /// To the end.
    All,
}

/// Something that has to be said first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Which moment to go to.
    Moment,
    /// Which task's next event to run to.
    Task,
    /// Which kind of event to run to.
    Event,
    /// What text to search for.
    Text,
    /// What to watch.
    Watch,
}

/// What a debugger can be told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Go to another event.
    Go(Way, Stride),
    /// Ask, and then do as is said.
    Ask(Question),
    /// Run to the next violation of an invariant.
    Violation,
    /// Run to the next change of a watched value.
    Change,
    /// Run to the next of what was searched for last.
    Again(Way),
    /// Watch the newest of the watched values no more.
    Unwatch,
    /// List another kind of thing.
    Look(Way),
    /// Move what is listed.
    Scroll(Way),
    /// Show the help, or show it no more.
    Help,
    /// End a question, a search or the help.
    Stop,
    /// End all.
    Quit,
    /// Add a letter to the answer of a question.
    Type(char),
    /// Take the last letter away.
    Erase,
    /// The answer is complete.
    Answer,
}

impl Question {
    /// How it is asked.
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
