//! Applies a plan's actions, choosing their targets among the running processes.

use statemachine::cluster::FeatureLevel;

use crate::client::{Habit, Upkeep};
use crate::cluster::Node;
use crate::happening::{Happening, Place};
use crate::plan::Action;
use crate::world::World;

/// How long a crashing scheduler stays away.
const AWAY_MS: u64 = 1_500;

/// Takes one step of the plan, and plans the next; after the last, everything heals.
pub fn step(world: &mut World, number: usize) {
    if let Some(step) = number.checked_sub(1).and_then(|at| world.plan.steps.get(at)).copied() {
        world.nature.note(format_args!("{:?}", step.action));
        act(world, step.action);
    }
    match world.plan.steps.get(number) {
        Some(next) => world.nature.after(next.after_ms, Happening::Act(number + 1)),
        None => world.nature.after(2_000, Happening::Calm),
    }
}

/// What a scheduler does of itself.
pub fn habit(world: &mut World, number: u8) {
    let crashing = world.schedulers[usize::from(number)].habit == Habit::Crashing;
    if crashing && !world.nature.calm && world.nature.dice.chance(60) {
        crash_scheduler(world, number, AWAY_MS);
    }
}

/// Restores the backup. Schedulers restart, so that no response from the lost history reaches them later.
pub fn restore(world: &mut World) {
    if world.quorum.restore(&mut world.nature) {
        world.upkeep = Upkeep::default();
        for number in 0..world.plan.shape.schedulers {
            crash_scheduler(world, number, 500);
        }
    }
}

fn act(world: &mut World, action: Action) {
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
        | Action::FlipBits { .. } => to_master(world, action),
        Action::Latency { round_trip_ms } => world.quorum.set_round_trip(round_trip_ms.into()),
        Action::Restore { after_ms } => {
            world.quorum.back_up(&world.nature);
            world.nature.after(after_ms, Happening::Restore);
        }
        Action::IsolateLeader { .. }
        | Action::CutOneWay { .. }
        | Action::Isolate { .. }
        | Action::Flap { .. }
        | Action::BreakStream { .. } => to_network(world, action),
        Action::CrashAgent { .. }
        | Action::RebootAgent { .. }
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
            world.upkeep.act(action, &mut world.quorum, &mut world.nature);
        }
        Action::DrainAgent { .. }
        | Action::DeactivateAgent { .. }
        | Action::MarkAgentGone { .. }
        | Action::MaintainMachine { .. }
        | Action::SetQuota { .. }
        | Action::WeighRole { .. } => {
            let leader = world.quorum.leader().map(|leader| leader.id);
            world.operator.act(action, leader, &mut world.nature);
        }
    }
}

fn to_master(world: &mut World, action: Action) {
    let (Action::CrashMaster { pick, .. }
    | Action::PauseMaster { pick, .. }
    | Action::SetClock { pick, .. }
    | Action::FillDisk { pick, .. }
    | Action::SlowDisk { pick, .. }
    | Action::FlipBits { pick, .. }
    | Action::TearWrite { pick }
    | Action::SlowFsync { pick, .. }
    | Action::HoldFeatureLevel { pick, .. }) = action
    else {
        return to_leading(world, action);
    };
    let masters = &world.nature.masters;
    let Some(id) = masters.get(usize::from(pick) % masters.len().max(1)).copied() else { return };
    let master = &mut world.quorum.masters[usize::from(id)];
    match action {
        Action::CrashMaster { down_ms, .. } => crash_master(world, id, down_ms),
        Action::PauseMaster { for_ms, .. } => {
            let until = world.nature.now + for_ms;
            // a shorter one does not end a longer one, for which its timers have been put off already
            let mut faults = world.nature.executor.faults(id);
            faults.paused_until = faults.paused_until.max(until);
        }
        Action::SetClock { ahead_ms, .. } => world.nature.executor.faults(id).ahead_ms = ahead_ms,
        Action::FillDisk { for_ms, .. } if master.up => {
            master.fill_disk(for_ms);
        }
        Action::SlowDisk { for_ms, .. } => {
            world.nature.executor.faults(id).slow_until = world.nature.now + for_ms;
        }
        Action::SlowFsync { sync_ms, .. } => {
            world.nature.executor.faults(id).sync_ms = sync_ms.into();
        }
        Action::TearWrite { .. } => master.tear_write(),
        Action::HoldFeatureLevel { level, for_ms, .. } if world.nature.now == 0 => {
            master.set_max_level(
                u32::from(level).try_into().unwrap_or(FeatureLevel::LATEST),
                &mut world.nature,
            );
            world.nature.after(for_ms, Happening::Upgrade(id));
        }
        Action::FlipBits { down_ms, .. } => {
            crash_master(world, id, down_ms);
            world.quorum.flip(id, &mut world.nature);
        }
        _ => {}
    }
}

