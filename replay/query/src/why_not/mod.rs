//! Explains why a framework did not receive offers at a past point.

pub(crate) mod origins;

use std::sync::Arc;

use history::explanation::{AskError, OfferQuery, explain_with};
use history::journal::Journal;
use history::moment::Moment;
use history::states::States;
use protocol::explanation::Explanation;
use statemachine::allocator::Question;
use statemachine::quota::Amounts;
use statemachine::resources::{Resources, Scalar, Value};
use statemachine::{Context, LeaderSettings, State};

use crate::why::{WhyError, find, recall};

/// Reruns the allocator on the state at a moment. `settings` are the leader's flags, which are not journaled.
///
/// # Errors
/// Fails if the moment is outside the history or the query names something unknown at that moment.
pub fn why_not(
    journal: &Journal,
    asked: &WhyNot,
    at: Moment,
    settings: LeaderSettings,
) -> Result<Explanation, WhyError> {
    let past = States::at(journal, at)?;
    let question = asked.question(&past.cluster, &format!("at index {}", past.index))?;
    let mut now = past.time;
    // Offer filters also expire between entries.
    if let Moment::Time(time) = at {
        now = now.max(time);
    }
    let context = Context { now, seed: 0, principal: None, settings: Arc::new(settings) };
    let mut origins = origins::Origins::new(journal, Some(question.framework), past.index, now);
    let exclusions = past.scheduler.exclusions();
    Ok(explain_with(&past.cluster, &exclusions, &context, &question, |setting| {
        origins.find(setting)
    }))
}

/// An [`OfferQuery`] that can also be derived from a past task.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WhyNot {
    /// Framework id.
    pub framework: String,
    /// Restricts the answer to one role.
    pub role: Option<String>,
    /// Restricts the answer to one agent, by id or hostname.
    pub agent: Option<String>,
    /// Resources that an offer must contain.
    pub needs: Amounts,
}

impl WhyNot {
    /// Resolves the ids in `state`; see [`OfferQuery::question`].
    pub fn question(&self, state: &State, place: &str) -> Result<Question, AskError> {
        let Self { framework, role, agent, needs } = self.clone();
        OfferQuery { framework, role, agent, needs }.question(state, place)
    }

    /// Takes the framework, role and resources from the last launch of a task.
    ///
    /// # Errors
    /// Fails if the task is unknown or ambiguous.
    pub fn of_task(
        journal: &Journal,
        task: &str,
        framework: Option<&str>,
    ) -> Result<Self, WhyError> {
        let found = match find::last(journal, task, framework, Moment::Now) {
            Err(WhyError::Unknown(unknown)) => {
                let Some(found) = recall::last(journal, task, framework)? else {
                    let id = find::id_of_name(journal, task, framework, Moment::Now)?;
                    return Self::of_task(journal, &id.ok_or(unknown)?, framework);
                };
                found
            }
            found => found?,
        };
        Ok(Self {
            framework: found.framework,
            role: found.launch.role.map(|role| role.to_string()),
            agent: None,
            needs: amounts(&found.launch.needs),
        })
    }
}

/// Sums the scalar resources by name.
pub fn amounts(resources: &Resources) -> Amounts {
    let mut amounts = Amounts::new();
    for resource in resources {
        if let Value::Scalar(Scalar(more)) = resource.value {
            amounts.entry(resource.name.clone()).or_insert(Scalar(0)).0 += more;
        }
    }
    amounts
}

#[cfg(test)]
mod tests {
    use statemachine::testing::World;

    use super::*;
    use history::testing::Tape;

    /// Checks the verdict for the only agent at each of the last four entries.
    fn check(asked: impl Fn(&Journal) -> WhyNot, expected: &[&str]) {
        let mut tape = Tape::new();
        let framework = tape.step("Subscribe", |world| world.framework(&["eng"]));
        tape.step("RegisterAgent", |world| world.agent("cpus:4;mem:512"));
        tape.step("Allocate", World::allocate);
        tape.step("Accept", |world| world.launch(framework, "t", "cpus:3;mem:32"));
        let dir = tape.written();
        let journal = Journal::open(dir.path()).expect("a journal");
        let last = journal.last().expect("entries");
        let verdict = |index| {
            let settings = LeaderSettings::default();
            match why_not(&journal, &asked(&journal), Moment::Index(index), settings) {
                Ok(explanation) => {
                    explanation.roles[0].agents.first().map_or("-".into(), |it| it.verdict.clone())
                }
                Err(error) => error.to_string(),
            }
        };
        let found: Vec<_> = (last - 3..=last).map(verdict).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn verdicts_follow_the_historical_state() {
        let any = |_: &Journal| WhyNot { framework: "c-0000".into(), ..WhyNot::default() };
        check(any, &["-", "NEXT", "OFFERED", "NEXT"]);
        let of_task = |journal: &Journal| WhyNot::of_task(journal, "t", None).expect("a task");
        check(of_task, &["-", "NEXT", "OFFERED", "TAKEN"]);
    }
}
