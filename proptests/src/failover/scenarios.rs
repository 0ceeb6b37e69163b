//! The seeded faults, and what must hold after each kind.

use controllers::conditions::Survey;
use platform_state::conditions::Code;
use platform_state::failover::Phase;
use scheduler_core::{Host as _, services};
use statemachine::AgentId;
use task_lease::Keeper;

use super::host::Fault;
use super::ledger::{EXPLAINED, PROMPT, SETTLED, SPARED, WHOLE};
use super::site::{Site, TICK_MS};
use super::workload::{MAX_LOSS_MS, SERVICE};
use crate::invariants::{Violation, require};

/// The time from the loss of a host until its successor writes, without the time to copy the data.
const TAKEOVER_SECONDS: u64 = 32;
/// The time within which the service is protected again once the faults have ended.
const SETTLE_SECONDS: u64 = 150;
/// The longest time for which an agent delays its host's shutdown.
const DEPARTURE_SECONDS: u64 = 15;
const FAULTS: [Fault; 6] = [
    Fault::Off,
    Fault::Suspended,
    Fault::AgentKilled,
    Fault::AgentStopped,
    Fault::CutFromMasters,
    Fault::CutFromAgents,
];

pub(super) fn run(site: &mut Site, seed: u64) -> Result<(), Violation> {
    settle(site)?;
    let seconds = site.rng.below(60);
    site.pass(seconds)?;
    match seed % 8 {
        0 => maintain(site),
        1 => lose_host(site),
        2 => lose_host_without_backup(site),
        3 => restore_masters(site, seed % 32 >= 24),
        4 => break_links(site).and_then(|()| reboot_in_order(site)),
        _ => disturb(site),
    }?;
    settle(site)
}

/// Returns the hosts of the holder and the successor.
fn roles(site: &Site) -> [usize; 2] {
    let lease = site.harness.state().platform.failover.leases.get(site.lease.as_str());
    let host = |agent: Option<AgentId>| site.hosts.iter().position(|host| host.agent == agent);
    [lease.map(|lease| lease.holder), lease.and_then(|lease| lease.successor)]
        .map(|agent| host(agent).unwrap_or(0))
}

fn set(site: &mut Site, host: usize, faults: &[Fault]) {
    site.note(format_args!("host {host}: {faults:?}"));
    site.hosts[host].faults = faults.to_vec();
}

fn blockage(site: &Site) -> Option<String> {
    let survey = Survey::new(site.harness.state(), site.harness.host.view(), None);
    survey.verdict(&Code::FAILOVER_BLOCKED.key(SERVICE)).map(|verdict| format!("{verdict:?}"))
}

/// Ends all faults, and waits until the service runs and could fail over.
fn settle(site: &mut Site) -> Result<(), Violation> {
    site.note(format_args!("all faults end"));
    site.hosts.iter_mut().for_each(|host| host.faults.clear());
    site.network.broken_links.clear();
    (site.network.lateness, site.are_backups_failing) = (0, false);
    if !site.has_leader() {
        site.start_masters(None);
    }
    let mut stable = 0;
    for _ in 0..SETTLE_SECONDS {
        site.pass(1)?;
        let lease = site.harness.state().platform.failover.leases.get(site.lease.as_str());
        let is_settled = lease.is_some_and(|lease| lease.phase == Phase::Held)
            && site.hosts[roles(site)[0]].is_writing()
            && site.ledger.diverged.is_empty()
            && blockage(site).is_none();
        stable = if is_settled { stable + 1 } else { 0 };
        if stable > 5 {
            return Ok(());
        }
    }
    require(false, SETTLED, || {
        let state = site.harness.state();
        let instances = site.harness.instances(SERVICE);
        format!(
            "{:?}\n{:?}\n{instances:?}\n{:?}",
            blockage(site),
            state.platform.failover,
            site.hosts
        )
    })
}

