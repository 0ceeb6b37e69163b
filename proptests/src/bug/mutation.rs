//! Planted state machine bugs: each alters a recorded event or its application.

use std::sync::Arc;

use statemachine::agent::AgentDisconnected;
use statemachine::allocator::Turns;
use statemachine::framework::FrameworkDisconnected;
use statemachine::mutation::Mutation;
use statemachine::offer::OffersMade;
use statemachine::operation::Conversion;
use statemachine::resources::Resource;
use statemachine::task::Task;
use statemachine::{
    Directive, Effect, Event, FrameworkMessage, NamedAgent, State, Status, TaskState, TaskUpdate,
};

use super::Bug;

type Record = fn(&State, Event) -> Vec<Event>;
type Fold = fn(&State, &Event, &mut State, &mut Vec<Effect>);

impl Bug {
    /// Returns the state machine mutation, if this bug is in the state machine.
    pub fn mutation(self) -> Option<Mutation> {
        let record = self.record().unwrap_or(|_, event| vec![event]);
        let fold = self.fold().unwrap_or(|_, _, _, _| {});
        (self.record().is_some() || self.fold().is_some()).then_some(Mutation { record, fold })
    }

    /// Returns the function that replaces a recorded event.
    fn record(self) -> Option<Record> {
        Some(match self {
            Self::AgentsNeverLost => |_, event| {
                let is_lost = matches!(event, Event::AgentUnreachable(_));
                without(is_lost, event)
            },
            Self::OffersRepeated => |_, event| match event {
                Event::OffersMade(_) => vec![event.clone(), event],
                event => vec![event],
            },
            Self::FilterLost => |_, event| {
                let is_filter = matches!(event, Event::OffersFiltered(_));
                without(is_filter, event)
            },
            Self::SuppressForgotten => |_, event| {
                let is_suppressed = matches!(event, Event::RolesSuppressed(_));
                without(is_suppressed, event)
            },
            Self::LimitNotHeld => |state, event| match event {
                Event::OffersMade(made) => vec![extend_to_all_free(state, made).into()],
                event => vec![event],
            },
            Self::UnreserveForgotten => |_, event| {
                let undone = |kind| kind == Conversion::Unreserve;
                let is_undone = matches!(&event, Event::ResourcesConverted(it) if undone(it.kind));
                without(is_undone, event)
            },
            Self::OperationAppliedTwice => |_, event| match event {
                Event::ResourcesConverted(_) => vec![event.clone(), event],
                event => vec![event],
            },
            Self::OperationAcknowledgementLost => |_, event| {
                let is_acknowledged = matches!(event, Event::OperationAcknowledged(_));
                without(is_acknowledged, event)
            },
            Self::EndLost => |state, event| {
                let has_executor =
                    |key| state.tasks.get(key).is_some_and(|it| it.executor.is_some());
                let is_end = matches!(&event, Event::TaskUpdated(it)
                    if it.latest.is_terminal() && has_executor(&it.key));
                without(is_end, event)
            },
            Self::StateGoesBack => |_, event| match event {
                Event::TaskUpdated(mut updated) if updated.latest == TaskState::Running => {
                    updated.latest = TaskState::Staging;
                    vec![updated.into()]
                }
                event => vec![event],
            },
            Self::LingeringForgotten => |_, event| match event {
                Event::FrameworkRemoved(mut removed) => {
                    removed.lingers.clear();
                    vec![removed.into()]
                }
                event => vec![event],
            },
            _ => return self.early_deadline(),
        })
    }

    /// Returns the function that makes a deadline fire early.
    fn early_deadline(self) -> Option<Record> {
        Some(match self {
            Self::FailoverTimeoutLost => |state, event| match event {
                Event::FrameworkDisconnected(it) => {
                    vec![FrameworkDisconnected { until: state.cluster.now, ..it }.into()]
                }
                event => vec![event],
            },
            Self::AgentTimeoutLost => |state, event| match event {
                Event::AgentDisconnected(it) => {
                    vec![AgentDisconnected { until: state.cluster.now, ..it }.into()]
                }
                event => vec![event],
            },
            Self::OfferTimeoutLost => |state, event| match event {
                Event::OffersMade(it) => {
                    vec![OffersMade { until: Some(state.cluster.now), ..it }.into()]
                }
                event => vec![event],
            },
            _ => return None,
        })
    }

    /// Returns an additional effect of applying an event.
    fn fold(self) -> Option<Fold> {
        self.lost_on_failover()
            .or_else(|| self.other_corruption())
            .or_else(|| self.altered_directives())
    }

    /// Drops state at a leader change.
    fn lost_on_failover(self) -> Option<Fold> {
        Some(match self {
            Self::DeadlinesForgotten => |_, event, state, _| {
                if matches!(event, Event::LeaderElected(_)) {
                    state.deadlines.clear();
                }
            },
            Self::IdsStartAnew => |_, event, state, _| {
                if matches!(event, Event::LeaderElected(_)) {
                    state.cluster.offers = 0;
                }
            },
            Self::DrainForgotten => |_, event, state, _| {
                if matches!(event, Event::LeaderElected(_)) {
                    for id in state.agents.keys().copied().collect::<Vec<_>>() {
                        if let Some(agent) = state.agents.get_mut(&id).map(Arc::make_mut) {
                            (agent.deactivated, agent.drain) = (false, None);
                        }
                    }
                }
            },
            Self::QuotasForgotten => |_, event, state, _| {
                if matches!(event, Event::LeaderElected(_)) {
                    state.quotas.clear();
                }
            },
            Self::GoneForgotten => |_, event, state, _| {
                if matches!(event, Event::LeaderElected(_)) {
                    let is_gone = |it: &statemachine::Deadline| {
                        matches!(it, statemachine::Deadline::AgentForgotten(_))
                    };
                    state.gone_agents.clear();
                    let left = state.deadlines.iter().filter(|(_, deadline)| !is_gone(deadline));
                    state.deadlines = left.copied().collect();
                }
            },
            _ => return None,
        })
    }

