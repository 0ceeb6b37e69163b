//! Executes a plan, heals all faults, and checks that all work finishes.

use std::panic::{self, AssertUnwindSafe};

use statemachine::invariants::Violation;
use statemachine::resources::Resource;
use statemachine::task::Task;
use statemachine::{AgentId, State};

use crate::bug::Bug;
use crate::client::{definition, job_owner};
use crate::invariants::conditions;
use crate::plan::{Plan, Shape};
use crate::trace::Trace;
use crate::world::World;

/// Virtual time within which all schedulers reach their goals once all faults have ended, excluding task run time.
const FINISH_MS: u64 = 240_000;
/// The time that each task of an agent may add to that.
const TASK_MS: u64 = 3_000;
/// Virtual time within which the cluster is empty once all schedulers have left.
const LEAVE_MS: u64 = 60_000;
/// Virtual time within which even a condition that has recurred often ends after that.
const CLEAR_MS: u64 = 120_000;

/// Virtual time within which a leader serves and all members catch up once the faults are over.
const RECOVER_MS: u64 = 30_000;

/// The result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The first violation, if any.
    pub violation: Option<Violation>,
    /// Virtual milliseconds.
    pub simulated_ms: u64,
    /// Committed events that were checked.
    pub events: u64,
    /// Containers that were started.
    pub launches: usize,
    /// Lines of the trace.
    pub lines: u64,
    /// The trace, if it was kept.
    pub trace: Vec<String>,
}

/// Runs `plan`, with a planted bug if there is one. `keep` retains the trace.
pub fn run(plan: &Plan, bug: Option<Bug>, keep: bool) -> Outcome {
    run_until(plan, bug, keep, u64::MAX)
}

/// Like [`run`], but stops without a violation at virtual time `end_ms`.
pub(crate) fn run_until(plan: &Plan, bug: Option<Bug>, keep: bool, end_ms: u64) -> Outcome {
    let mut world = World::new(plan, bug, Trace::new(keep));
    execute(&mut world, end_ms);
    outcome(world)
}

/// Runs `plan` to its end despite violations, and returns the first of each invariant.
pub fn violations(plan: &Plan) -> Vec<Violation> {
    let mut world = World::new(plan, None, Trace::new(false));
    world.env.oracle.tolerated = Some(Vec::new());
    execute(&mut world, u64::MAX);
    world.env.oracle.tolerated.unwrap_or_default()
}

fn execute(world: &mut World, end_ms: u64) {
    let bug = world.env.bug;
    statemachine::mutation::plant(bug.and_then(Bug::mutation));
    agent_core::testing::plant(bug.map(Bug::name));
    scheduler_core::PLANTED.set(bug.map(Bug::name));
    let result = panic::catch_unwind(AssertUnwindSafe(|| simulate(world, end_ms)));
    if result.is_err() {
        // Report the panic as a violation, so that its seed is named. Its message is already printed.
        world.env.oracle.fail("nothing panics", format!("after {} ms", world.env.now));
    }
    for master in &mut world.quorum.masters {
        master.crash(&mut world.env);
    }
    journal::runtime::install(None);
}

fn simulate(world: &mut World, end_ms: u64) -> Option<()> {
    let phase = |world: &mut World, limit_ms: u64, done: &dyn Fn(&World) -> bool| {
        let limit_ms = world.env.now.saturating_add(limit_ms).min(end_ms);
        until(world, |world| done(world) || world.env.now > limit_ms);
        (world.env.now <= end_ms).then(|| done(world))
    };
    phase(world, u64::MAX, &|world| world.env.healed)?;
    let committed = world.env.oracle.committed();
    let is_recovered = |world: &World| {
        let quorum = &world.quorum;
        let mut staying = quorum
            .voters
            .iter()
            .filter(|id| quorum.change.is_none_or(|it| it.leaves != Some(**id)));
        quorum.leader().is_some()
            && staying.all(|id| quorum.masters[usize::from(*id)].applied() >= committed)
    };
    if !phase(world, RECOVER_MS, &is_recovered)? {
        let masters: Vec<_> =
            world.quorum.masters.iter().map(|it| (it.term(), it.applied())).collect();
        world.env.oracle.fail(
            "the quorum recovers once all faults are over",
            format!("leading terms and applied entries: {masters:?}"),
        );
    }
    if !phase(world, FINISH_MS + work_ms(world.plan.shape), &is_finished)? {
        let text = unfinished(world);
        for path in ["services", "volumes", "undefined"] {
            let body = world.quorum.leader().and_then(|leader| leader.read_workloads(path));
            let body = body.unwrap_or_default();
            world.env.note(format_args!("GET {path}: {}", String::from_utf8_lossy(&body)));
        }
        world.env.oracle.fail("everything finishes once all faults are over", text);
    }
    for scheduler in &mut world.schedulers {
        scheduler.leaving = true;
    }
    if !phase(world, LEAVE_MS, &is_empty)? {
        let text = left_over(world);
        world.env.oracle.fail("nothing is left when all frameworks are removed", text);
    }
    let mismatch = |world: &World| {
        let env = &world.env;
        conditions::mismatch(
            env.oracle.services.state(),
            env.oracle.state(),
            env.storage.hangs_verification(),
        )
    };
    phase(world, CLEAR_MS, &|world| mismatch(world).is_none())?;
    if let Some(text) = mismatch(world) {
        world.env.oracle.fail("conditions end once all faults are over", text);
    }
    Some(())
}

