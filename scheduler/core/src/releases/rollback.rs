//! Chooses the release and the snapshot that a rollback restores.

use std::sync::Arc;

use statemachine::Time;

use super::contents::restored;
use super::progress::stopped;
use super::request::found;
use crate::event::apply;
use crate::model::releases::{Content, Definition, History, Kind, Release, Request, Stage};
use crate::model::{JobSpec, Path, Scale, Service, State, Uuid, Version};
use crate::services::Proposal;

/// What a client has said about a rollback.
#[derive(Clone, Copy, Debug, Default)]
pub struct Choice {
    pub to: Option<u64>,
    pub with_data: bool,
    /// The release whose snapshot is meant, if several fit.
    pub snapshot_of: Option<u64>,
    pub interrupts: bool,
}

/// Returns the release that performs a rollback, or `None` if only the project's deployments can say what to undo.
pub fn roll_back(
    state: &State,
    now: Time,
    project: &Path,
    mut choice: Choice,
) -> Result<Option<Proposal>, String> {
    let history = history_of(state, now, project);
    // A client that has lost its connection may not know that its rollback continues.
    if let Some(running) =
        history.active().find(|release| release.kind.restores_data()).filter(|release| {
            !choice.interrupts || matches!(release.stage, Stage::Restoring(_) | Stage::Reverting(_))
        })
    {
        return Err(format!(
            "release {} is already rolling back with data; see `mesolith compose releases`",
            running.number
        ));
    }
    let attempt =
        unfinished_attempt(&history).map(|release| release.kind).filter(|_| choice.to.is_none());
    if attempt.is_some_and(Kind::restores_data) {
        if !choice.with_data {
            return Err("a rollback with data has not succeeded; repeat it with --with-data, or name a release with --to".into());
        }
        let Some(Kind::Rollback { to, data_of }) = attempt else { return Ok(None) };
        (choice.to, choice.snapshot_of) = (Some(to), choice.snapshot_of.or(data_of));
    }
    let has_own = history.all().any(|release| ![Kind::Found, Kind::Undo].contains(&release.kind));
    if choice.to.or(choice.snapshot_of).is_none()
        && (!has_own || history.current.is_none() && !choice.with_data)
    {
        return Ok(None);
    }
    // A change by other means is recorded only once it is deployed.
    let mut services = state
        .project_services(project)
        .filter(|service| service.stable.is_some_and(|at| at != service.current.at));
    let is_changing = history.current().is_some_and(|current| {
        services.any(|service| {
            state.is_releasable(service) && !current.content.includes(&service.id, &service.current)
        })
    });
    // Even if a failed release was undone automatically, the last good one is meant.
    let is_unsettled = history.active().next().is_some() || unfinished(&history).next().is_some();
    choice.to = choice.to.or(history.current.filter(|_| is_changing || is_unsettled));
    let target = target(&history, choice)?;
    let saved = choice.with_data.then(|| saved_by(&history, target, choice)).transpose()?;
    let undone = history.all().rev().find_map(|release| release.deployment);
    let request = Request {
        data: saved.and_then(|release| release.snapshot.clone()),
        interrupts: choice.interrupts,
        undoes: Some(undone.unwrap_or_else(|| Uuid::new(0, now))),
        ..restoration(state, project, &history, &target.content)
    };
    check_writers(state, project, &request)?;
    let kind = Kind::Rollback { to: target.number, data_of: saved.map(|release| release.number) };
    let contents = restored(state, now, project, &request);
    Ok(Some(Proposal { contents, ..Proposal::new(project.clone(), kind, request) }))
}

/// Returns the releases of a project, including what was deployed by other means since the last one.
pub(super) fn history_of(state: &State, now: Time, project: &Path) -> Arc<History> {
    let mut after = state.clone();
    for event in &found(state, project) {
        apply(&mut after, now, event);
    }
    after.projects.get(project).cloned().unwrap_or_default()
}

/// Iterates over the releases since the last one that has succeeded, newest first.
pub(super) fn unfinished(history: &History) -> impl Iterator<Item = &Release> {
    history.all().rev().take_while(|release| release.stage != Stage::Succeeded)
}

/// Returns the latest of those that can have changed the project.
pub(super) fn unfinished_attempt(history: &History) -> Option<&Release> {
    unfinished(history).find(|release| release.deployment.is_some() || release.kind.restores_data())
}

/// Rejects the return of an exclusive volume's writer beside another that no release has, and that would keep running.
fn check_writers(state: &State, project: &Path, request: &Request) -> Result<(), String> {
    let is_named = |id: &Path| {
        request.removed.contains(id) || request.services.iter().any(|own| own.id == *id)
    };
    for other in state.project_services(project).filter(|other| !is_named(&other.id)) {
        for restored in &request.services {
            let contested = restored.spec.template.written_volumes().find(|volume| {
                let writes =
                    |service: &Service| service.current.spec.template.is_exclusive_on(volume);
                volume.exclusive
                    && writes(other)
                    && !state.service(&restored.id).is_some_and(|own| writes(own))
            });
            if let Some(volume) = contested {
                return Err(format!(
                    "{} belongs to no release, and writes to the volume '{}' of {}; run `mesolith service remove {}` first",
                    other.id, volume.name, restored.id, other.id
                ));
            }
        }
    }
    Ok(())
}