    /// Alters the directives to agents.
    fn altered_directives(self) -> Option<Fold> {
        Some(match self {
            Self::LaunchesNotOwed => |_, event, _, effects| {
                if matches!(event, Event::AgentReregistered(_)) {
                    effects.retain(|it| {
                        !matches!(
                            directive(it),
                            Some(Directive::Launch(..) | Directive::LaunchGroup(..))
                        )
                    });
                }
            },
            Self::AcknowledgedByMaster => |_, event, state, effects| {
                if let Event::TaskUpdated(it) = event {
                    effects.extend(
                        state.tasks.get(&it.key).and_then(|task| acknowledgement(state, task)),
                    );
                }
            },
            _ => return None,
        })
    }

    /// Corrupts other state and effects.
    fn other_corruption(self) -> Option<Fold> {
        Some(match self {
            Self::RescindedOfferStands => |before, event, state, _| {
                if let Event::OffersRescinded(rescinded) = event {
                    let offers = rescinded.offers.iter().filter_map(|id| before.offers.get(id));
                    state.offers.extend(offers.map(|offer| (offer.id, offer.clone())));
                }
            },
            Self::TurnsForgotten => |_, _, state, _| state.book.turns = Turns::default(),
            Self::OffersNotRetold => |_, event, _, effects| {
                if matches!(event, Event::FrameworkResubscribed(_)) {
                    effects.retain(|effect| !is_offers(effect));
                }
            },
            Self::ReservationLeaked => |before, event, state, _| {
                if matches!(event, Event::AgentUnregistered(_) | Event::AgentUnreachable(_)) {
                    state.book.reserved = before.book.reserved.clone();
                }
            },
            Self::UpdateToldAgain => |_, event, state, effects| {
                if let Event::FrameworkResubscribed(back) = event {
                    let tasks = state.tasks.values().filter(|task| task.key.framework == back.id);
                    effects.extend(tasks.filter_map(|task| resent_update(state, task)));
                }
            },
            Self::KillsNotOwed => |_, event, _, effects| {
                if matches!(event, Event::AgentReregistered(_)) {
                    let is_kill = |it: &_| matches!(it, Directive::Kill { .. });
                    effects.retain(|effect| !directive(effect).is_some_and(is_kill));
                }
            },
            Self::ShutdownsNotOwed => |_, event, _, effects| {
                if matches!(event, Event::AgentReregistered(_)) {
                    let is_end = |it: &_| matches!(it, Directive::ShutdownFramework { .. });
                    effects.retain(|effect| !directive(effect).is_some_and(is_end));
                }
            },
            Self::FrameworkReturns => |before, event, state, _| {
                if let Event::FrameworkRemoved(removed) = event
                    && let Some(framework) = before.frameworks.get(&removed.id)
                {
                    state.framework_ids.remove(&framework.wire_id);
                }
            },
            _ => return None,
        })
    }
}

/// Returns the event, unless it is lost.
fn without(is_lost: bool, event: Event) -> Vec<Event> {
    if is_lost { Vec::new() } else { vec![event] }
}

/// Extends each offer that is the only one of its agent to all of the agent's free resources.
fn extend_to_all_free(state: &State, mut made: OffersMade) -> OffersMade {
    let agents: Vec<_> = made.offers.iter().map(|offer| offer.agent).collect();
    for offer in &mut made.offers {
        let is_only = agents.iter().filter(|agent| **agent == offer.agent).count() == 1;
        let is_open = |resource: &Resource| !resource.revocable && resource.reservations.is_empty();
        let agent = state.agents.get(&offer.agent).filter(|_| is_only);
        if let Some(agent) = agent
            && offer.resources.iter().all(is_open)
        {
            offer.resources = agent.free().filtered(is_open);
        }
    }
    made
}

/// Repeats a task's last update, although its framework has acknowledged it.
fn resent_update(state: &State, task: &Task) -> Option<Effect> {
    let session = state.frameworks.get(&task.key.framework)?.session()?;
    let is_acknowledged = |status: &&Arc<Status>| status.update == task.acknowledged;
    let message = FrameworkMessage::Updated(TaskUpdate {
        task: task.key.task.clone(),
        agent: Some(NamedAgent::Ours(task.agent)),
        executor: task.executor.clone(),
        status: task.statuses.last().filter(is_acknowledged)?.clone(),
    });
    Some(Effect::Framework { to: task.key.framework, session, message })
}

fn acknowledgement(state: &State, task: &Task) -> Option<Effect> {
    let directive = Directive::Acknowledge {
        framework: state.frameworks.get(&task.key.framework)?.wire_id.clone(),
        task: task.key.task.clone(),
        update: task.statuses.last()?.update?,
    };
    Some(Effect::Agent {
        to: task.agent,
        session: state.agents.get(&task.agent)?.session()?,
        directive,
    })
}

fn is_offers(effect: &Effect) -> bool {
    matches!(effect, Effect::Framework { message: FrameworkMessage::Offers(_), .. })
}

fn directive(effect: &Effect) -> Option<&Directive> {
    match effect {
        Effect::Agent { directive, .. } => Some(directive),
        Effect::Framework { .. } | Effect::Operators(_) => None,
    }
}