/// Returns the run time of all tasks if agents run them one by one.
fn work_ms(shape: Shape) -> u64 {
    let tasks = u64::from(shape.schedulers) * u64::from(shape.tasks);
    TASK_MS * tasks / u64::from(shape.agents).max(1)
}

/// Steps until `done` or a violation. `done` may be slow, so it is polled at intervals.
fn until(world: &mut World, done: impl Fn(&World) -> bool) {
    let mut poll_at = 0;
    while world.env.oracle.violation.is_none() {
        if world.env.now >= poll_at {
            if done(world) {
                return;
            }
            poll_at = world.env.now + 100;
        }
        if !world.step() {
            return;
        }
    }
}

fn is_finished(world: &World) -> bool {
    let state = world.env.oracle.state();
    !state.tasks.values().any(|task| is_waiting(state, task))
        && reservations(state).all(is_of_service)
        && state.operations.values().all(|it| !is_reachable(state, it.agent))
        && world.schedulers.iter().all(crate::client::Scheduler::is_done)
        && world.quorum_operator.is_done()
        && unfinished_workload(world).is_none()
}

/// Returns the dynamic reservations on reachable agents, which their schedulers must eventually release.
fn reservations(state: &State) -> impl Iterator<Item = &Resource> {
    let agents = state.agents.values().filter(|agent| agent.is_reachable());
    let resources = agents.flat_map(|agent| agent.total.iter());
    resources.filter(|resource| resource.dynamic_reservation().is_some())
}

fn unfinished_workload(world: &World) -> Option<String> {
    let (scheduler, cluster) = (world.env.oracle.services.state(), world.env.oracle.state());
    let absent = world.agents.iter().find(|it| it.session().is_none());
    absent
        .map(|it| format!("agent {} is not registered", it.number))
        .or_else(|| world.deployer.unfinished(&world.env.oracle))
        .or_else(|| crate::client::site::unfinished(&world.env.oracle))
        .or_else(|| world.project.unfinished(&world.env.oracle))
        .or_else(|| world.env.storage.unfinished(&world.env))
        .or_else(|| job_owner::unfinished(scheduler, cluster))
        .or_else(|| world.env.platform.unfinished(scheduler, cluster))
}

fn is_of_service(resource: &Resource) -> bool {
    resource.dynamic_reservation().is_some_and(|it| &*it.role == definition::ROLE)
}

fn is_reachable(state: &State, agent: AgentId) -> bool {
    state.agents.get(&agent).is_some_and(|agent| agent.is_reachable())
}

/// Returns whether an update is in flight, or a terminal one is missing, on an active agent.
fn is_waiting(state: &State, task: &Task) -> bool {
    (task.pending.is_some() || task.state.is_terminal())
        && state.agents.get(&task.agent).is_some_and(|it| it.is_active())
}

fn unfinished(world: &World) -> String {
    let missing = world.schedulers.iter().filter(|scheduler| !scheduler.is_done());
    let missing = missing.map(|it| format!("scheduler {} lacks {}", it.number, it.missing()));
    let state = world.env.oracle.state();
    let pending = state.tasks.values().filter(|task| is_waiting(state, task));
    let pending =
        pending.map(|task| format!("{:?} waits for an update or its acknowledgement", task.key));
    let leader = world.quorum.leader().map(|leader| leader.id);
    let reservations = reservations(state)
        .filter(|it| !is_of_service(it))
        .map(|resource| format!("{resource} is still reserved"));
    let operations = state.operations.keys();
    let operations = operations.map(|key| format!("operation {} is still pending", key.operation));
    let service = unfinished_workload(world);
    let texts: Vec<_> = missing
        .chain(service)
        .chain(pending)
        .chain(reservations)
        .chain(operations)
        .take(5)
        .collect();
    format!("leader {leader:?}; {}", texts.join("; "))
}

fn is_empty(world: &World) -> bool {
    let state = world.env.oracle.state();
    let quiet = |agent: &crate::client::Agent| {
        agent.tasks() == 0 && agent.containers.running() == 0 && agent.executors() == 0
    };
    state.tasks.is_empty()
        && world.env.oracle.services.state().services.is_empty()
        && world.env.oracle.services.state().jobs.is_empty()
        && world.env.oracle.services.state().platform.usage.agents.is_empty()
        && !reservations(state).any(is_of_service)
        && state.executors.is_empty()
        && state.offers.is_empty()
        && state.agents.values().all(|it| !it.is_reachable() || it.lingering.is_empty())
        && world.agents.iter().all(quiet)
}

fn left_over(world: &World) -> String {
    let state = world.env.oracle.state();
    let agents = world.agents.iter().map(|agent| {
        let (tasks, running) = (agent.tasks(), agent.containers.running());
        format!(
            "agent {}: {tasks} tasks, {running} run, {} executors",
            agent.number,
            agent.executors()
        )
    });
    let agents: Vec<_> = agents.collect();
    format!(
        "{} services, {} tasks, {} executors, {} offers; {}; overuse: {:?}; reservations: {:?}",
        world.env.oracle.services.state().services.len(),
        state.tasks.len(),
        state.executors.len(),
        state.offers.len(),
        agents.join("; "),
        world.env.oracle.services.state().platform.usage.agents,
        reservations(state).filter(|it| is_of_service(it)).collect::<Vec<_>>()
    )
}

fn outcome(world: World) -> Outcome {
    let env = world.env;
    Outcome {
        simulated_ms: env.now,
        events: env.oracle.events,
        launches: env.oracle.launches.count(),
        lines: env.trace.count(),
        violation: env.oracle.violation,
        trace: env.trace.into_lines(),
    }
}
