//! One item's difference between two states, as text and JSON.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Kind;
use crate::facts::{Fact, Facts};
use crate::line::{value, word};

/// An item that differs between two states.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub kind: Kind,
    /// The fields that identify the item.
    #[serde(flatten)]
    pub name: Facts,
    /// The old values of the changed fields, or `None` if the item was added.
    pub before: Option<Facts>,
    /// The new values of the changed fields, or `None` if the item was removed.
    pub after: Option<Facts>,
}

impl Change {
    /// Compares two versions of an item, which have the same fields in the same order. Pruning a completed item is not
    /// a change.
    pub(super) fn between(
        kind: Kind,
        before: Option<&Facts>,
        after: Option<&Facts>,
    ) -> Option<Self> {
        let is_completed =
            |facts: &Facts| facts.get("ended").is_some_and(|ended| !ended.is_empty());
        if before == after || (after.is_none() && before.is_some_and(is_completed)) {
            return None;
        }
        let named = after.or(before)?.0.iter().take(kind.name_facts());
        let differing = |facts: Option<&Facts>, other: Option<&Facts>| {
            let facts = facts?.0.iter().enumerate().skip(kind.name_facts());
            let differs = |(at, fact): &(usize, &(_, Fact))| match other {
                Some(other) => other.0.get(*at) != Some(*fact),
                None => !fact.1.is_empty(),
            };
            Some(Facts(facts.filter(differs).map(|(_, fact)| fact.clone()).collect()))
        };
        let (was, is) = (differing(before, after), differing(after, before));
        Some(Self { kind, name: Facts(named.cloned().collect()), before: was, after: is })
    }

    /// Shortens ids as [`Facts::shortened`] does.
    #[must_use]
    pub fn shortened(self, cluster: &str) -> Self {
        let Self { kind, name, before, after } = self;
        let [before, after] = [before, after].map(|it| it.map(|it| it.shortened(cluster)));
        Self { kind, name: name.shortened(cluster), before, after }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_change(f, &self.name, (self.before.as_ref(), self.after.as_ref()))
    }
}

/// Writes `+` (added), `-` (removed) or `~` (changed), then the identifying fields and the values.
pub(crate) fn write_change(
    f: &mut fmt::Formatter<'_>,
    name: &Facts,
    sides: (Option<&Facts>, Option<&Facts>),
) -> fmt::Result {
    let write_fact = |f: &mut fmt::Formatter<'_>, name: &str, fact: &Fact| match fact {
        Fact::Number(number) => write!(f, "{number}"),
        fact if fact.is_empty() => f.write_str("none"),
        Fact::Text(text) => value(f, name, text),
        Fact::List(_) => word(f, &fact.to_string()),
    };
    f.write_str(match sides {
        (None, _) => "+",
        (_, None) => "-",
        _ => "~",
    })?;
    for (name, fact) in &name.0 {
        write!(f, " {name}=")?;
        write_fact(f, name, fact)?;
    }
    let facts = sides.1.or(sides.0).into_iter().flat_map(|facts| &facts.0);
    for (at, (name, fact)) in facts.enumerate() {
        write!(f, "  {name}=")?;
        if let (Some(before), Some(_)) = sides
            && let Some((_, was)) =
                before.0.get(at).filter(|(_, was)| was != fact || name != "author")
        {
            write_fact(f, name, was)?;
            f.write_str(" → ")?;
        }
        write_fact(f, name, fact)?;
    }
    Ok(())
}
