//! Finds the backup that a failover would restore, and decides when the next is due.

use platform_state::backups::{Backup, Phase, Source};
use statemachine::Time;

use super::deployments::redeployed;
use crate::model::releases::{History, Release};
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

/// Returns the backup that a failover of a unit would restore, however old it is.
pub fn latest_backup<'a>(state: &'a State, unit: &Unit) -> Option<&'a Backup> {
    latest(state, &unit.parts.iter().collect::<Vec<_>>())
}

/// Lists the releases of the projects of a unit's services.
fn histories<'a>(state: &'a State, unit: &Unit) -> Vec<&'a History> {
    let projects = unit.users.keys().filter_map(|user| match user {
        Workload::Service(id) => state.projects.get(&id.parent()?),
        Workload::Job(_) => None,
    });
    projects.map(|history| &**history).collect()
}

/// Returns the latest release that has begun its deployment, whatever its result. Its steps may have migrated the data.
fn last_deployed(history: &History) -> Option<&Release> {
    history.all().rfind(|release| release.deployment.is_some())
}

/// Returns when the latest release of a unit's services has ended.
fn released_at(state: &State, unit: &Unit) -> Option<Time> {
    let all = histories(state, unit).into_iter();
    let releases = all.flat_map(|history| [history.current(), last_deployed(history)]).flatten();
    releases.filter_map(|release| release.ended_at).max()
}

/// Returns the number of a release whose code may need a migration that a backup of a unit lacks.
pub(super) fn newer_release(state: &State, unit: &Unit, backup: &Backup) -> Option<u64> {
    histories(state, unit).into_iter().find_map(|history| release_after(history, backup))
}

/// Returns the last deployed release, unless it has ended before a backup, or has the definitions of that backup's release.
fn release_after(history: &History, backup: &Backup) -> Option<u64> {
    let release = last_deployed(history)?;
    let saved = backup.details.release.and_then(|number| history.get(number));
    let is_later = release.ended_at.is_none_or(|at| at > backup.at);
    (is_later && saved.is_none_or(|saved| saved.original != release.original))
        .then_some(release.number)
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
        let released = released_at(state, unit).filter(|at| *at > backup.at);
        let ends: Option<Vec<Time>> =
            redeployed(state, unit, backup).iter().map(|changed| changed.ended_at).collect();
        let deployed = ends.into_iter().flatten().max();
        released.into_iter().chain(deployed).fold(backup.at.after_ms(interval_ms), Time::min)
    });
    let retry = failed.map_or(Time(0), |at| at.after_ms(interval_ms / 2));
    (!parts.is_empty()).then_some(scheduled.max(retry))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use platform_state::backups::{Backup, Content, Details};
    use statemachine::Time;

    use super::release_after;
    use crate::model::Uuid;
    use crate::model::releases::{History, Kind, Release, Stage};

    fn deployed(number: u64, original: u64, ended_ms: Option<u64>) -> Release {
        let id = Uuid::new(number, Time(0));
        Release {
            extractions: Vec::new(),
            plan: None,
            number,
            at: Time(0),
            author: None,
            kind: Kind::Up,
            stage: if ended_ms.is_some() { Stage::Succeeded } else { Stage::Deploying(id) },
            request: None,
            named: BTreeSet::new(),
            content: Arc::default(),
            deployment: Some(id),
            snapshot: None,
            previous: None,
            original,
            fallback: None,
            ended_at: ended_ms.map(Time),
        }
    }

    #[test]
    fn a_backup_from_before_the_deployed_code_is_not_used() {
        let backup = Backup {
            at: Time(20),
            snapshot: "a".into(),
            bytes: 0,
            content: Content::Volumes(Vec::new()),
            details: Details { release: Some(1), ..Details::default() },
        };
        let waiting = Release { stage: Stage::Waiting, deployment: None, ..deployed(2, 2, None) };
        for (later, expected) in [
            (vec![], None),
            (vec![waiting], None),
            (vec![deployed(2, 2, None)], Some(2)),
            (vec![deployed(2, 2, Some(21))], Some(2)),
            (vec![deployed(2, 2, Some(20))], None),
            // A rollback has returned to the backup's code.
            (vec![deployed(2, 2, Some(21)), deployed(3, 1, Some(22))], None),
        ] {
            let mut history = History::default();
            for release in [deployed(1, 1, Some(10))].into_iter().chain(later) {
                history.releases.insert(release.number, Arc::new(release));
            }
            assert_eq!(release_after(&history, &backup), expected, "{history:?}");
        }
    }
}
