//! Describes the backups and transfers that a client may see.

use backup::api::{self, Overview, Subject};
use controllers::conditions::Overdue;
use platform_state::backups::{
    CLUSTER, Deletion, Phase, REPOSITORY, Source, State, Transfer, Volume, is_any_under,
};
use scheduler_api::Context;
use scheduler_api::permissions::{is_administrator, may_view_path};
use scheduler_api::restores::earliest;
use scheduler_core::services::unreported_data;
use scheduler_core::volumes::exposure::{self, exposed};
use scheduler_core::volumes::restorable::{JOURNAL_FAILED, saved_times};
use scheduler_core::volumes::units::{Part, Unit};
use scheduler_core::volumes::unprotected::{unprotected, unrestorable};
use statemachine::{AgentId, Time};

use crate::service::builtin::volume_units;
use crate::service::feed::Assignments;
use crate::service::master::Master;

fn hostname(cluster: &statemachine::State, agent: Option<AgentId>) -> Option<String> {
    Some(cluster.agents.get(&agent?)?.description.hostname.to_string())
}

pub(crate) fn transfer(
    cluster: &statemachine::State,
    (number, transfer): (u64, &Transfer),
    progress: Option<&String>,
) -> api::Transfer {
    api::Transfer {
        number,
        at_ms: transfer.at.0,
        volumes: transfer.volumes.iter().map(|(it, _)| it.describe()).collect(),
        backup_ms: if let Source::Backup { at, .. } = transfer.source { Some(at.0) } else { None },
        kept_ms: if let Source::Kept { at } = transfer.source { Some(at.0) } else { None },
        host: hostname(cluster, transfer.phase.target()),
        phase: transfer.phase.name().to_owned(),
        detail: if let Phase::Failed(cause) = &transfer.phase {
            Some(cause.to_string())
        } else {
            progress.cloned()
        },
    }
}

struct Subjects<'a> {
    state: &'a State,
    assignments: &'a Assignments,
    now: Time,
}

impl Subjects<'_> {
    fn describe(&self, (id, name): (&str, String), last: Option<Time>) -> Subject {
        let rule = Overdue { state: self.state, stalled: &self.assignments.stalled, now: self.now };
        let failure = rule.failure(id);
        Subject {
            name,
            last_ms: last.map(|it| it.0),
            is_overdue: rule.cause(id, last).is_some(),
            failed_ms: failure.as_ref().map(|it| it.at.0),
            failure: failure.map(|it| it.cause.to_string()),
            progress: self.assignments.progress.get(id).cloned(),
            ..Subject::default()
        }
    }

    /// Describes a volume. Its `latest` backup is not shown as such before it counts as `saved`.
    fn volume(&self, volume: &Volume, latest: Option<Time>, saved: Option<Time>) -> Subject {
        let mut subject = self.describe((&volume.key(), volume.describe()), latest);
        if saved >= latest {
            return subject;
        }
        subject.last_ms = saved.map(|it| it.0);
        let failed_at = self.state.failures.get(CLUSTER).map(|it| it.at);
        if failed_at < latest {
            subject.progress.get_or_insert_with(|| "waiting for the cluster's backup".into());
        } else if subject.failure.is_none() {
            (subject.failed_ms, subject.failure) =
                (failed_at.map(|it| it.0), Some(JOURNAL_FAILED.into()));
        }
        subject
    }
}

