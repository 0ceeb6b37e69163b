//! Delivers committed replies and effects to open streams. The leader sends from nowhere else.

use std::sync::Arc;

use bytes::Bytes;
use protocol::agents::{self, ToAgent, to_agent};
use protocol::media::ContentType;
use protocol::v1::{self, TaskStatus};
use protocol::{json, recordio};
use statemachine::agent::Destroyed;
use statemachine::resources::Resources;
use statemachine::task::{Executor, Task};
use statemachine::{
    AgentId, Directive, Effect, EventNumber, FrameworkId, Rejection, Reply, Session, State, TaskId,
    TaskKey, TaskState,
};
use tokio::sync::mpsc;

use crate::leader::{Decided, Outgoing, Release, ReplyTo};
use crate::service::master::Master;
use crate::service::scheduler::events;
use crate::views::operator;
use crate::wire::convert::kill::kill;
use crate::wire::convert::launch::LaunchEncoder;
use crate::wire::convert::{agent, framework, resources, task, time_info};

/// Interval between heartbeats on scheduler and operator streams.
pub(crate) const HEARTBEAT_SECONDS: f64 = 15.0;

/// Delivers the leader's releases in order, until the leader task ends.
pub(crate) async fn send(master: Arc<Master>, mut outgoing: mpsc::Receiver<Outgoing>) {
    let mut previous = None;
    while let Some(next) = outgoing.recv().await {
        match next {
            Outgoing::Release(term, release) => {
                master.modules.report_lost_agents(&mut previous, &release.state);
                release_all(&master, term, *release);
                master.counters.meter.unsent.fall();
            }
            Outgoing::Lost => {
                previous = None;
                master.streams.end_all();
            }
        }
    }
}

fn release_all(master: &Master, term: u64, release: Release<ReplyTo>) {
    let (mut listeners, mut launches) = (Vec::new(), LaunchEncoder::new(&release.state));
    for Decided { ticket, outcome, effects, order } in release.decided {
        match ticket {
            Some(ReplyTo::Operator(session, caller)) => listeners.push((session, caller)),
            // Its only effect is the directive that the agent already has.
            Some(ReplyTo::Acknowledgement { is_forwarded: true }) => continue,
            Some(ticket) => reply(master, &release.state, term, ticket, outcome),
            None => {}
        }
        for effect in effects {
            dispatch(master, &release.state, &mut launches, effect);
        }
        if let Some((session, order)) = order {
            master.streams.order(session, *order);
        }
    }
    // The state includes this whole release, so a subscriber's events start after it.
    for (session, caller) in listeners {
        master.streams.listen(session);
        // The operator may have disconnected.
        let _ = caller.send(release.state.clone());
    }
}

/// Delivers the outcome of a command to its sender.
fn reply(
    master: &Master,
    state: &State,
    term: u64,
    ticket: ReplyTo,
    outcome: Result<Reply, Rejection>,
) {
    match (ticket, outcome) {
        (ReplyTo::Discard | ReplyTo::Acknowledgement { .. } | ReplyTo::Operator(..), _) => {}
        // The caller may have disconnected.
        (ReplyTo::Caller(caller), outcome) => drop(caller.send(outcome)),
        (ReplyTo::Committed(completion), _) => (completion.0)(),
        (ReplyTo::Scheduler(session), Ok(Reply::Subscribed(framework, wire_id))) => {
            master.counters.retain(state);
            events::subscribed(master, session, framework, &wire_id);
        }
        // Two copies have subscribed at the same time. An ERROR would abort this one, whose retry gets the cause.
        (ReplyTo::Scheduler(session), Err(Rejection::FrameworkInUse { .. })) => {
            master.streams.end(session);
        }
        (ReplyTo::Scheduler(session), outcome) => {
            let message = outcome.err().map_or_else(String::new, |rejection| rejection.to_string());
            events::fail(master, session, message);
        }
        (ReplyTo::Agent { session, .. }, Ok(Reply::Registered(agent))) => {
            registered(master, state, (session, term), agent);
        }
        (ReplyTo::Agent { session, address, id }, outcome) => {
            if let Err(reason) = outcome {
                master.rejected_agents.log(&address, &id, &reason.to_string());
                if matches!(reason, Rejection::InventoryRequired(_)) {
                    let request = agents::InventoryRequest {};
                    direct(master, session, to_agent::Message::InventoryRequest(request));
                }
                direct(master, session, refused(&reason));
            }
            master.streams.end(session);
        }
        (ReplyTo::UnregisteringAgent(session), outcome) => {
            if outcome.is_ok() {
                let unregistered = agents::Unregistered {};
                direct(master, session, to_agent::Message::Unregistered(unregistered));
            }
            master.streams.end(session);
        }
        (ReplyTo::Leader(term), Ok(_)) => master.leadership.serve(term),
        (ReplyTo::Leader(_), Err(rejection)) => {
            tracing::error!(%rejection, "cannot start the leader's term");
        }
    }
}

