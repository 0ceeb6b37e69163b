//! Applies a plan's actions, choosing their targets among the running processes.

use std::sync::Arc;

use statemachine::cluster::FeatureLevel;

use crate::client::{Behavior, QuorumOperator, administrator, job_owner};
use crate::cluster::{Node, is_node};
use crate::plan::{Action, Flag};
use crate::sim_event::{Endpoint, SimEvent};
use crate::world::World;

/// How long a crashing scheduler stays down.
const DOWN_MS: u64 = 1_500;
/// A clock step that lasts no longer than this has no effect, even on a single master.
const IGNORED_STEP_MS: u64 = 290_000;

/// Runs one step of the plan and schedules the next. After the last step, all faults heal.
pub fn step(world: &mut World, number: usize) {
    if let Some(step) = number.checked_sub(1).and_then(|at| world.plan.steps.get(at)).copied() {
        world.env.note(format_args!("{:?}", step.action));
        act(world, step.action);
    }
    match world.plan.steps.get(number) {
        Some(next) => world.env.after(next.after_ms, SimEvent::Act(number + 1)),
        None => world.env.after(2_000, SimEvent::HealAll),
    }
}

/// Applies a scheduler's spontaneous behaviour.
pub fn behavior(world: &mut World, number: u8) {
    let crashing = world.schedulers[usize::from(number)].behavior == Behavior::Crashing;
    if crashing && !world.env.healed && world.env.rng.chance(60) {
        crash_scheduler(world, number, DOWN_MS);
    }
}

/// Restores the backup. Schedulers restart, so that no response from the lost history reaches them later.
pub fn restore(world: &mut World) {
    if world.quorum.restore(&mut world.env) {
        world.quorum_operator = QuorumOperator::default();
        for number in 0..world.plan.shape.schedulers {
            crash_scheduler(world, number, 500);
        }
    }
}

fn act(world: &mut World, action: Action) {
    let World { quorum, env, .. } = world;
    match action {
        Action::CrashLeader { .. }
        | Action::CrashMaster { .. }
        | Action::CrashMasters { .. }
        | Action::PauseMaster { .. }
        | Action::SetClock { .. }
        | Action::FillDisk { .. }
        | Action::SlowDisk { .. }
        | Action::TearWrite { .. }
        | Action::SlowFsync { .. }
        | Action::HoldFeatureLevel { .. }
        | Action::RevertDisk { .. }
        | Action::FlipBits { .. } => to_master(world, action),
        Action::StepClock { pick, offset_s, for_ms } => step_clock(world, pick, offset_s, for_ms),
        Action::ChangeService { pick, change } => world.deployer.change(pick, change, quorum, env),
        Action::ChangeJob { pick, change } => job_owner::change(pick, change, quorum, env),
        Action::ChangeProject { change } => world.project.change(change, quorum, env),
        Action::Administer { subject } => administrator::change(subject, quorum, env),
        Action::ChangeBackups { change } => crate::storage::operator::change(change, quorum, env),
        Action::SetFlag { flag } => set_flag(world, flag),
        Action::Latency { round_trip_ms } => world.quorum.set_round_trip(round_trip_ms.into()),
        Action::Restore { after_ms } => {
            world.quorum.back_up(&world.env);
            world.env.after(after_ms, SimEvent::Restore);
        }
        Action::IsolateLeader { .. }
        | Action::CutOneWay { .. }
        | Action::Isolate { .. }
        | Action::IsolateAgents { .. }
        | Action::Flap { .. }
        | Action::BreakStream { .. } => to_network(world, action),
        Action::CrashAgent { .. }
        | Action::RebootAgent { .. }
        | Action::MoveAgent { .. }
        | Action::LoseAgentDisk { .. }
        | Action::FillAgentDisk { .. }
        | Action::RetireAgent { .. }
        | Action::CrashExecutor { .. } => to_agent(world, action),
        Action::CrashScheduler { pick, down_ms } => {
            let number = pick % world.plan.shape.schedulers;
            crash_scheduler(world, number, down_ms);
        }
        Action::TakeOver { .. }
        | Action::Teardown { .. }
        | Action::Kill { .. }
        | Action::ShutdownExecutor { .. }
        | Action::Reconcile { .. }
        | Action::Suppress { .. } => to_scheduler(world, action),
        Action::AddMaster
        | Action::RemoveMaster { .. }
        | Action::ReplaceMaster { .. }
        | Action::HandOver { .. } => {
            world.quorum_operator.act(action, &mut world.quorum, &mut world.env);
        }
        Action::DrainAgent { .. }
        | Action::DeactivateAgent { .. }
        | Action::MarkAgentGone { .. }
        | Action::MaintainMachine { .. }
        | Action::SetQuota { .. }
        | Action::WeighRole { .. } => {
            let leader = world.quorum.leader().map(|leader| leader.id);
            world.operator.act(action, leader, &mut world.env);
        }
    }
}

