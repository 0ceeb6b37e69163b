//! Derives from the state which messages to resend when a framework or agent reconnects. There is no separate
//! queue for a crash to lose.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::effect::{Directive, Effect, FrameworkMessage};
use crate::framework::Framework;
use crate::id::{AgentId, EventNumber, ExecutorKey, FrameworkId, TaskKey};
use crate::state::State;
use crate::status::TaskState;
use crate::task::Task;
use crate::time::Time;

/// What a framework that has just resubscribed is owed: the updates of operations and tasks that it
/// has not acknowledged, and what nobody acknowledges: ends of executors while it was away, what the
/// master itself has said of operations and tasks since it subscribed the last time, and refusals that
/// it may not have read (gaps 26 to 28). And the offers it holds.
pub(crate) fn for_framework(
    state: &State,
    framework: FrameworkId,
    since: Option<Time>,
    effects: &mut Vec<Effect>,
) {
    let Some(subscribed) = state.frameworks.get(&framework) else {
        return;
    };
    for followed in state.operations_of(framework).filter(|it| it.finished_at.is_some()) {
        let update = FrameworkMessage::OperationUpdated(followed.status());
        state.tell(framework, update, effects);
    }
    for task in state.tasks_of(framework) {
        if let Some(pending) = &task.pending {
            state.tell(framework, task.message(pending), effects);
        }
    }
    for (agent, executor, status) in &subscribed.unheard {
        let executor = Some((executor.clone(), *status));
        state.tell(framework, FrameworkMessage::Failed { agent: *agent, executor }, effects);
    }
    if let Some(since) = since {
        for message in said_by_master(state, subscribed, since) {
            state.tell(framework, message, effects);
        }
    }
    for message in subscribed.unread(state) {
        state.tell(framework, message, effects);
    }
    // the offers come last: who answers one has read all of the above
    let offers: Vec<_> =
        subscribed.offers.iter().filter_map(|offer| state.offers.get(offer)).cloned().collect();
    if !offers.is_empty() {
        state.tell(framework, FrameworkMessage::Offers(offers), effects);
    }
    let inverse = state.inverse_offers(framework);
    if !inverse.is_empty() {
        state.tell(framework, FrameworkMessage::InverseOffers(inverse), effects);
    }
}

/// What the master has last said of a framework's operations and tasks, since then.
fn said_by_master(state: &State, framework: &Framework, since: Time) -> Vec<FrameworkMessage> {
    let pending = state.operations_of(framework.id).filter(|it| it.finished_at.is_none());
    let lost = pending.filter(|it| {
        let agent = state.agents.get(&it.agent);
        agent.and_then(|agent| agent.unreachable_since).is_some_and(|at| at >= since)
    });
    let said_of_operations = lost.map(|it| FrameworkMessage::OperationUpdated(it.unreachable()));
    // an id may be in use again by now
    let over = framework.completed.iter().filter(|task| !state.tasks.contains_key(&task.key));
    let tasks = over.chain(state.tasks_of(framework.id));
    let said_of_tasks = tasks.filter_map(|task| {
        let status = task.statuses.last().filter(|status| status.update.is_none())?;
        (status.at >= since).then(|| task.message(status))
    });
    said_of_operations.chain(said_of_tasks).collect()
}

/// What an agent that has just (re)registered is owed, in the order of its numbers: its resources,
/// launches that it has not taken, kills and shutdowns that are not done.
pub(crate) fn for_agent(
    state: &State,
    id: AgentId,
    last_launch: EventNumber,
    effects: &mut Vec<Effect>,
) {
    let Some(agent) = state.agents.get(&id) else {
        return;
    };
    let number = state.cluster.events;
    state.direct(id, agent.resources_directive(number), effects);
    if agent.drain.is_some() {
        state.direct(id, Directive::Draining(agent.drain.clone()), effects);
    }
    let mut tasks: Vec<_> = agent.tasks.iter().filter_map(|key| state.tasks.get(key)).collect();
    tasks.sort_by_key(|task| task.launched);
    let owed: Vec<_> = tasks
        .iter()
        .filter(|task| !was_taken(task, last_launch) && !task.state.is_terminal())
        .map(|task| Arc::clone(task))
        .collect();
    for together in owed.chunk_by(|one, next| one.launched == next.launched) {
        if let Some(directive) = launch_directive(state, together) {
            state.direct(id, directive, effects);
        }
    }
    for task in tasks.iter().filter(|task| !task.state.is_terminal()) {
        if let Some(directive) = state.kill_directive(task) {
            state.direct(id, directive, effects);
        }
    }
    for executor in state.executors_on(id) {
        if let Some(number) = executor.shutdown {
            let (framework, executor) = (executor.key.framework, executor.key.executor.clone());
            let directive = Directive::ShutdownExecutor { framework, executor, number };
            state.direct(id, directive, effects);
        }
    }
    for lingering in agent.lingering.values() {
        let framework = lingering.wire_id.clone();
        state.direct(id, Directive::ShutdownFramework { framework, number }, effects);
    }
}