fn registered(master: &Master, state: &State, (session, term): (Session, u64), agent: AgentId) {
    if !master.streams.registered(session, agent) {
        let cause = statemachine::agent::Cause::Closed;
        master.ended(session, statemachine::agent::Disconnect { agent, session, cause });
        return;
    }
    let welcome = agents::Welcome {
        cluster_id: state.cluster.id.to_string(),
        agent_id: state.agent_text(agent),
        term: state.cluster.fencing_token().max(term),
        ping_interval_ms: master.config.agent_ping_timeout.as_millis() as u64,
        ping_timeout_ms: master.config.ping_timeout().as_millis() as u64,
        masters: master.addresses(),
        hostname: master.config.public_hostname(),
    };
    direct(master, session, to_agent::Message::Welcome(welcome));
}

pub(crate) fn refused(reason: &Rejection) -> to_agent::Message {
    let gone = matches!(reason, Rejection::AgentGone(_));
    let shutdown =
        gone || matches!(reason, Rejection::AgentUnknown(_) | Rejection::AgentDismissed(_));
    let reason = reason.to_string();
    to_agent::Message::Refused(agents::Refused { reason, shutdown, gone })
}

fn dispatch(master: &Master, state: &State, launches: &mut LaunchEncoder<'_>, effect: Effect) {
    match effect {
        Effect::Framework { to, session, message } => {
            events::deliver(master, state, to, session, message);
        }
        Effect::Agent { session, directive, .. } => {
            if let Directive::Launch(task, executor) = &directive
                && let Some(message) = launches.encode(task, executor.as_deref())
            {
                return master.streams.direct_encoded(session, message);
            }
            let is_last = matches!(directive, Directive::Leave { .. });
            direct(master, session, directive_message(state, directive));
            if is_last {
                master.streams.end(session);
            }
        }
        Effect::Operators(message) => {
            if !master.streams.has_operators() {
                return;
            }
            if let Some(event) = operator::event(state, &message) {
                master.streams.broadcast(|content_type, permissions| {
                    let visible = permissions.filter_event(state, &message, event.clone())?;
                    Some(record(content_type, &visible))
                });
            }
        }
    }
}