fn to_master(world: &mut World, action: Action) {
    let (Action::CrashMaster { pick, .. }
    | Action::PauseMaster { pick, .. }
    | Action::SetClock { pick, .. }
    | Action::FillDisk { pick, .. }
    | Action::SlowDisk { pick, .. }
    | Action::RevertDisk { pick, .. }
    | Action::FlipBits { pick, .. }
    | Action::TearWrite { pick }
    | Action::SlowFsync { pick, .. }
    | Action::HoldFeatureLevel { pick, .. }) = action
    else {
        return to_leading(world, action);
    };
    let masters = &world.env.masters;
    let Some(id) = masters.get(usize::from(pick) % masters.len().max(1)).copied() else { return };
    let master = &mut world.quorum.masters[usize::from(id)];
    match action {
        Action::CrashMaster { down_ms, .. } => crash_master(world, id, down_ms),
        Action::PauseMaster { for_ms, .. } => {
            let until = world.env.now + for_ms;
            // A shorter pause must not end a longer one, for which the timers are already postponed.
            let mut faults = world.env.executor.faults(id);
            faults.paused_until = faults.paused_until.max(until);
        }
        Action::SetClock { ahead_ms, .. } => {
            world.env.executor.faults(id).ahead_ms = ahead_ms;
            world.env.oracle.time.allow_ahead(ahead_ms);
        }
        Action::FillDisk { for_ms, .. } if master.up => {
            master.fill_disk(for_ms);
        }
        Action::SlowDisk { for_ms, .. } => {
            world.env.executor.faults(id).slow_until = world.env.now + for_ms;
        }
        Action::SlowFsync { sync_ms, .. } => {
            world.env.executor.faults(id).sync_ms = sync_ms.into();
        }
        Action::RevertDisk { after_ms, .. } => world.quorum.copy_disk(id, after_ms, &mut world.env),
        Action::TearWrite { .. } => master.tear_write(),
        Action::HoldFeatureLevel { level, for_ms, .. } if world.env.now == 0 => {
            master.set_max_level(
                u32::from(level).try_into().unwrap_or(FeatureLevel::LATEST),
                &mut world.env,
            );
            world.env.after(for_ms, SimEvent::Upgrade(id));
        }
        Action::FlipBits { down_ms, .. } => {
            crash_master(world, id, down_ms);
            world.quorum.flip(id, &mut world.env);
        }
        _ => {}
    }
}

/// Restarts all masters with another flag.
fn set_flag(world: &mut World, flag: Flag) {
    let settings = Arc::make_mut(&mut world.env.settings);
    match flag {
        Flag::ForbidRoot => {
            settings.root_submissions = false;
            // All masters may be down already.
            let term = world.quorum.highest_term().max(world.env.oracle.state().cluster.term);
            world.env.oracle.workloads.root.forbid_after(term);
        }
        Flag::ForgetAgentsSoon => settings.agent_memory_ms = 5_000,
    }
    to_leading(world, Action::CrashMasters { down_ms: 500 });
}

/// Makes one clock wrong, at a moment when the masters can detect that.
fn step_clock(world: &mut World, pick: u8, offset_s: i32, for_ms: u64) {
    let (env, voters) = (&mut world.env, &world.quorum.voters);
    let Some(&id) = voters.get(usize::from(pick) % voters.len().max(1)) else { return };
    let is_leader = world.quorum.leader().is_some_and(|leader| leader.id == id);
    let is_detectable = env.oracle.committed() > 0 && (voters.len() >= 3 || is_leader);
    if !is_detectable || env.masters.iter().any(|id| env.executor.faults(*id).step_ms != 0) {
        return;
    }
    let step_ms = i64::from(offset_s) * 1000;
    // A single master accepts a lasting step. The invariants assume that the journal is never behind.
    let for_ms = if step_ms < 0 { for_ms.min(IGNORED_STEP_MS) } else { for_ms };
    if voters.len() == 1 && for_ms > IGNORED_STEP_MS {
        env.oracle.time.allow_ahead(step_ms.unsigned_abs());
    }
    env.executor.faults(id).step_ms = step_ms;
    env.after(for_ms, SimEvent::CorrectClock(id));
}

/// Applies a fault to the leader or to all masters.
fn to_leading(world: &mut World, action: Action) {
    match action {
        Action::CrashLeader { down_ms } => {
            if let Some(id) = world.quorum.leader().map(|leader| leader.id) {
                crash_master(world, id, down_ms);
            }
        }
        Action::CrashMasters { down_ms } => {
            for id in world.env.masters.clone() {
                crash_master(world, id, down_ms);
            }
        }
        _ => {}
    }
}

