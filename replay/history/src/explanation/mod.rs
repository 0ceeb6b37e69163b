//! Explains the allocator's decisions for one framework, on a live or a replayed state.

mod causes;
mod withheld;

use std::sync::Arc;

use protocol::explanation::{AgentExplanation, Explanation, RoleExplanation};
use statemachine::agent::Agent;
use statemachine::allocator::{Exclusions, Question, RoleAnswer, Verdict};
use statemachine::framework::Framework;
use statemachine::quota::Amounts;
use statemachine::{AgentId, Context, Role, State, Time};

use self::causes::Causes;
pub use self::causes::{Origin, Setting};
use self::withheld::Withheld;
use crate::filter::Field;
use crate::moment::text;
use crate::resolve::{self, framework_name};
use crate::suggest::{Unknown, near, near_ids};

/// Why an [`OfferQuery`] is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AskError {
    /// The query names an unknown framework, role or agent.
    #[error(transparent)]
    Unknown(#[from] Unknown),
    /// The framework was removed, so it receives no offers.
    #[error("framework '{framework}' was removed at {}", text(*.since))]
    Over {
        /// The framework's id.
        framework: Arc<str>,
        /// The time of removal.
        since: Time,
    },
}

/// A "why no offer?" query, with v1 ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OfferQuery {
    /// The framework's id or name.
    pub framework: String,
    /// One of the framework's roles, or `None` for all.
    pub role: Option<String>,
    /// An agent id or hostname, or `None` for all agents.
    pub agent: Option<String>,
    /// Resources that an offer must contain, in addition to the minimum allocatable resources.
    pub needs: Amounts,
}

impl OfferQuery {
    /// Finds the framework by id or else by name. A registered framework takes precedence over a removed one.
    fn framework<'a>(
        &self,
        state: &'a State,
        unknown: impl FnOnce(&mut dyn Iterator<Item = &str>) -> Unknown,
    ) -> Result<&'a Framework, AskError> {
        let is_id = resolve::is_id(state, Field::Framework, &self.framework);
        let is_match = |it: &Framework| {
            if is_id {
                Field::Framework.is_asked(&self.framework, &it.wire_id)
            } else {
                framework_name(it) == self.framework
            }
        };
        let registered = || state.frameworks.values().map(|it| &**it);
        let found: Vec<_> = registered().filter(|it| is_match(it)).collect();
        if !is_id && found.len() > 1 {
            let ids = found.iter().map(|it| it.wire_id.to_string());
            return Err(Unknown::shared_name("framework id", &self.framework, ids).into());
        }
        found.first().copied().ok_or_else(|| {
            if let Some(it) =
                state.completed_frameworks.iter().rev().find(|it| is_match(&it.framework))
            {
                return AskError::Over {
                    framework: it.framework.wire_id.clone(),
                    since: it.ended_at,
                };
            }
            let known = registered().flat_map(|it| [it.wire_id.to_string(), framework_name(it)]);
            let known: Vec<_> = known.collect();
            unknown(&mut known.iter().map(String::as_str)).into()
        })
    }

    /// Resolves the query's ids in `state`. `place` describes the state in errors, as in `at index 7`.
    ///
    /// # Errors
    /// Fails if an id is unknown or the framework was removed.
    pub fn question(&self, state: &State, place: &str) -> Result<Question, AskError> {
        let unknown = |what, name: &str, known: &mut dyn Iterator<Item = &str>| Unknown {
            what,
            name: name.into(),
            place: place.into(),
            near: near_ids(name, known, &state.cluster.id),
        };
        let framework =
            self.framework(state, |known| unknown("framework", &self.framework, known))?;
        let roles = &framework.description.roles;
        if let Some(role) = self.role.as_ref().filter(|role| !roles.contains(&role.as_str().into()))
        {
            let near = near(role, roles.iter().map(|role| &**role));
            let place = format!("of framework '{}' {place}", self.framework);
            return Err(Unknown { what: "role", name: role.clone(), place, near }.into());
        }
        let agent = self.agent.as_ref().map(|text| {
            let is_known = |agent: &AgentId| {
                state.agents.contains_key(agent) || state.gone_agents.contains_key(agent)
            };
            let known = agent_named(state, text).filter(is_known);
            // Explanations list agents by hostname, so accept that too.
            let is_named = |agent: &&Arc<Agent>| *agent.description.hostname == **text;
            let mut named = state.agents.values().filter(is_named).map(|agent| agent.id);
            let only = || named.next().filter(|_| named.next().is_none());
            known.or_else(only).ok_or_else(|| {
                let all: Vec<_> = state.agents.keys().map(|id| state.agent_text(*id)).collect();
                unknown("agent", text, &mut all.iter().map(String::as_str))
            })
        });
        Ok(Question {
            framework: framework.id,
            role: self.role.as_deref().map(Into::into),
            agent: agent.transpose()?,
            needs: self.needs.clone(),
        })
    }
}

/// Parses an agent id, with or without the cluster prefix. The agent need not exist.
pub fn agent_named(state: &State, text: &str) -> Option<AgentId> {
    state.find_agent(text)
}