/// Lists the volumes that `is_shown` selects, and then the cluster and the repository if it selects the empty path.
pub(crate) fn subjects(
    master: &Master,
    (scheduler, view): (&scheduler_core::State, scheduler_core::View<'_>),
    is_shown: impl Fn(&Part) -> bool,
) -> Vec<Subject> {
    let (state, assignments) = (&scheduler.platform.backups, master.feed.assignments());
    let (all, latest, mut subjects) = (
        Subjects { state, assignments: &assignments, now: view.now },
        state.latest_times(),
        Vec::new(),
    );
    let (saved, is_on_own_disk) = (saved_times(state), state.disk_sharing());
    let mut add = |unit: &Unit, part: &Part| {
        let is_excluded = unit.is_excluded(part);
        for volume in part.volumes() {
            let key = volume.key();
            let subject =
                all.volume(&volume, latest.get(&*key).copied(), saved.get(&*key).copied());
            subjects.push(Subject {
                host: hostname(view.cluster, part.agent),
                is_excluded,
                is_overdue: subject.is_overdue && !is_excluded,
                is_on_own_disk: subject.last_ms.is_some() && is_on_own_disk(&volume),
                ..subject
            });
        }
        for name in part.names.iter().filter(|_| part.agent.is_none()) {
            let has_it = |it: &Volume| it.labels() == part.labels && it.name == *name;
            let last_ms = state
                .catalog
                .values()
                .rev()
                .find(|it| it.volumes().iter().any(has_it))
                .map(|it| it.at.0);
            let failure = Some(Overdue::cause_of_lost(part));
            subjects.push(Subject {
                name: format!("{}/{name}", part.owner),
                last_ms,
                is_excluded,
                is_overdue: state.policy.is_some() && !is_excluded,
                failure,
                ..Subject::default()
            });
        }
    };
    for unit in &*volume_units(master, scheduler, view.cluster) {
        unit.parts.iter().filter(|it| !it.is_marker() && is_shown(it)).for_each(|it| add(unit, it));
    }
    subjects.sort_by(|a, b| a.name.cmp(&b.name));
    if is_shown(&Part::default()) {
        let journal = state.journal();
        subjects.push(Subject {
            is_on_own_disk: journal.is_some_and(|it| it.details.is_on_own_disk),
            ..all.describe((CLUSTER, api::CLUSTER.into()), journal.map(|it| it.at))
        });
        subjects.push(all.describe(
            (REPOSITORY, api::VERIFICATION.into()),
            Some(state.verified_at).filter(|it| it.0 > 0),
        ));
    }
    subjects
}

/// Lists the latest drills of the existing volumes that `is_shown` selects.
fn drills(
    master: &Master,
    context: Context<'_>,
    is_shown: impl Fn(&Volume, Time) -> bool,
) -> Vec<api::Drill> {
    let (state, mut found) = (&context.state.platform.restores, Vec::new());
    for unit in &*volume_units(master, context.state, context.view.cluster) {
        let protected = unit.parts.iter().filter(|part| {
            !state.drills.is_empty() && !part.is_marker() && !unit.is_excluded(part)
        });
        for volume in protected.flat_map(Part::volumes) {
            let drill = state.drills.get(&*volume.key()).filter(|it| is_shown(&volume, it.at));
            found.extend(drill.map(|drill| api::Drill {
                volume: volume.describe(),
                at_ms: drill.at.0,
                backup_ms: drill.backup_at.0,
                host: drill.host.to_string(),
                failure: drill.failure.as_deref().map(str::to_owned),
            }));
        }
    }
    found.sort_by_key(|it| it.at_ms);
    found
}

/// Describes what is under `path`, or everything for the empty path.
pub(crate) fn describe(master: &Master, context: Context<'_>, path: &str) -> Overview {
    let (state, assignments) = (&context.state.platform.backups, master.feed.assignments());
    let (policy, may_view) =
        (state.policy.as_ref(), |owner: &str| may_view_path(context.permissions, owner));
    let is_shown = |it: &Volume, at: Time| {
        it.is_under(path) && may_view(&it.path()) && at >= earliest(context, &it.path())
    };
    let backups = state.catalog.values().filter_map(|it| {
        let volumes: Vec<_> = it
            .volumes()
            .iter()
            .filter(|volume| is_shown(volume, it.at))
            .map(Volume::describe)
            .collect();
        (!volumes.is_empty()).then(|| api::Backup {
            at_ms: it.at.0,
            snapshot: it.snapshot.to_string(),
            bytes: it.bytes,
            volumes,
        })
    });
    let transfers = state
        .transfers
        .iter()
        .filter(|(_, it)| it.volumes.iter().any(|(volume, _)| is_shown(volume, it.at)));
    let describe = |(number, it): (&u64, &std::sync::Arc<Transfer>)| {
        transfer(context.view.cluster, (*number, it), assignments.progress.get(&number.to_string()))
    };
    Overview {
        now_ms: context.view.now.0,
        is_enabled: policy.is_some_and(|it| !it.is_paused && !it.is_rehearsal),
        is_rehearsal: state.is_rehearsal(),
        repository: policy
            .filter(|_| is_administrator(context.permissions))
            .map(|it| it.repository.to_string()),
        is_append_only: policy.is_some_and(|it| it.storage.is_append_only),
        is_append_only_unknown: policy.is_some_and(|it| {
            it.storage.deletion != Deletion::Shared && !it.storage.is_append_only
        }),
        is_pruned_externally: policy.is_some_and(|it| it.storage.deletion == Deletion::External),
        is_storage_unreadable: false,
        interval_ms: policy.map_or(0, |it| it.interval_ms),
        retention_ms: policy.map_or(0, |it| it.retention_ms),
        subjects: subjects(master, (context.state, context.view), |it| {
            it.is_under(path) && may_view(&it.path())
        }),
        backups: backups.collect(),
        transfers: transfers.map(describe).collect(),
        drills: drills(master, context, is_shown),
        unrestorable: waiting(master, context, path),
        unprotected: unprotected_mounts(context, path),
        exposure: exposure_under(master, context, path),
    }
}

fn exposure_under(master: &Master, context: Context<'_>, path: &str) -> Option<String> {
    let all = exposed(context.state, &volume_units(master, context.state, context.view.cluster));
    let shown = all.into_iter().filter(|(owner, _)| {
        is_any_under([owner.as_str().into()].iter(), path)
            && may_view_path(context.permissions, owner)
    });
    exposure::describe(shown.map(|(_, gap)| gap))
}

/// Describes the services under `path` that no restore can start.
fn waiting(master: &Master, context: Context<'_>, path: &str) -> Vec<String> {
    let (state, cluster) = (context.state, context.view.cluster);
    let unreported = unreported_data(state, path)
        .map(|(service, hold)| (service.to_string(), hold.describe(context.view)));
    let unsaved = unrestorable((state, cluster), &volume_units(master, state, cluster), path);
    let shown = unreported.chain(unsaved).filter(|(id, _)| may_view_path(context.permissions, id));
    shown.map(|(id, cause)| format!("{id}: {cause}")).collect()
}

fn unprotected_mounts(context: Context<'_>, path: &str) -> Vec<api::Unprotected> {
    let all = unprotected(context.state).into_iter();
    let shown =
        all.filter(|it| it.is_under(path) && may_view_path(context.permissions, &it.owner()));
    shown
        .map(|it| api::Unprotected { workload: it.owner(), reason: it.describe(), path: it.path })
        .collect()
}
