//! Connects stored secrets and files to the definitions that use them.
//!
//! A definition pins the version of each stored secret. Setting a secret therefore defines a new version of each service
//! that uses it, and a rollback restores the earlier value.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::secrets::{self, Command, Name};
use statemachine::{AgentId, TaskId, Time};

use super::change::deploy;
use super::command::{Change, Decision, Definition, Rejection, Reply};
use crate::event::Event;
use crate::model::releases::Content;
use crate::model::{JobSpec, Owner, Service, Spec, State, Workload};
use crate::template::{Container, Template};

/// How long a file is kept after its upload, for the definition that follows.
pub const UPLOAD_GRACE_MS: u64 = 10 * 60_000;
/// The maximum number of values, and of files, that one command collects.
const COLLECTED_MAX: usize = 10_000;

/// Returns the current versions of the stored secrets that a template names.
pub fn current_versions(state: &State, template: &Template) -> BTreeMap<Name, Time> {
    let stored = &state.platform.secrets.secrets;
    let found = template.secrets().filter_map(|it| stored.get_key_value(it));
    found.map(|(name, it)| (name.clone(), it.current)).collect()
}

/// Iterates over the definitions that run now, or that can be launched without a further request.
pub fn in_use(state: &State) -> impl Iterator<Item = (Workload, &Spec)> {
    let services = state.services.values().filter(|it| !it.is_removed).flat_map(|service| {
        let mut versions: BTreeSet<Time> =
            service.instances.values().map(|it| it.version).collect();
        versions
            .extend([service.current.at].into_iter().chain(service.target).chain(service.stable));
        versions.extend(service.rollout.and_then(|it| it.previous));
        let versions = versions.into_iter().filter_map(|it| service.versions.get(&it));
        versions.map(|it| (Workload::Service(service.id.clone()), &*it.spec))
    });
    let jobs = state.jobs.values().filter(|it| !it.is_removed);
    let jobs =
        jobs.flat_map(|job| job.specs().map(|it| (Workload::Job(job.name.clone()), &*it.task)));
    services.chain(jobs).chain(restorable(state)).chain(state.requested_specs())
}

/// Iterates over the definitions that the rollback of a running deployment restores, also of removed services.
fn restorable(state: &State) -> impl Iterator<Item = (Workload, &Spec)> {
    let actions = state.deployments.values().flat_map(|it| it.actions());
    actions.filter_map(|it| {
        Some((Workload::Service(it.service.clone()), &*it.previous.as_ref()?.spec))
    })
}

/// Checks that every definition in use has its secrets and files.
pub fn check(state: &State) -> Result<(), String> {
    let store = &state.platform.secrets;
    for (workload, spec) in in_use(state) {
        let secret = spec.secrets.iter().find(|(name, it)| store.value(name, **it).is_none());
        let file = || spec.template.files().find(|it| !store.files.contains_key(*it));
        if let Some(missing) = secret.map(|(name, _)| &**name).or_else(file) {
            return Err(format!("{workload} uses {missing}, which is not stored"));
        }
    }
    Ok(())
}

/// Returns the definition of a task, if the scheduler has launched it on this agent.
pub fn launched_on<'a>(
    (state, cluster): (&'a State, &statemachine::State),
    agent: AgentId,
    task: &TaskId,
) -> Option<(&'a Spec, &'a Container)> {
    state.task(cluster, task).filter(|it| it.agent == agent)?;
    let (spec, index) = match state.owners.get(task)? {
        Owner::Attempt(job, run, _) => (&state.spec_of_run(job, *run)?.task, 0),
        Owner::Instance(..) => {
            // Only the agent's own report stands behind an adopted instance.
            let (service, instance) = state.instance_of(task).filter(|(_, it)| !it.is_adopted)?;
            let index = instance.tasks.iter().position(|it| it.id == *task)?;
            (&service.versions.get(&instance.version)?.spec, index)
        }
    };
    Some((spec, spec.template.containers.get(index)?))
}

/// Returns the command that deletes the earlier values and the files that no retained version uses, if there are any.
pub fn collection(state: &State, now: Time) -> Option<Command> {
    let store = &state.platform.secrets;
    let earlier = store.secrets.iter().flat_map(|(name, secret)| {
        let versions = secret.values.keys().filter(|it| **it != secret.current);
        versions.map(|it| (name.clone(), *it))
    });
    unused(state, now, earlier.collect(), store.files.keys().cloned().collect())
}

