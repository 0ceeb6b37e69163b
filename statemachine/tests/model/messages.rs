//! Messages to clients, reduced to the fields that the model predicts.

use statemachine::{
    AgentId, Directive, Effect, FrameworkId, FrameworkMessage, Session, State, TaskState, UpdateId,
};

use crate::amounts::Amounts;

/// The recipient of a message, with its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Recipient {
    Framework(FrameworkId, Session),
    Agent(AgentId, Session),
}

/// A message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Message {
    Offers(Vec<u64>),
    Rescinded(u64),
    /// An inverse offer for an agent.
    InverseOffered(AgentId, i64),
    InverseOfferRescinded(AgentId),
    Updated {
        task: String,
        state: TaskState,
        reason: Option<i32>,
        update: Option<UpdateId>,
    },
    Failed(AgentId, Option<String>),
    Error,
    Closed,
    Launch(FrameworkId, Vec<String>),
    Kill(FrameworkId, String),
    Acknowledge(String, UpdateId),
    ShutdownFramework(String),
    ShutdownExecutor(FrameworkId, String),
    Leave,
    Total(Amounts),
    Missing(FrameworkId, Vec<String>),
}

/// Converts effects to the model's messages, omitting those that it does not predict. The previous state `before`
/// identifies the agent of a rescinded inverse offer.
pub(crate) fn read(effects: &[Effect], before: &State) -> Vec<(Recipient, Message)> {
    let mut messages = Vec::new();
    for effect in effects {
        match effect {
            Effect::Framework { to, session, message } => {
                let recipient = Recipient::Framework(*to, *session);
                messages.extend(
                    from_framework_message(message, before).into_iter().map(|it| (recipient, it)),
                );
            }
            Effect::Agent { to, session, directive } => {
                let recipient = Recipient::Agent(*to, *session);
                messages.extend(from_directive(directive).map(|it| (recipient, it)));
            }
            Effect::Operators(_) => {}
        }
    }
    messages.sort();
    messages
}

fn from_framework_message(message: &FrameworkMessage, before: &State) -> Vec<Message> {
    vec![match message {
        FrameworkMessage::Offers(offers) => {
            Message::Offers(offers.iter().map(|it| it.id.0).collect())
        }
        FrameworkMessage::Rescinded(offer) => Message::Rescinded(offer.0),
        FrameworkMessage::Updated(update) => Message::Updated {
            task: update.task.to_string(),
            state: update.status.state,
            reason: update.status.reason.map(|reason| reason.0),
            update: update.status.update,
        },
        FrameworkMessage::Failed { agent, executor } => {
            Message::Failed(*agent, executor.as_ref().map(|(id, _)| id.to_string()))
        }
        FrameworkMessage::Failure(_) => Message::Error,
        FrameworkMessage::Closed => Message::Closed,
        FrameworkMessage::InverseOffers(offers) => {
            let convert = |it: &statemachine::maintenance::InverseOffer| {
                Message::InverseOffered(it.agent, it.unavailability.start_ns)
            };
            return offers.iter().map(convert).collect();
        }
        FrameworkMessage::InverseRescinded(offer) => {
            let (agent, _) = before.maintenance.offers[offer];
            Message::InverseOfferRescinded(agent)
        }
        FrameworkMessage::OperationUpdated(_) | FrameworkMessage::Message { .. } => {
            return Vec::new();
        }
    }]
}

fn from_directive(directive: &Directive) -> Option<Message> {
    Some(match directive {
        Directive::Launch(task, _) => {
            Message::Launch(task.key.framework, vec![task.key.task.to_string()])
        }
        Directive::LaunchGroup(tasks, _) => {
            let ids = tasks.iter().map(|task| task.key.task.to_string()).collect();
            Message::Launch(tasks[0].key.framework, ids)
        }
        Directive::Kill { framework, task, .. } => Message::Kill(*framework, task.to_string()),
        Directive::Acknowledge { task, update, .. } => {
            Message::Acknowledge(task.to_string(), *update)
        }
        Directive::ShutdownFramework { framework, .. } => {
            Message::ShutdownFramework(framework.to_string())
        }
        Directive::ShutdownExecutor { framework, executor, .. } => {
            Message::ShutdownExecutor(*framework, executor.to_string())
        }
        Directive::Leave { .. } => Message::Leave,
        Directive::Resources { total, .. } => Message::Total(Amounts::of(total)),
        Directive::Reconcile { framework, tasks } => {
            let ids = tasks.iter().map(|(task, _)| task.to_string()).collect();
            Message::Missing(*framework, ids)
        }
        Directive::FrameworkChanged(_) | Directive::Draining(_) | Directive::Message { .. } => {
            return None;
        }
    })
}