fn target(history: &History, choice: Choice) -> Result<&Release, String> {
    let current = history
        .current()
        .ok_or("no release has succeeded; use `mesolith compose up` or `restore`")?;
    let number = match (choice.to, current.fallback) {
        (None, _)
            if choice.with_data
                && (current.kind != Kind::Up || current.snapshot.is_some())
                && current.original != current.number =>
        {
            return Err(format!(
                "release {} has the definitions of release {}, so it is unclear how far to go back; name a release with --to",
                current.number, current.original
            ));
        }
        (Some(number), _) | (None, Some(number)) => number,
        (None, None) => {
            return Err("it has no earlier release; `mesolith compose down` removes it".into());
        }
    };
    let target = history.get(number).ok_or_else(|| {
        format!("release {number} is not on record; see `mesolith compose releases`")
    })?;
    if target.stage == Stage::Succeeded {
        Ok(target)
    } else {
        Err(format!("release {number} has not succeeded"))
    }
}

/// Finds the release whose snapshot has the data that the definitions of `target` left behind.
fn saved_by<'a>(
    history: &'a History,
    target: &Release,
    choice: Choice,
) -> Result<&'a Release, String> {
    let follows_target = |release: &&Release| {
        release
            .previous
            .and_then(|number| history.get(number))
            .is_some_and(|previous| previous.original == target.original)
            && (release.original != target.original || release.snapshot.is_some())
    };
    let successors = || history.all().filter(follows_target);
    // The current release has written since any earlier snapshot.
    let current = history.current.filter(|number| *number == target.number);
    let latest = current.or_else(|| successors().next_back().and_then(|release| release.previous));
    let is_meant = |release: &&Release| {
        choice.snapshot_of.map_or(release.previous == latest, |number| release.number == number)
    };
    let candidates: Vec<&Release> = successors().filter(is_meant).collect();
    let saved = candidates.iter().filter(|release| release.snapshot.is_some());
    let options: Vec<String> =
        saved.map(|release| format!("--snapshot-of {}", release.number)).collect();
    match candidates[..] {
        _ if options.is_empty() => Err(format!(
            "no snapshot has the data of release {}; roll back without --with-data, and use `mesolith compose restore --at TIME`",
            target.number
        )),
        [only] => Ok(only),
        _ => Err(format!(
            "{} releases have followed release {}, and each may have changed the data; see `mesolith compose releases`, and pass {}",
            candidates.len(),
            target.number,
            options.join(" or ")
        )),
    }
}

/// Returns the request that gives a project the definitions of `content`. It keeps what was scaled, stopped or suspended since.
pub(super) fn restoration(
    state: &State,
    project: &Path,
    history: &History,
    content: &Content,
) -> Request {
    let is_stopped = |service: &Arc<Service>| service.current.spec.lifecycle.stopped;
    let is_released =
        |id: &Path| history.all().any(|release| release.content.services.contains_key(id));
    let own = || state.project_services(project).filter(|service| is_released(&service.id));
    let is_down = own().all(|service| is_stopped(service) || service.current.spec.lifecycle.step);
    let definition = |(id, version): (&Path, &Arc<Version>)| {
        let (service, spec) = (state.service(id), &version.spec);
        let ups = history
            .all()
            .rev()
            .filter(|release| release.kind == Kind::Up && release.named.contains(id));
        let released = ups
            .filter_map(|release| release.content.services.get(id))
            .map(|latest| latest.scale)
            .next();
        let scale = match (service.map(|service| service.current.scale), version.scale) {
            (Some(now @ Scale::Count(_)), Scale::Count(_))
                if Some(now) != released && !spec.is_exclusive =>
            {
                now
            }
            (_, scale) => scale,
        };
        let spec = match service {
            Some(service) if is_stopped(service) && !is_down => stopped(spec.started()),
            _ if spec.lifecycle.stopped => Arc::new(spec.started()),
            _ => spec.clone(),
        };
        Definition { id: id.clone(), spec, scale, restart: false, restores: Some(version.at) }
    };
    let jobs = content.jobs.iter().map(|(name, spec)| {
        let is_suspended = state.job(name).map_or(spec.is_suspended, |job| job.spec.is_suspended);
        (name.clone(), Arc::new(JobSpec { is_suspended, ..JobSpec::clone(spec) }))
    });
    Request {
        services: content.services.iter().map(definition).collect(),
        removed: own()
            .map(|service| service.id.clone())
            .filter(|id| !content.services.contains_key(id))
            .collect(),
        jobs: jobs.collect(),
        removed_jobs: state
            .project_jobs(project)
            .filter(|job| job.spec.task.is_compose())
            .map(|job| job.name.clone())
            .filter(|name| !content.jobs.contains_key(name))
            .collect(),
        ..Request::default()
    }
}