/// Stops all masters and restarts agents. One of the holder's two grantors is always available soon enough.
fn maintain(site: &mut Site) -> Result<(), Violation> {
    for _ in 0..6 {
        if site.rng.chance(600) {
            site.stop_masters();
        }
        for host in 0..site.hosts.len() {
            let (down, up) = (site.rng.between(0, 13), site.rng.between(6, 20));
            set(site, host, &[Fault::AgentKilled]);
            site.pass(down)?;
            set(site, host, &[]);
            site.pass(up)?;
        }
        if !site.has_leader() {
            site.start_masters(None);
        }
        site.pass(15)?;
    }
    require(site.ledger.starts == 1 && site.ledger.restores == 0, SPARED, String::new)
}

/// Cuts the holder off from the masters. It still reaches either its successor, or all other agents.
fn isolate_holder(site: &mut Site, reaches_successor: bool) {
    let [holder, successor] = roles(site);
    let cut = (0..site.hosts.len()).filter(|it| (*it == successor) != reaches_successor);
    site.network.broken_links = cut.map(|other| [holder, other]).collect();
    site.note(format_args!("the holder reaches its successor: {reaches_successor}"));
    set(site, holder, &[Fault::CutFromMasters]);
}

/// Leaves the holder one path to the leader: a direct one, its successor, or a relay.
fn break_links(site: &mut Site) -> Result<(), Violation> {
    let holder = roles(site)[0];
    match site.rng.below(4) {
        0 => set(site, holder, &[Fault::CutFromAgents]),
        pick => isolate_holder(site, pick == 1),
    }
    let seconds = site.rng.between(TAKEOVER_SECONDS, 2 * MAX_LOSS_MS / 1000);
    site.pass(seconds)?;
    settle(site)?;
    require(site.ledger.restores == 0, WHOLE, String::new)?;
    require(site.ledger.starts == 1, SPARED, String::new)
}

/// Lets a host's agent announce a shutdown, and then switches the host off.
fn shut_down(site: &mut Site, host: usize) -> Result<(), Violation> {
    site.note(format_args!("host {host} shuts down"));
    if site.hosts[host].is_agent_running() {
        site.hosts[host].keeper.iter_mut().for_each(Keeper::leave);
    }
    for _ in 0..DEPARTURE_SECONDS {
        site.pass(1)?;
        if site.hosts[host].keeper.as_ref().is_none_or(Keeper::has_left) {
            break;
        }
    }
    set(site, host, &[Fault::Off]);
    site.tick()
}

/// Shuts the holder down, possibly without a leader, or before or after its successor, which then boots first.
fn reboot_in_order(site: &mut Site) -> Result<(), Violation> {
    let [holder, successor] = roles(site);
    let order = [&[holder][..], &[holder, successor], &[successor, holder]];
    if site.rng.chance(500) {
        site.stop_masters();
    }
    for host in order[site.rng.below(3) as usize] {
        shut_down(site, *host)?;
    }
    if !site.has_leader() {
        site.start_masters(None);
    }
    set(site, successor, &[]);
    site.pass(2 * TAKEOVER_SECONDS)?;
    settle(site)?;
    require(site.ledger.restores == 0, WHOLE, String::new)
}

/// Loses the holder, possibly together with the leader, or after only its successor has renewed its lease.
/// Nothing fails back when it returns.
fn lose_host(site: &mut Site) -> Result<(), Violation> {
    let [holder, successor] = roles(site);
    let kinds =
        [&[Fault::Off][..], &[Fault::CutFromMasters, Fault::CutFromAgents], &[Fault::Suspended]];
    let kind = kinds[site.rng.below(3) as usize];
    if site.rng.chance(400) {
        isolate_holder(site, true);
        site.pass(30)?;
    }
    set(site, holder, kind);
    if site.rng.chance(500) {
        site.stop_masters();
        site.pass(3)?;
        site.start_masters(None);
    }
    site.pass(TAKEOVER_SECONDS)?;
    require(site.hosts[successor].is_writing(), PROMPT, || format!("{:?}", blockage(site)))?;
    let seconds = site.rng.below(120);
    site.pass(seconds)?;
    settle(site)?;
    site.pass(60)?;
    require(site.ledger.owner == Some(successor) && site.ledger.restores == 1, SETTLED, String::new)
}