/// What happens to the leader, or to all masters.
fn to_leading(world: &mut World, action: Action) {
    match action {
        Action::CrashLeader { down_ms } => {
            if let Some(id) = world.quorum.leader().map(|leader| leader.id) {
                crash_master(world, id, down_ms);
            }
        }
        Action::CrashMasters { down_ms } => {
            for id in world.nature.masters.clone() {
                crash_master(world, id, down_ms);
            }
        }
        _ => {}
    }
}

fn to_network(world: &mut World, action: Action) {
    let all = world.places();
    match action {
        Action::IsolateLeader { for_ms } => {
            let Some(id) = world.quorum.leader().map(|leader| leader.id) else { return };
            let others = world.nature.masters.iter().filter(|other| **other != id);
            let others = others.copied().map(Place::Master).collect();
            cut(world, (vec![Place::Master(id)], others), true, for_ms);
        }
        Action::CutOneWay { from, to, for_ms } => {
            let from = all[usize::from(from) % all.len()];
            let to = all[usize::from(to) % all.len()];
            cut(world, (vec![from], vec![to]), false, for_ms);
        }
        Action::Isolate { pick, for_ms } => {
            let place = all[usize::from(pick) % all.len()];
            let others = all.into_iter().filter(|other| *other != place).collect();
            cut(world, (vec![place], others), true, for_ms);
        }
        Action::Flap { pick, for_ms } => {
            let place = all[usize::from(pick) % all.len()];
            flap(world, place, world.nature.now + for_ms);
        }
        Action::BreakStream { pick } => {
            let sessions = world.nature.network.whole(|_| true);
            let session = sessions.get(usize::from(pick) % sessions.len().max(1)).copied();
            if let Some(session) = session {
                world.nature.break_stream(session);
            }
        }
        _ => {}
    }
}

/// Cuts a node off for a moment, and again a moment later, until then.
pub fn flap(world: &mut World, place: Place, until: u64) {
    if world.nature.now < until && !world.nature.calm {
        let others = world.places().into_iter().filter(|other| *other != place).collect();
        let for_ms = world.nature.dice.between(50, 500);
        cut(world, (vec![place], others), true, for_ms);
        let again_ms = for_ms + world.nature.dice.between(50, 500);
        world.nature.after(again_ms, Happening::Flap(place, until));
    }
}

fn to_agent(world: &mut World, action: Action) {
    let (Action::CrashAgent { pick, .. }
    | Action::RebootAgent { pick, .. }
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
    let nature = &mut world.nature;
    let down_ms = match action {
        Action::CrashAgent { down_ms, .. } => {
            agent.crash(nature);
            down_ms
        }
        Action::RebootAgent { down_ms, .. } => {
            agent.reboot(nature);
            down_ms
        }
        Action::RetireAgent { .. } => return agent.retire(nature),
        _ => return agent.crash_executor(nature),
    };
    nature.after(down_ms, Happening::Start(Place::Agent(number)));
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
    let nature = &mut world.nature;
    match action {
        Action::TakeOver { .. } => scheduler.take_over(nature),
        Action::Teardown { .. } => scheduler.teardown(nature),
        Action::Kill { .. } => scheduler.kill(nature),
        Action::ShutdownExecutor { .. } => scheduler.shutdown_executor(nature),
        Action::Reconcile { .. } => scheduler.reconcile(nature),
        Action::Suppress { for_ms, .. } => {
            scheduler.suppress(nature);
            nature.after(for_ms, Happening::Revive(number));
        }
        _ => {}
    }
}

fn crash_master(world: &mut World, id: Node, down_ms: u64) {
    let master = &mut world.quorum.masters[usize::from(id)];
    if master.up {
        master.crash(&mut world.nature);
        world.nature.after(down_ms, Happening::Start(Place::Master(id)));
    }
}

fn crash_scheduler(world: &mut World, number: u8, down_ms: u64) {
    let scheduler = &mut world.schedulers[usize::from(number)];
    if scheduler.up {
        scheduler.crash(&mut world.nature);
        world.nature.after(down_ms, Happening::Start(Place::Scheduler(number)));
    }
}

fn cut(world: &mut World, (from, to): (Vec<Place>, Vec<Place>), both_ways: bool, for_ms: u64) {
    let cut = world.nature.network.cut(from, to, both_ways);
    world.nature.after(for_ms, Happening::Mend(cut));
    world.nature.break_streams(|network, client, master| !network.connects(client, master));
}
