//! Finds the backup that a failover would restore, and decides when the next is due.

use platform_state::backups::{Backup, Phase, Source};
use statemachine::Time;

use crate::model::{State, Workload};
use crate::volumes::units::{Part, Unit};

/// Returns the newest backup that shows one instant of all parts, unless a restore has replaced their content since.
pub(super) fn latest<'a>(state: &'a State, parts: &[&Part]) -> Option<&'a Backup> {
    let backups = &state.platform.backups;
    let has = |backup: &Backup, part: &Part| {
        let saved = || backup.volumes().iter().filter(|saved| saved.labels() == part.labels);
        saved().next().is_some()
            && part.volumes().all(|own| saved().any(|saved| saved.id() == own.id()))
    };
    let complete = backups.catalog.values().filter(|it| parts.iter().all(|part| has(it, part)));
    let backup = complete.max_by_key(|backup| backup.at)?;
    let is_replaced = backups.transfers.values().any(|transfer| {
        let has_other_content = match &transfer.source {
            Source::Agent(_) => false,
            Source::Backup { snapshot, .. } => *snapshot != backup.snapshot,
            Source::Kept { .. } => true,
        };
        has_other_content
            && matches!(transfer.phase, Phase::Done(_))
            && transfer.at >= backup.at
            && parts.iter().any(|part| transfer.includes(&part.labels))
    });
    (!is_replaced).then_some(&**backup)
}

/// Returns when the current release of a unit's services has ended. Its steps may have migrated the data.
fn released_at(state: &State, unit: &Unit) -> Option<Time> {
    let projects = unit.users.keys().filter_map(|user| match user {
        Workload::Service(id) => state.projects.get(&id.parent()?),
        Workload::Job(_) => None,
    });
    projects.filter_map(|history| history.current()?.ended_at).max()
}

/// Returns when a unit that can fail over needs its next backup.
pub fn next_backup(state: &State, unit: &Unit) -> Option<Time> {
    let settings = unit.users.values().filter_map(|spec| spec.lifecycle.failover);
    let interval_ms = settings.map(crate::template::Failover::backup_interval_ms).min()?;
    let (backups, agent) = (&state.platform.backups, unit.agent()?);
    backups.policy.as_ref().filter(|policy| !policy.is_paused && !policy.is_rehearsal)?;
    let is_saved = |part: &&Part| part.agent == Some(agent) && !unit.is_excluded(part);
    let parts: Vec<&Part> = unit.parts.iter().filter(is_saved).collect();
    // The volumes of a unit that spans hosts have no common backup.
    unit.parts.iter().all(|part| part.agent == Some(agent)).then_some(())?;
    let volumes = parts.iter().flat_map(|part| part.volumes());
    let failed = volumes.filter_map(|volume| Some(backups.failures.get(&*volume.key())?.at)).max();
    let scheduled = latest(state, &parts).map_or(Time(0), |backup| {
        let next = backup.at.after_ms(interval_ms);
        released_at(state, unit).filter(|at| *at > backup.at).map_or(next, |at| at.min(next))
    });
    let retry = failed.map_or(Time(0), |at| at.after_ms(interval_ms / 2));
    (!parts.is_empty()).then_some(scheduled.max(retry))
}