fn to_network(world: &mut World, action: Action) {
    let all = world.endpoints();
    match action {
        Action::IsolateLeader { for_ms } => {
            let Some(id) = world.quorum.leader().map(|leader| leader.id) else { return };
            let others = world.env.masters.iter().filter(|other| **other != id);
            let others = others.copied().map(Endpoint::Master).collect();
            cut(world, (vec![Endpoint::Master(id)], others), true, for_ms);
        }
        Action::CutOneWay { from, to, for_ms } => {
            let from = all[usize::from(from) % all.len()];
            let to = all[usize::from(to) % all.len()];
            cut(world, (vec![from], vec![to]), false, for_ms);
        }
        Action::Isolate { pick, for_ms } => {
            let endpoint = all[usize::from(pick) % all.len()];
            let others = all.into_iter().filter(|other| *other != endpoint).collect();
            cut(world, (vec![endpoint], others), true, for_ms);
        }
        Action::IsolateAgents { for_ms } => {
            let sides = all.into_iter().partition(|it| matches!(it, Endpoint::Agent(_)));
            cut(world, sides, true, for_ms);
        }
        Action::Flap { pick, for_ms } => {
            let endpoint = all[usize::from(pick) % all.len()];
            flap(world, endpoint, world.env.now + for_ms);
        }
        Action::BreakStream { pick } => {
            let sessions = world.env.network.open_streams(|_| true);
            let session = sessions.get(usize::from(pick) % sessions.len().max(1)).copied();
            if let Some(session) = session {
                world.env.break_stream(session);
            }
        }
        _ => {}
    }
}

/// Partitions a node briefly and repeatedly, until `until`.
pub fn flap(world: &mut World, endpoint: Endpoint, until: u64) {
    if world.env.now < until && !world.env.healed {
        let others = world.endpoints().into_iter().filter(|other| *other != endpoint).collect();
        let for_ms = world.env.rng.between(50, 500);
        cut(world, (vec![endpoint], others), true, for_ms);
        let again_ms = for_ms + world.env.rng.between(50, 500);
        world.env.after(again_ms, SimEvent::Flap(endpoint, until));
    }
}

fn to_agent(world: &mut World, action: Action) {
    let (Action::CrashAgent { pick, .. }
    | Action::RebootAgent { pick, .. }
    | Action::MoveAgent { pick, .. }
    | Action::LoseAgentDisk { pick, .. }
    | Action::FillAgentDisk { pick, .. }
    | Action::RetireAgent { pick }
    | Action::CrashExecutor { pick }) = action
    else {
        return;
    };
    let number = pick % world.plan.shape.agents;
    let agent = &mut world.agents[usize::from(number)];
    if !agent.up {
        return;
    }
    let env = &mut world.env;
    let down_ms = match action {
        Action::CrashAgent { down_ms, .. } => {
            agent.crash(env);
            down_ms
        }
        Action::RebootAgent { down_ms, .. } => {
            agent.reboot(env);
            down_ms
        }
        Action::MoveAgent { down_ms, .. } => {
            // A node keeps its tasks at another address.
            if is_node(number) {
                agent.crash(env);
            } else {
                agent.reboot(env);
            }
            agent.subnet = agent.subnet.wrapping_add(1);
            down_ms
        }
        Action::LoseAgentDisk { down_ms, .. } => {
            agent.reboot(env);
            agent.replace_disk(env);
            down_ms
        }
        Action::FillAgentDisk { for_ms, .. } => {
            agent.full_until = env.now + for_ms;
            return;
        }
        Action::RetireAgent { .. } => return agent.retire(env),
        _ => return agent.crash_executor(env),
    };
    env.after(down_ms, SimEvent::Start(Endpoint::Agent(number)));
}

fn to_scheduler(world: &mut World, action: Action) {
    let (Action::TakeOver { pick }
    | Action::Teardown { pick }
    | Action::Kill { pick }
    | Action::ShutdownExecutor { pick }
    | Action::Reconcile { pick }
    | Action::Suppress { pick, .. }) = action
    else {
        return;
    };
    let number = pick % world.plan.shape.schedulers;
    let scheduler = &mut world.schedulers[usize::from(number)];
    if !scheduler.up {
        return;
    }
    let env = &mut world.env;
    match action {
        Action::TakeOver { .. } => scheduler.take_over(env),
        Action::Teardown { .. } => scheduler.teardown(env),
        Action::Kill { .. } => scheduler.kill(env),
        Action::ShutdownExecutor { .. } => scheduler.shutdown_executor(env),
        Action::Reconcile { .. } => scheduler.reconcile(env),
        Action::Suppress { for_ms, .. } => {
            scheduler.suppress(env);
            env.after(for_ms, SimEvent::Revive(number));
        }
        _ => {}
    }
}

fn crash_master(world: &mut World, id: Node, down_ms: u64) {
    let master = &mut world.quorum.masters[usize::from(id)];
    if master.up {
        master.crash(&mut world.env);
        world.env.after(down_ms, SimEvent::Start(Endpoint::Master(id)));
    }
}

fn crash_scheduler(world: &mut World, number: u8, down_ms: u64) {
    let scheduler = &mut world.schedulers[usize::from(number)];
    if scheduler.up {
        scheduler.crash(&mut world.env);
        world.env.after(down_ms, SimEvent::Start(Endpoint::Scheduler(number)));
    }
}

fn cut(
    world: &mut World,
    (from, to): (Vec<Endpoint>, Vec<Endpoint>),
    both_ways: bool,
    for_ms: u64,
) {
    let cut = world.env.network.cut(from, to, both_ways);
    world.env.after(for_ms, SimEvent::HealPartition(cut));
    world.env.break_streams(|network, client, master| !network.connects(client, master));
}
