//! Filters by event, principal, framework, task, agent, offer or role. Shared by `replay log`,
//! `replay state` and `/events`.

use std::collections::{BTreeMap, BTreeSet};

use crate::facts::Facts;
use crate::line::Line;

/// A field by which events can be filtered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Field {
    /// The event kind.
    Event,
    /// The command that produced the event.
    Cause,
    /// The principal of that command.
    Principal,
    /// A framework that the event mentions.
    Framework,
    /// A task that the event mentions.
    Task,
    /// An agent that the event mentions.
    Agent,
    /// An offer or inverse offer that the event mentions.
    Offer,
    /// A role that the event mentions. A filter on a role also matches its descendants.
    Role,
}

impl Field {
    /// Every field.
    pub const ALL: [Self; 8] = [
        Self::Event,
        Self::Cause,
        Self::Principal,
        Self::Framework,
        Self::Task,
        Self::Agent,
        Self::Offer,
        Self::Role,
    ];

    /// Returns the name used in requests and responses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Event => "event",
            Self::Cause => "cause",
            Self::Principal => "principal",
            Self::Framework => "framework",
            Self::Task => "task",
            Self::Agent => "agent",
            Self::Offer => "offer",
            Self::Role => "role",
        }
    }

    /// Returns the keys of the facts that hold this field.
    pub fn facts(self) -> &'static [&'static str] {
        match self {
            Self::Event | Self::Cause | Self::Principal => &[],
            Self::Framework => &["framework_id", "framework_ids"],
            Self::Task => &["task_id", "task_ids"],
            Self::Agent => &["agent_id", "agent_ids", "lingers_on"],
            Self::Offer => &["offer_id", "offer_ids", "inverse_offer_ids"],
            Self::Role => &["role", "roles", "suppressed", "weights", "quotas"],
        }
    }

    /// Returns this field's values in `facts`.
    pub fn named(self, facts: &Facts) -> impl Iterator<Item = &str> {
        let matching = facts.0.iter().filter(move |(name, _)| self.facts().contains(&&**name));
        matching.flat_map(|(name, fact)| {
            fact.texts().iter().map(move |text| match &**name {
                "weights" => text.rsplit_once('=').map_or(&**text, |(role, _)| role),
                "quotas" => text.split_once(' ').map_or(&**text, |(role, _)| role),
                _ => text,
            })
        })
    }

    /// Returns this field's values in a log line.
    pub fn of(self, line: &Line) -> impl Iterator<Item = &str> {
        let own = match self {
            Self::Event => Some(&*line.event),
            Self::Cause => line.cause.as_deref(),
            Self::Principal => line.principal.as_deref(),
            Self::Framework | Self::Task | Self::Agent | Self::Offer | Self::Role => None,
        };
        own.into_iter().chain(self.named(&line.facts))
    }

    /// Returns whether `name` matches the filter value `asked`. Generated ids match without the cluster prefix, as in
    /// `S0`.
    pub fn is_asked(self, asked: &str, name: &str) -> bool {
        let is_part = || match self {
            Self::Role => name.strip_prefix(asked).is_some_and(|below| below.starts_with('/')),
            Self::Framework | Self::Agent | Self::Offer => {
                let cluster = name.strip_suffix(asked).and_then(|rest| rest.strip_suffix('-'));
                cluster.is_some_and(|cluster| !cluster.is_empty())
            }
            Self::Event | Self::Cause | Self::Principal | Self::Task => false,
        };
        name == asked || is_part()
    }
}

/// Accepted values by field. One value of each field must match. The default matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter(BTreeMap<Field, BTreeSet<String>>);

impl Filter {
    /// Adds accepted values for a field. An empty list leaves the filter unchanged.
    #[must_use]
    pub fn with(mut self, field: Field, names: impl IntoIterator<Item = String>) -> Self {
        let mut names = names.into_iter().peekable();
        if names.peek().is_some() {
            self.0.entry(field).or_default().extend(names);
        }
        self
    }

    /// Returns every field and value of the filter.
    pub fn asked(&self) -> impl Iterator<Item = (Field, &str)> {
        self.0.iter().flat_map(|(field, names)| names.iter().map(|name| (*field, &**name)))
    }

    /// Returns the accepted values of one field.
    pub fn names(&self, field: Field) -> impl Iterator<Item = &str> {
        self.0.get(&field).into_iter().flatten().map(|name| &**name)
    }

