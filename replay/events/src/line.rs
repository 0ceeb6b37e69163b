//! One line of the event log: an event or an internal Raft entry.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::{Command, Event};

use crate::facts::{Fact, Facts};

/// Event names of internal Raft entries.
pub const BLANK: &str = "JournalBlank";
pub const MEMBERSHIP: &str = "JournalMembership";

/// Returns the names of all state machine events.
pub fn decision_names() -> impl Iterator<Item = &'static str> {
    Event::KINDS
        .iter()
        .map(|(_, name)| *name)
        .chain(scheduler_core::Event::NAMES.iter().copied())
        .chain(platform_state::Event::names())
}

/// Returns the names of all events in the log, including internal Raft entries.
pub fn event_names() -> impl Iterator<Item = &'static str> {
    decision_names().chain([BLANK, MEMBERSHIP])
}

/// Returns the names of all commands.
pub fn cause_names() -> impl Iterator<Item = &'static str> {
    Command::NAMES
        .iter()
        .chain(scheduler_core::services::CAUSES)
        .chain(scheduler_core::jobs::CAUSES)
        .copied()
        .chain([scheduler_core::HEALTH_CAUSE])
        .chain(platform_state::Command::names())
}

/// One line of the event log. Its JSON form is a flat object of these fields and the facts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    /// The entry's index, shared by all events of a batch.
    pub index: u64,
    /// Raft term of the entry.
    pub term: u64,
    /// Whether the entry is known to be committed. The newest entries of a crashed master may not be.
    pub committed: bool,
    /// The time of the batch in UTC, or `None` for internal Raft entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Arc<str>>,
    /// The command that produced the event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Arc<str>>,
    /// The principal of the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub principal: Option<Arc<str>>,
    /// The client's address, for operator calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Arc<str>>,
    /// The event's name; `JournalBlank` or `JournalMembership` for internal Raft entries.
    pub event: Cow<'static, str>,
    /// The event's fields.
    #[serde(flatten)]
    pub facts: Facts,
}

impl fmt::Display for Line {
    /// Writes the index, time, cause, principal, origin, event, and the facts as `name=value`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>8}  ", self.index)?;
        if let (Some(time), Some(cause)) = (&self.time, &self.cause) {
            for part in [&**time, "  ", &**cause] {
                f.write_str(part)?;
            }
            write!(f, "{}  ", Caller(self))?;
        }
        f.write_str(&self.event)?;
        for (name, fact) in &self.facts.0 {
            for part in ["  ", &**name, "="] {
                f.write_str(part)?;
            }
            match fact {
                Fact::Number(number) => write!(f, "{number}")?,
                Fact::Text(text) => value(f, name, text)?,
                Fact::List(list) => words(f, list)?,
            }
        }
        if !self.committed {
            write!(f, "  (not known to be committed)")?;
        }
        Ok(())
    }
}

/// Displays a line's principal and origin, each after a space, where present.
#[derive(Debug)]
pub struct Caller<'a>(pub &'a Line);

impl fmt::Display for Caller<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(principal) = &self.0.principal {
            f.write_str(" by ")?;
            word(f, principal)?;
        }
        match &self.0.origin {
            Some(origin) => write!(f, " from {origin}"),
            None => Ok(()),
        }
    }
}

/// Writes untrusted text, quoted if it could break the line or be mistaken for another fact.
pub fn word(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    if is_plain(text) { f.write_str(text) } else { write!(f, "{text:?}") }
}

/// Writes the text of a fact. A definition is JSON, which delimits itself, so it is not quoted.
pub fn value(f: &mut fmt::Formatter<'_>, name: &str, text: &str) -> fmt::Result {
    if name == "definition" { f.write_str(&escape(text)) } else { word(f, text) }
}

fn words(f: &mut fmt::Formatter<'_>, list: &[String]) -> fmt::Result {
    let Some((first, others)) = list.split_first().filter(|_| list.iter().all(|it| is_plain(it)))
    else {
        return word(f, &list.join(","));
    };
    f.write_str(first)?;
    others.iter().try_for_each(|other| {
        f.write_str(",")?;
        f.write_str(other)
    })
}

/// Returns whether `c` is a control character, a line separator or a bidi control.
pub fn steers(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes the characters that [`steers`] matches, as `\n` or `\u{1b}`.
pub fn escape(text: &str) -> Cow<'_, str> {
    if !text.contains(steers) {
        return text.into();
    }
    let escaped = |c: char| if steers(c) { c.escape_default().to_string() } else { c.into() };
    text.chars().map(escaped).collect::<String>().into()
}

fn is_plain(text: &str) -> bool {
    let plain = |c: char| !c.is_whitespace() && !steers(c) && c != '"';
    // Fast path: most text is printable ASCII.
    let is_usual = text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'"');
    !text.is_empty() && (is_usual || text.chars().all(plain))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(facts: Vec<(&'static str, Fact)>) -> Line {
        Line {
            index: 7,
            term: 2,
            committed: true,
            time: Some("T".into()),
            cause: Some("Accept".into()),
            principal: None,
            origin: None,
            event: "TaskLaunched".into(),
            facts: Facts(facts.into_iter().map(|(name, fact)| (name.into(), fact)).collect()),
        }
    }

    #[test]
    fn line_is_formatted_in_field_order() {
        let formatted = line(vec![
            ("task_id", Fact::Text("t1".into())),
            ("offer_ids", Fact::List(vec!["a".into(), "b".into()])),
        ]);
        let expected = "       7  T  Accept  TaskLaunched  task_id=t1  offer_ids=a,b";
        assert_eq!(formatted.to_string(), expected);
        let by = Line { principal: Some("ops".into()), committed: false, ..line(vec![]) };
        let expected = "       7  T  Accept by ops  TaskLaunched  (not known to be committed)";
        assert_eq!(by.to_string(), expected);
        let from = Line { origin: Some("10.0.0.7".into()), ..by };
        assert!(from.to_string().contains("Accept by ops from 10.0.0.7  TaskLaunched"), "{from}");
    }

    #[test]
    fn untrusted_text_cannot_break_a_line() {
        let formatted = line(vec![("message", Fact::Text("a\nb state=x".into()))]).to_string();
        assert!(formatted.ends_with(r#"message="a\nb state=x""#), "{formatted}");
        let bidi = line(vec![("message", Fact::Text("a\u{202e}b".into()))]).to_string();
        assert!(bidi.ends_with(r#"message="a\u{202e}b""#), "{bidi}");
    }

    #[test]
    fn line_serializes_as_a_flat_object() {
        let json = serde_json::to_string(&line(vec![("status", Fact::Number(-1))]));
        let expected = r#"{"index":7,"term":2,"committed":true,"time":"T","cause":"Accept","event":"TaskLaunched","status":-1}"#;
        assert_eq!(json.expect("plain data"), expected);
        let facts = vec![
            ("task_id", Fact::Text("t".into())),
            ("status", Fact::Number(-1)),
            ("offer_ids", Fact::List(vec!["o".into()])),
        ];
        let line = line(facts);
        let again = serde_json::from_str(&serde_json::to_string(&line).expect("plain data"));
        assert_eq!(again.ok(), Some(line), "in the same order");
    }
}