/// Whether an agent has had a task: by its number, or because it has said something of it. Then an older copy of what the
/// agent remembers was put in place of the newer one, and the task must not run again.
fn was_taken(task: &Task, last_launch: EventNumber) -> bool {
    task.launched <= last_launch || task.statuses.iter().any(|status| status.update.is_some())
}

/// What starts tasks that were launched by one event.
fn launch_directive(state: &State, together: &[Arc<Task>]) -> Option<Directive> {
    let first = together.first()?;
    let executor = first.executor.clone().and_then(|executor| {
        let key = ExecutorKey { agent: first.agent, framework: first.key.framework, executor };
        state.executors.get(&key).cloned()
    });
    Some(if first.grouped {
        Directive::LaunchGroup(together.to_vec(), executor)
    } else {
        Directive::Launch(Arc::clone(first), executor)
    })
}

/// What to ask an agent about: tasks that it took the launch of but did not name among `reported`
/// (semantics 226).
pub(crate) fn missing(
    state: &State,
    id: AgentId,
    reported: &BTreeSet<TaskKey>,
    last_launch: EventNumber,
) -> Vec<Directive> {
    let Some(agent) = state.agents.get(&id) else {
        return Vec::new();
    };
    let mut missing: BTreeMap<FrameworkId, Vec<_>> = BTreeMap::new();
    for key in agent.tasks.iter().filter(|key| !reported.contains(*key)) {
        let Some(task) = state.tasks.get(key) else {
            continue;
        };
        if was_taken(task, last_launch) && !task.state.is_terminal() {
            // an unreachable task ran when it was last heard of
            let lost = task.state == TaskState::Unreachable;
            let state = if lost { TaskState::Running } else { task.state };
            missing.entry(key.framework).or_default().push((key.task.clone(), state));
        }
    }
    missing
        .into_iter()
        .map(|(framework, tasks)| Directive::Reconcile { framework, tasks })
        .collect()
}

#[cfg(test)]
mod tests {
    use crate::agent::MarkGone;
    use crate::framework::Disconnect;
    use crate::id::OfferId;
    use crate::offer::{Decline, Operation};
    use crate::operation::{OperationState, Request};
    use crate::status::Reason;
    use crate::testing::{World, command_task, reserved, resources, told_states};

    use super::*;

    const AGENT: AgentId = AgentId(0);