    /// Returns whether the filter matches everything.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether a line matches.
    pub fn takes(&self, line: &Line) -> bool {
        self.0.keys().all(|field| {
            self.fits(*field, field.of(line)) || *field == Field::Task && self.takes_index(line)
        })
    }

    /// Returns whether a line has the start or success of an accepted task in a task slot, which lists only indexes.
    fn takes_index(&self, line: &Line) -> bool {
        let texts = |name: &str| line.facts.get(name).map_or(&[][..], crate::facts::Fact::texts);
        let ("TaskSlotAdvanced", [slot]) = (&*line.event, texts("task_id")) else { return false };
        let indexes = texts("succeeded")
            .iter()
            .chain(texts("running"))
            .filter_map(|text| text.parse::<u32>().ok());
        indexes
            .map(|index| task_slots::task_of_index(slot, index))
            .any(|id| self.fits(Field::Task, [id.as_str()]))
    }

    /// Returns whether an item with these facts matches.
    pub fn takes_facts(&self, facts: &Facts) -> bool {
        self.0.keys().all(|field| self.fits(*field, field.named(facts)))
    }

    /// Returns whether one of `names` is accepted, or the field is unfiltered.
    pub fn fits<'a>(&self, field: Field, names: impl IntoIterator<Item = &'a str>) -> bool {
        let Some(asked) = self.0.get(&field) else { return true };
        names.into_iter().any(|name| asked.iter().any(|asked| field.is_asked(asked, name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::Fact;

    fn line() -> Line {
        let text = |text: &str| Fact::Text(text.into());
        let list = |texts: &[&str]| Fact::List(texts.iter().map(|it| (*it).into()).collect());
        let facts = vec![
            ("task_id".into(), text("t1")),
            ("framework_ids".into(), list(&["c-0000", "mine"])),
            ("agent_id".into(), text("c-S1")),
            ("offer_ids".into(), list(&["c-O11"])),
            ("roles".into(), list(&["eng/web"])),
            ("weights".into(), list(&["a=b=2"])),
            ("quotas".into(), list(&["q guarantees cpus:1"])),
        ];
        Line {
            index: 1,
            term: 1,
            committed: true,
            time: None,
            cause: Some("Accept".into()),
            principal: None,
            origin: None,
            event: "TaskLaunched".into(),
            facts: Facts(facts),
        }
    }

    fn check(asked: &[(Field, &str)], expected: bool) {
        let with = |filter: Filter, (field, name): &(Field, &str)| {
            filter.with(*field, [(*name).to_owned()])
        };
        let filter = asked.iter().fold(Filter::default(), with);
        assert_eq!(filter.takes(&line()), expected, "{asked:?}");
    }

    #[test]
    fn one_value_of_each_field_must_match() {
        check(&[], true);
        check(&[(Field::Task, "t1")], true);
        check(&[(Field::Task, "t2"), (Field::Task, "t1")], true);
        check(&[(Field::Task, "t1"), (Field::Event, "TaskUpdated")], false);
        check(&[(Field::Task, "t1"), (Field::Event, "TaskLaunched")], true);
        check(&[(Field::Cause, "Accept"), (Field::Framework, "mine")], true);
        check(&[(Field::Principal, "ops")], false);
    }

    #[test]
    fn generated_ids_match_without_the_cluster_prefix() {
        check(&[(Field::Agent, "c-S1")], true);
        check(&[(Field::Agent, "S1")], true);
        check(&[(Field::Agent, "1")], false);
        check(&[(Field::Agent, "-S1")], false);
        check(&[(Field::Framework, "0000")], true);
        check(&[(Field::Offer, "O1")], false);
        check(&[(Field::Task, "1")], false);
    }

    #[test]
    fn role_matches_its_descendants() {
        check(&[(Field::Role, "eng")], true);
        check(&[(Field::Role, "eng/web")], true);
        check(&[(Field::Role, "eng/we")], false);
        check(&[(Field::Role, "web")], false);
        check(&[(Field::Role, "a=b")], true);
        check(&[(Field::Role, "q")], true);
    }

    #[test]
    fn empty_value_list_leaves_the_filter_empty() {
        assert!(Filter::default().with(Field::Task, []).is_empty());
    }
}