pub(crate) fn directive_message(state: &State, directive: Directive) -> to_agent::Message {
    let wire_id = |framework: FrameworkId| {
        let framework = state.frameworks.get(&framework);
        framework.map_or_else(String::new, |framework| framework.wire_id.to_string())
    };
    match directive {
        Directive::Launch(started, executor) => {
            let framework = state.frameworks.get(&started.key.framework);
            to_agent::Message::Launch(Box::new(agents::Launch {
                index: started.launched.0,
                framework: framework.map(|it| framework::write(it)),
                task: Some(task::write_info(&started, executor.as_deref())),
                starts_executor: Some(started.starts(executor.as_deref())),
            }))
        }
        Directive::LaunchGroup(tasks, executor) => {
            let group = launch_group(state, &tasks, executor.as_deref());
            to_agent::Message::LaunchGroup(Box::new(group))
        }
        Directive::Kill { framework, task, policy, max_grace_ns } => {
            let key = TaskKey { framework, task };
            let known = state.tasks.get(&key).map(AsRef::as_ref);
            let ids = (wire_id(framework), key.task.to_string());
            to_agent::Message::Kill(kill(ids, known, &policy, max_grace_ns))
        }
        Directive::Leave { reason } => refused(&reason),
        Directive::Acknowledge { framework, task, update } => {
            to_agent::Message::Acknowledge(agents::Acknowledge {
                framework_id: framework.to_string(),
                task_id: task.to_string(),
                uuid: Bytes::copy_from_slice(&update.0),
            })
        }
        Directive::Message { framework, executor, data } => {
            let (framework_id, executor_id) = (wire_id(framework), executor.to_string());
            let message = agents::FrameworkMessage { framework_id, executor_id, data };
            to_agent::Message::FrameworkMessage(message)
        }
        Directive::ShutdownExecutor { framework, executor, number } => {
            to_agent::Message::ShutdownExecutor(agents::ShutdownExecutor {
                framework_id: wire_id(framework),
                executor_id: executor.to_string(),
                index: number.0,
            })
        }
        Directive::ShutdownFramework { framework, number } => {
            let framework_id = framework.to_string();
            let shutdown = agents::ShutdownFramework { framework_id, index: number.0 };
            to_agent::Message::ShutdownFramework(shutdown)
        }
        Directive::Reconcile { framework, tasks } => {
            to_agent::Message::Reconcile(reconcile(state, framework, &tasks))
        }
        Directive::FrameworkChanged(id) => {
            let framework = state.frameworks.get(&id).map(|it| framework::write(it));
            let changed = agents::FrameworkInfoChanged { framework };
            to_agent::Message::FrameworkInfoChanged(Box::new(changed))
        }
        Directive::Draining(drain) => to_agent::Message::Draining(agents::Draining {
            config: drain.as_ref().map(agent::drain_config),
            started: drain.map(|drain| time_info(drain.started_at)),
        }),
        Directive::Resources { total, destroyed, number } => {
            to_agent::Message::Resources(write_resources(&total, &destroyed, number))
        }
    }
}

fn write_resources(
    total: &Resources,
    destroyed: &Destroyed,
    number: EventNumber,
) -> agents::Resources {
    let destroyed = destroyed.iter().map(|((role, id), number)| agents::DestroyedVolume {
        role: role.to_string(),
        id: id.to_string(),
        index: number.0,
    });
    let destroyed = destroyed.collect();
    agents::Resources { index: number.0, total: resources::write(total, None), destroyed }
}

fn launch_group(
    state: &State,
    tasks: &[Arc<Task>],
    executor: Option<&Executor>,
) -> agents::LaunchGroup {
    let Some(first) = tasks.first() else { return agents::LaunchGroup::default() };
    let framework = state.frameworks.get(&first.key.framework);
    agents::LaunchGroup {
        index: first.launched.0,
        framework: framework.map(|it| framework::write(it)),
        executor: task::write_executor_of(first, executor),
        tasks: tasks.iter().map(|task| task::write_grouped(task)).collect(),
        starts_executor: first.starts(executor),
    }
}

fn reconcile(
    state: &State,
    framework: FrameworkId,
    tasks: &[(TaskId, TaskState)],
) -> agents::Reconcile {
    let known = state.frameworks.get(&framework);
    agents::Reconcile {
        framework_id: known.map_or_else(String::new, |known| known.wire_id.to_string()),
        partition_aware: known.is_some_and(|known| known.description.is_partition_aware()),
        tasks: tasks
            .iter()
            .map(|(task, state)| TaskStatus {
                task_id: v1::TaskId::from(&**task),
                state: *state as i32,
                ..TaskStatus::default()
            })
            .collect(),
    }
}

/// Encodes one RecordIO record.
pub(crate) fn record<M>(content_type: ContentType, message: &M) -> Bytes
where
    M: json::JsonMessage + serde::Serialize + prost::Message,
{
    recordio::encode(&content_type.encode(message))
}

pub(crate) fn direct(master: &Master, session: Session, message: to_agent::Message) {
    master.streams.direct(session, &ToAgent { message: Some(message) });
}