/// Runs the allocator on `state` and returns a verdict for each role and agent. The cluster's state does not hold
/// faults and claims, so they are not considered.
pub fn explain(state: &State, context: &Context, question: &Question) -> Explanation {
    explain_with(state, &Exclusions::default(), context, question, |_| None)
}

/// Like [`explain`], but names the exclusions, and cites the entries that set the blocking quotas and filters.
pub fn explain_with(
    state: &State,
    exclusions: &Exclusions,
    context: &Context,
    question: &Question,
    find_origin: impl FnMut(&Setting) -> Option<Origin>,
) -> Explanation {
    let mut causes = Causes::new(state, context, question, find_origin);
    let framework = state.frameworks.get(&question.framework);
    let withheld = Withheld::probe(state, context, question, &causes.exhausted());
    let mut agent = |role: &Role, id: AgentId, verdict: &Verdict| {
        let (verdict, message) =
            match (exclusions.overriding(id, verdict), withheld.instead_of(verdict, role, id)) {
                (Some(exclusion), _) => (exclusion.name(), exclusion.to_string()),
                (None, Some((bound, missing))) => {
                    let cause = causes.message(role, id, &bound);
                    (bound.name(), format!("{cause}, so offers contain no {missing}"))
                }
                (None, None) => (verdict.name(), causes.message(role, id, verdict)),
            };
        let hostname = state.agents.get(&id).map(|it| it.description.hostname.to_string());
        AgentExplanation {
            agent_id: state.agent_text(id),
            hostname: hostname.unwrap_or_default(),
            verdict: verdict.into(),
            message,
        }
    };
    // The allocator does not track gone agents.
    let gone = question.agent.and_then(|id| Some((id, state.gone_agents.get(&id)?)));
    let gone = gone.map(|(id, gone)| AgentExplanation {
        agent_id: state.agent_text(id),
        hostname: gone.hostname.to_string(),
        verdict: "GONE".into(),
        message: format!("an operator marked the agent gone at {}", text(gone.at)),
    });
    let shares = state.shares();
    let role = |answer: RoleAnswer| RoleExplanation {
        role: answer.role.to_string(),
        obstacle: answer.standing.words().map(Into::into),
        share: answer.share.map(|_| shares.of_role(&answer.role)),
        weight: state.weights.get(&answer.role).copied().unwrap_or(1000) as f64 / 1000.0,
        agents: answer
            .agents
            .iter()
            .map(|(id, it)| agent(&answer.role, *id, it))
            .chain(gone.clone())
            .collect(),
    };
    let has_none = framework.is_some_and(|it| it.description.roles.is_empty());
    Explanation {
        obstacle: has_none.then(|| "the framework is not subscribed to any role".into()),
        framework_id: framework.map_or_default(|it| it.wire_id.to_string()),
        roles: exclusions.explain(state, context, question).into_iter().map(role).collect(),
    }
}

#[cfg(test)]
mod tests {
    use statemachine::testing::World;

    use super::*;

    fn query(framework: &str, role: Option<&str>, agent: Option<&str>) -> OfferQuery {
        let (role, agent) = (role.map(Into::into), agent.map(Into::into));
        OfferQuery { framework: framework.into(), role, agent, needs: Amounts::new() }
    }

    fn check(query: &OfferQuery, expected: &str) {
        let mut world = World::new();
        world.agent("cpus:4;mem:512");
        world.framework(&["eng"]);
        let found = query.question(&world.state, "at index 7").map(|question| {
            let settings = Arc::default();
            let context = Context { now: world.now, seed: 0, principal: None, settings };
            let explanation = explain(&world.state, &context, &question);
            let role = explanation.roles.first().expect("a role");
            let agent = role.agents.first().expect("an agent");
            format!("{} {} {}", role.role, agent.agent_id, agent.verdict)
        });
        assert_eq!(found.unwrap_or_else(|unknown| unknown.to_string()), expected);
    }

    #[test]
    fn removed_framework_is_not_reported_as_unknown() {
        let mut world = World::new();
        let framework = world.framework(&["eng"]);
        world.must(statemachine::framework::Teardown { framework });
        let question = query("c-0000", None, None).question(&world.state, "at index 7");
        assert_eq!(question, Err(AskError::Over { framework: "c-0000".into(), since: world.now }));
    }

    #[test]
    fn query_resolves_names_and_suggests_near_misses() {
        check(&query("c-0000", None, None), "eng c-S0 NEXT");
        check(&query("0000", Some("eng"), Some("S0")), "eng c-S0 NEXT");
        check(&query("0000", Some("eng"), Some("node")), "eng c-S0 NEXT");
        let expected = "unknown framework 'c-000' at index 7; did you mean 0000?";
        check(&query("c-000", None, None), expected);
        let expected = "unknown role 'en' of framework 'c-0000' at index 7; did you mean eng?";
        check(&query("c-0000", Some("en"), None), expected);
        let expected = "unknown agent 'c-S1' at index 7; did you mean S0?";
        check(&query("c-0000", None, Some("c-S1")), expected);
    }
}
