//! Filters by event, principal, framework, task, agent, offer or role. Shared by `replay log`,
//! `replay state` and `/events`.

use std::collections::{BTreeMap, BTreeSet};

use crate::facts::Facts;
use crate::line::Line;

/// Something that events can be asked for by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Field {
    /// What kind of event it is.
    Event,
    /// The command that it comes from.
    Cause,
    /// On whose behalf that was.
    Principal,
    /// A framework that it names.
    Framework,
    /// A task that it names.
    Task,
    /// An agent that it names.
    Agent,
    /// An offer or inverse offer that it names.
    Offer,
    /// A role that it names; those below it are part of it.
    Role,
}

impl Field {
    /// All of them.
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

    /// Its name, in questions and answers.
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

    /// Names of the facts that say it.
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

    /// All that these facts name of it.
    pub fn named(self, facts: &Facts) -> impl Iterator<Item = &str> {
        let said = facts.0.iter().filter(move |(name, _)| self.facts().contains(&&**name));
        said.flat_map(|(name, fact)| {
            fact.texts().iter().map(move |text| match &**name {
                "weights" => text.rsplit_once('=').map_or(&**text, |(role, _)| role),
                "quotas" => text.split_once(' ').map_or(&**text, |(role, _)| role),
                _ => text,
            })
        })
    }

    /// All that a line says of it.
    pub fn of(self, line: &Line) -> impl Iterator<Item = &str> {
        let own = match self {
            Self::Event => Some(&*line.event),
            Self::Cause => line.cause.as_deref(),
            Self::Principal => line.principal.as_deref(),
            _ => None,
        };
        own.into_iter().chain(self.named(&line.facts))
    }

    /// Whether `name` is asked for. Of ids that begin with the cluster's the rest is enough, such as `S0`.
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

/// Names that are asked for, by what they are of: one of each has to fit. Takes everything by default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter(BTreeMap<Field, BTreeSet<String>>);

impl Filter {
    /// Asks for one of these names, too; for no names, for nothing more than before.
    #[must_use]
    pub fn with(mut self, field: Field, names: impl IntoIterator<Item = String>) -> Self {
        let mut names = names.into_iter().peekable();
        if names.peek().is_some() {
            self.0.entry(field).or_default().extend(names);
        }
        self
    }

    /// All that is asked for.
    pub fn asked(&self) -> impl Iterator<Item = (Field, &str)> {
        self.0.iter().flat_map(|(field, names)| names.iter().map(|name| (*field, &**name)))
    }

    /// What is asked for in one field.
    pub(crate) fn names(&self, field: Field) -> impl Iterator<Item = &str> {
        self.0.get(&field).into_iter().flatten().map(|name| &**name)
    }

    /// Whether anything is asked for.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a line is asked for.
    pub fn takes(&self, line: &Line) -> bool {
        self.0.keys().all(|field| self.fits(*field, field.of(line)))
    }

    /// Whether something of which these facts are known is asked for.
    pub fn takes_facts(&self, facts: &Facts) -> bool {
        self.0.keys().all(|field| self.fits(*field, field.named(facts)))
    }

    /// Whether one of `names` is among those that are asked for, if any are.
    pub(crate) fn fits<'a>(&self, field: Field, names: impl IntoIterator<Item = &'a str>) -> bool {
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
    fn one_name_of_each_field_has_to_fit() {
        check(&[], true);
        check(&[(Field::Task, "t1")], true);
        check(&[(Field::Task, "t2"), (Field::Task, "t1")], true);
        check(&[(Field::Task, "t1"), (Field::Event, "TaskUpdated")], false);
        check(&[(Field::Task, "t1"), (Field::Event, "TaskLaunched")], true);
        check(&[(Field::Cause, "Accept"), (Field::Framework, "mine")], true);
        check(&[(Field::Principal, "ops")], false);
    }

    #[test]
    fn ids_that_the_cluster_makes_need_not_be_said_whole() {
        check(&[(Field::Agent, "c-S1")], true);
        check(&[(Field::Agent, "S1")], true);
        check(&[(Field::Agent, "1")], false);
        check(&[(Field::Agent, "-S1")], false);
        check(&[(Field::Framework, "0000")], true);
        check(&[(Field::Offer, "O1")], false);
        check(&[(Field::Task, "1")], false);
    }

    #[test]
    fn a_role_is_all_below_it() {
        check(&[(Field::Role, "eng")], true);
        check(&[(Field::Role, "eng/web")], true);
        check(&[(Field::Role, "eng/we")], false);
        check(&[(Field::Role, "web")], false);
        check(&[(Field::Role, "a=b")], true);
        check(&[(Field::Role, "q")], true);
    }

    #[test]
    fn no_names_ask_for_nothing() {
        assert!(Filter::default().with(Field::Task, []).is_empty());
    }
}