    /// A framework with a running task, and an operation that its agent has not confirmed.
    fn busy() -> (World, FrameworkId) {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["a"]);
        let reserve = Request::Reserve(Ok(reserved(&resources("cpus:1"), "a")));
        let operations = vec![
            Operation::Launch(vec![command_task("t", AGENT, "cpus:1;mem:64")]),
            Operation::Convert(reserve, Some("o".into())),
        ];
        world.operate(framework, operations);
        world.update(framework, "t", TaskState::Running, 1).expect("taken");
        world.acknowledge(framework, "t", 1);
        (world, framework)
    }

    fn leave(world: &mut World, framework: FrameworkId) {
        let session = world.state.frameworks[&framework].session().expect("connected");
        world.must(Disconnect { framework, session });
        world.pass_ms(1);
    }

    fn lose_agent(world: &mut World) {
        world.disconnect(AGENT);
        world.pass_ms(600_000);
    }

    /// What a framework hears of its task and of its operation when it subscribes again.
    fn heard(world: &mut World) -> (Vec<(TaskState, Reason)>, Vec<OperationState>) {
        world.sent();
        let mut again = world.subscription(Some("c-0000"), &["a"]);
        again.description.failover_timeout_ms = 3_600_000;
        let framework = world.subscribe(again);
        let told = world.told(framework);
        let operations = told.iter().filter_map(|message| match message {
            FrameworkMessage::OperationUpdated(update) => Some(update.state),
            _ => None,
        });
        (told_states(&told), operations.collect())
    }

    const NOTHING: (Vec<(TaskState, Reason)>, Vec<OperationState>) = (Vec::new(), Vec::new());

    /// gaps 27, 28: of what the master says by itself nothing is lost on those who were away.
    #[test]
    fn who_was_away_hears_what_the_master_said_meanwhile() {
        let unreachable = (TaskState::Unreachable, Reason::AGENT_REMOVED);
        let gone = (TaskState::GoneByOperator, Reason::AGENT_REMOVED_BY_OPERATOR);
        let (mut world, framework) = busy();
        assert_eq!(heard(&mut world), NOTHING, "it has heard all there is");
        leave(&mut world, framework);
        lose_agent(&mut world);
        let lost = (vec![unreachable], vec![OperationState::Unreachable]);
        world.pass_ms(1);
        assert_eq!(heard(&mut world), lost);
        assert_eq!(heard(&mut world), NOTHING, "once");
        leave(&mut world, framework);
        world.must(MarkGone { agent: AGENT });
        world.pass_ms(1);
        let never = vec![OperationState::GoneByOperator];
        assert_eq!(heard(&mut world), (vec![gone], never.clone()));
        leave(&mut world, framework);
        assert_eq!(heard(&mut world), (vec![], never), "until it has answered a later offer");
        world.agent("cpus:4;mem:4096");
        world.allocate();
        let offers = world.offers(framework);
        world.must(Decline { framework, offers, refuse_seconds: None });
        leave(&mut world, framework);
        assert_eq!(heard(&mut world), NOTHING);
    }

    /// gaps 28: nobody knows when a scheduler that hangs has stopped to listen.
    #[test]
    fn who_did_not_hang_up_hears_it_again() {
        let (mut world, _) = busy();
        world.pass_ms(1);
        world.must(MarkGone { agent: AGENT });
        let gone = (TaskState::GoneByOperator, Reason::AGENT_REMOVED_BY_OPERATOR);
        assert_eq!(heard(&mut world).0, [gone]);
    }

    /// Refuses a task and an operation, both for a fault of their own.
    fn refuse(world: &mut World, framework: FrameworkId) {
        let unreserve = Request::Unreserve(Ok(reserved(&resources("cpus:99"), "a")));
        let operations = vec![
            Operation::Launch(vec![command_task("greedy", AGENT, "cpus:99")]),
            Operation::Convert(unreserve, Some("wrong".into())),
        ];
        world.operate(framework, operations);
    }

    /// gaps 28: nobody acknowledges a refusal, but who answers a later offer has read it.
    #[test]
    fn refusals_are_told_again_until_they_are_read() {
        let (mut world, framework) = busy();
        refuse(&mut world, framework);
        let refused = (TaskState::Error, Reason::TASK_INVALID);
        for _ in 0..2 {
            leave(&mut world, framework);
            let told = (vec![refused], vec![OperationState::Error]);
            assert_eq!(heard(&mut world), told, "it may have crashed again");
        }
        world.allocate();
        let offers = world.offers(framework);
        world.must(Decline { framework, offers, refuse_seconds: None });
        leave(&mut world, framework);
        assert_eq!(heard(&mut world), NOTHING);
    }

    /// gaps 28: what became of the second try counts.
    #[test]
    fn a_refusal_is_not_told_again_once_its_id_was_of_use() {
        let mut world = World::new();
        world.settings.retention.completed_tasks_per_framework = 0;
        world.lead(2);
        world.agent("cpus:4;mem:4096");
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["a"]);
        world.allocate();
        let offers = world.offers(framework);
        let ask = |world: &mut World, offer: OfferId, cpus: &str| {
            let agent = world.state.offers[&offer].agent;
            let reserve = Request::Reserve(Ok(reserved(&resources(cpus), "a")));
            let operations = vec![
                Operation::Launch(vec![command_task("t", agent, cpus)]),
                Operation::Convert(reserve, Some("o".into())),
            ];
            world.accept(framework, &[offer], operations);
        };
        ask(&mut world, offers[0], "cpus:99");
        assert_eq!(told_states(&world.told(framework)), [(TaskState::Error, Reason::TASK_INVALID)]);
        // a refusal is read with the next offer: these two were made together
        ask(&mut world, offers[1], "cpus:1");
        world.pass_ms(1);
        assert_eq!(heard(&mut world), NOTHING, "both are under way");
        world.update(framework, "t", TaskState::Finished, 1).expect("taken");
        world.acknowledge(framework, "t", 1);
        world.settle(framework, "o");
        assert_eq!(heard(&mut world), NOTHING, "both are over");
    }

    /// gaps 28: a change of leader is an absence as well.
    #[test]
    fn who_comes_back_to_a_new_leader_hears_what_it_said() {
        let gone = (TaskState::GoneByOperator, Reason::AGENT_REMOVED_BY_OPERATOR);
        for absent_ms in [0, 31_000] {
            let (mut world, _) = busy();
            world.pass_ms(1);
            world.lead(2);
            world.must(MarkGone { agent: AGENT });
            world.pass_ms(absent_ms);
            assert_eq!(heard(&mut world).0, [gone], "after {absent_ms} ms");
        }
    }
}
