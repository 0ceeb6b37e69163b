//! An operator who configures, requests and restores backups, and the faults of the repository.

use std::sync::Arc;

use platform_state::Sealed;
use platform_state::backups::{Command, Comparison, Phase, Policy, Storage};
use platform_state::restores;
use scheduler_core::services;
use scheduler_core::volumes::transfers::plan_restore;
use scheduler_core::volumes::units::units;
use statemachine::Time;

use crate::cluster::Quorum;
use crate::environment::Environment;
use crate::executor::lock;
use crate::plan::BackupChange;

/// The shortest interval and retention that a policy can have.
const INTERVAL_MS: u64 = 60_000;
/// The interval of requests once the faults have ended.
const REQUEST_MS: u64 = 10_000;

/// Carries out a step of the plan.
pub fn change(change: BackupChange, quorum: &Quorum, env: &mut Environment) {
    let (state, cluster) = (env.oracle.services.state(), env.oracle.state());
    let until = |seconds: u8| env.now + 1_000 * u64::from(seconds);
    match change {
        BackupChange::Enable { location } => attach(&location_of(location), false, quorum, env),
        BackupChange::Copy { location } => {
            let Some(policy) = &state.platform.backups.policy else { return };
            lock(&env.storage.0).repository.copy(&policy.repository, &location_of(location));
            attach(&location_of(location), false, quorum, env);
        }
        BackupChange::RemoveSnapshot { pick } => {
            let catalog = &state.platform.backups.catalog;
            if let Some(backup) = catalog.values().nth(usize::from(pick) % catalog.len().max(1)) {
                lock(&env.storage.0).repository.remove(&backup.snapshot);
            }
        }
        BackupChange::Usurp => {
            if let Some(policy) = &state.platform.backups.policy {
                lock(&env.storage.0).repository.usurp(&policy.repository, cluster.cluster.now);
            }
        }
        BackupChange::Request => {
            send(Command::RequestBackup { path: "".into() }, quorum, env);
            // After the faults, drills would keep delaying the deletions that the run waits for.
            if !env.healed {
                send(restores::Command::RequestDrill { path: "".into() }, quorum, env);
            }
        }
        BackupChange::Restore => {
            let (mut transfers, _) = plan_restore(
                state,
                cluster,
                &units(state, cluster),
                ("", Time(0)..=Time(u64::MAX)),
            );
            transfers.retain(|it| {
                it.phase != Phase::Waiting
                    && it.volumes.iter().all(|(volume, _)| !volume.owner.is_empty())
            });
            transfers.truncate(1);
            send(Command::StartTransfers { transfers }, quorum, env);
        }
        BackupChange::Fail { seconds } => {
            lock(&env.storage.0).repository.failing_until = until(seconds);
        }
        BackupChange::Stall { seconds } => {
            lock(&env.storage.0).repository.stalled_until = until(seconds);
        }
        BackupChange::HangVerification => lock(&env.storage.0).repository.hangs_verification = true,
    }
}

/// Requests backups after the end of the faults, so that a run need not wait for the next interval.
pub fn tick(quorum: &Quorum, env: &mut Environment) {
    let is_due = env.now >= lock(&env.storage.0).requested_at + REQUEST_MS;
    if is_due && env.storage.unfinished(env).is_some() {
        lock(&env.storage.0).requested_at = env.now;
        let state = env.oracle.services.state();
        let backups = &state.platform.backups;
        let is_refused =
            backups.displaced_by.is_some() || state.restored_at > Some(backups.epoch());
        if let Some(policy) = backups.policy.clone().filter(|_| is_refused) {
            attach(&policy.repository, true, quorum, env);
        }
        change(BackupChange::Request, quorum, env);
    }
}

fn location_of(number: u8) -> Arc<str> {
    format!("/backups/{number}").into()
}

/// Does what `mesolith backup enable` does.
fn attach(location: &Arc<str>, takes_over: bool, quorum: &Quorum, env: &mut Environment) {
    let bytes = [(); 3].map(|()| env.rng.next_u64().to_le_bytes()).concat().into();
    let (platform, cluster) = (&env.oracle.services.state().platform, &env.oracle.state().cluster);
    let policy = Arc::new(Policy {
        repository: location.clone(),
        secrets: Sealed { key: platform.secrets.key.unwrap_or_default(), bytes },
        interval_ms: INTERVAL_MS,
        retention_ms: INTERVAL_MS,
        is_paused: false,
        is_rehearsal: false,
        storage: Storage::default(),
    });
    let comparison = Comparison {
        listing: Arc::new(lock(&env.storage.0).repository.list(location)),
        through: platform.backups.latest_number(),
        adopts_before: cluster.now,
        restored_at: None,
    };
    send(Command::AttachRepository { policy, comparison, takes_over }, quorum, env);
}

fn send(command: impl Into<platform_state::Command>, quorum: &Quorum, env: &Environment) {
    if let Some(leader) = quorum.leader() {
        leader.administer(services::Command::Platform(command.into()), None, env);
    }
}