/// Loses the holder after its backups have failed for too long. The service waits for it, and loses nothing.
fn lose_host_without_backup(site: &mut Site) -> Result<(), Violation> {
    site.are_backups_failing = true;
    site.pass(MAX_LOSS_MS / 1000)?;
    let (before, holder) = (blockage(site), roles(site)[0]);
    set(site, holder, &[Fault::CutFromMasters, Fault::CutFromAgents]);
    site.pass(100)?;
    let is_explained =
        |cause: Option<String>| cause.is_some_and(|cause| cause.contains("max_loss"));
    require(is_explained(before) && is_explained(blockage(site)), EXPLAINED, String::new)?;
    settle(site)?;
    require(site.ledger.restores == 0, SETTLED, String::new)
}

/// Restores the masters to before a failover. The successor's copy must win, also if a reboot has ended its writer.
fn restore_masters(site: &mut Site, is_rebooted: bool) -> Result<(), Violation> {
    let (backup, [holder, successor]) = (site.harness.backup(), roles(site));
    set(site, holder, &[Fault::Off]);
    site.pass(TAKEOVER_SECONDS + 20)?;
    let starts = site.ledger.starts;
    set(site, successor, &[if is_rebooted { Fault::Off } else { Fault::CutFromMasters }]);
    site.start_masters(Some(&backup));
    let is_holder_first = !is_rebooted || site.rng.chance(500);
    let [first, last] = if is_holder_first { [holder, successor] } else { [successor, holder] };
    site.pass(is_rebooted.into())?;
    set(site, first, &[]);
    let seconds = site.rng.between(5, 60);
    site.pass(seconds)?;
    set(site, last, &[]);
    site.pass(20)?;
    if is_rebooted {
        site.request(&services::Command::ConfirmRestore);
        return Ok(());
    }
    require(
        site.ledger.starts == starts && site.hosts[successor].is_writing(),
        SPARED,
        String::new,
    )?;
    site.request(&services::Command::ConfirmRestore);
    // An adopted instance is not known to have a lease, so it must restart.
    site.hosts[successor].tasks.clear();
    Ok(())
}

/// Combines all faults, mostly on the holder and its successor.
fn disturb(site: &mut Site) -> Result<(), Violation> {
    site.network.lateness = *site.rng.pick(&[0, 0, 5, 50]).unwrap_or(&0);
    for _ in 0..12 {
        let ([holder, successor], any) = (roles(site), site.rng.below(site.hosts.len() as u64));
        let host = *site.rng.pick(&[holder, holder, holder, successor, any as usize]).unwrap_or(&0);
        let mut faults = site.hosts[host].faults.clone();
        match site.rng.below(12) {
            0..=2 => site.hosts.iter_mut().for_each(|host| host.faults.clear()),
            3 => site.are_backups_failing = !site.are_backups_failing,
            10 => isolate_holder(site, host == successor),
            11 => shut_down(site, host)?,
            pick => {
                faults.extend(site.rng.pick(&FAULTS[if pick < 7 { 4.. } else { 0.. }]));
                set(site, host, &faults);
            }
        }
        if !site.has_leader() || site.rng.chance(250) {
            site.start_masters(None);
        } else if site.rng.chance(100) {
            site.stop_masters();
        }
        let longest = *site.rng.pick(&[10, 60, 60, 240]).unwrap_or(&0);
        for _ in 0..site.rng.below(longest * 500 / TICK_MS) {
            site.tick()?;
        }
    }
    Ok(())
}
