//! One item's difference between two states, as text and JSON.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Kind;
use crate::facts::{Fact, Facts};
use crate::line::word;

/// One item that is not the same at two moments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// What kind of item.
    pub kind: Kind,
    /// What names it.
    #[serde(flatten)]
    pub name: Facts,
    /// What differs, as it was; none if the item was not there.
    pub before: Option<Facts>,
    /// The same, as it is afterwards; none if the item is not there any more.
    pub after: Option<Facts>,
}

impl Change {
    /// The change from one to the other, if there is one. Both have the same facts in the same order.
    /// That something is forgotten that was over is none.
    pub(super) fn between(
        kind: Kind,
        before: Option<&Facts>,
        after: Option<&Facts>,
    ) -> Option<Self> {
        let is_over = |facts: &Facts| facts.get("ended").is_some_and(|ended| !ended.is_empty());
        if before == after || (after.is_none() && before.is_some_and(is_over)) {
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

    /// The same with ids as [`Facts::shortened`] has them.
    #[must_use]
    pub fn shortened(self, cluster: &str) -> Self {
        let Self { kind, name, before, after } = self;
        let [before, after] = [before, after].map(|it| it.map(|it| it.shortened(cluster)));
        Self { kind, name: name.shortened(cluster), before, after }
    }
}

impl fmt::Display for Change {
    /// `+` for what is new, `-` for what is gone, `~` for what differs; then the name, and the facts as they
    /// are, or were and are.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let said = |f: &mut fmt::Formatter<'_>, fact: &Fact| match fact {
            Fact::Number(number) => write!(f, "{number}"),
            fact if fact.is_empty() => f.write_str("none"),
            fact => word(f, &fact.to_string()),
        };
        f.write_str(match (&self.before, &self.after) {
            (None, _) => "+",
            (_, None) => "-",
            _ => "~",
        })?;
        for (name, fact) in &self.name.0 {
            write!(f, " {name}=")?;
            said(f, fact)?;
        }
        let sides = (self.before.as_ref(), self.after.as_ref());
        let facts = sides.1.or(sides.0).into_iter().flat_map(|facts| &facts.0);
        for (at, (name, fact)) in facts.enumerate() {
            write!(f, "  {name}=")?;
            if let (Some(before), Some(_)) = sides
                && let Some((_, was)) = before.0.get(at)
            {
                said(f, was)?;
                f.write_str(" → ")?;
            }
            said(f, fact)?;
        }
        Ok(())
    }
}