fn unused(
    state: &State,
    now: Time,
    mut values: BTreeSet<(Name, Time)>,
    mut files: BTreeSet<Arc<str>>,
) -> Option<Command> {
    let stored = &state.platform.secrets.files;
    files.retain(|it| {
        stored.get(it).is_some_and(|it| now.since_ms(it.uploaded_at) >= UPLOAD_GRACE_MS)
    });
    let versions = state.services.values().flat_map(|it| it.versions.values()).map(|it| &*it.spec);
    let versions = versions.chain(state.archive.values().map(|it| &*it.version.spec));
    let jobs = state.jobs.values().flat_map(|it| it.specs()).map(|it| &*it.task);
    let versions = versions.chain(state.released_contents().flat_map(Content::specs));
    for spec in jobs
        .chain(versions)
        .chain(restorable(state).chain(state.requested_specs()).map(|(_, it)| it))
    {
        if values.is_empty() && files.is_empty() {
            break;
        }
        for (name, version) in &spec.secrets {
            values.remove(&(name.clone(), *version));
        }
        for digest in spec.template.files() {
            files.remove(digest);
        }
    }
    (values.len() + files.len() > 0).then(|| Command::CollectContents {
        values: values.into_iter().take(COLLECTED_MAX).collect(),
        files: files.into_iter().take(COLLECTED_MAX).collect(),
    })
}

pub(super) fn decide(
    state: &State,
    now: Time,
    seed: u64,
    command: &Command,
) -> Result<Decision, Rejection> {
    let checked = match command {
        Command::CollectContents { values, files } => {
            unused(state, now, values.iter().cloned().collect(), files.iter().cloned().collect())
        }
        Command::RemoveSecret { name } => {
            if let Some((workload, _)) = in_use(state).find(|(_, it)| it.secrets.contains_key(name))
            {
                return Err(Rejection::Conflict(format!(
                    "secret '{name}' is used by {workload}; remove that, or deploy it without the secret"
                )));
            }
            Some(command.clone())
        }
        _ => Some(command.clone()),
    };
    let own = checked.map_or(Ok(Vec::new()), |it| state.platform.decide(now, &it.into()))?;
    let mut decision = Decision { events: Vec::new(), reply: Reply::Done };
    if let Command::SetSecret { name, deploys: true, force, .. } = command {
        let version = match own.first() {
            Some(platform_state::Event::Secrets(secrets::Event::SecretSet { version, .. })) => {
                *version
            }
            _ => state.platform.secrets.secrets.get(name).map_or_default(|it| it.current),
        };
        let services = state.services.values().filter(|it| !it.is_removed);
        let services: Vec<_> = services.filter_map(|it| update(it, name, version)).collect();
        if !services.is_empty() {
            decision =
                deploy(state, now, seed, &Change { services, force: *force, ..Change::default() })?;
        }
        for job in state.jobs.values().filter(|it| !it.is_removed) {
            let Some(task) = pinned(&job.spec.task, name, version) else { continue };
            let spec = Arc::new(JobSpec { task: Arc::new(task), ..JobSpec::clone(&job.spec) });
            decision.events.push(Event::JobDefined {
                job: job.name.clone(),
                spec,
                next: job.next,
                author: None,
            });
        }
    }
    decision.events.extend(own.into_iter().map(Event::Platform));
    Ok(decision)
}

/// Returns a definition with another version of a secret, unless it has that version or does not use the secret.
fn pinned(spec: &Spec, name: &Name, version: Time) -> Option<Spec> {
    if spec.secrets.get(name) == Some(&version) || !spec.template.secrets().any(|it| *it == **name)
    {
        return None;
    }
    let mut spec = spec.clone();
    spec.secrets.insert(name.clone(), version);
    if !spec.template.delivers(name) {
        return Some(spec);
    }
    // Versions are unique among all secrets.
    let hash = blake3::hash(&[spec.fingerprint.to_le_bytes(), version.0.to_le_bytes()].concat());
    spec.fingerprint = u64::from_le_bytes(std::array::from_fn(|index| hash.as_bytes()[index]));
    Some(spec)
}

fn update(service: &Service, name: &Name, version: Time) -> Option<Definition> {
    let current = &service.current;
    let mut spec = pinned(&current.spec, name, version)?;
    // The instances that still run an earlier version with this value need no restart.
    let mut earlier = service.versions.values().rev().map(|it| &it.spec);
    let alike = earlier.find(|it| {
        (&it.secrets, &it.needs, &it.template, it.is_confined)
            == (&spec.secrets, &spec.needs, &spec.template, spec.is_confined)
    });
    let alike = alike.or(crate::planted("SecretKeepsInstances").then_some(&current.spec));
    spec.fingerprint = alike.map_or(spec.fingerprint, |it| it.fingerprint);
    let (id, spec) = (service.id.clone(), Arc::new(spec));
    Some(Definition { id, spec, scale: current.scale, restart: false, restores: Some(current.at) })
}
