//! A program written against release 0.2.0. It has no wildcard arm and no `..`, so it stops compiling if one of the types
//! that it uses gains a field or a variant. Never adapt it to a later release.

use replay::{Journal, JournalError};
use scheduler::model::{
    Amounts, Deployment, DiskType, Eviction, Instance, Job, JobSpec, Kind, Needs, Outcome, Overlap,
    Phase, Recurrence, Scale, Schedule, Service, Spec, Trigger, Version, Volume, Workload,
};

/// Describes the scheduler's state after an entry.
pub(crate) fn report(journal: &Journal, index: u64) -> Result<Vec<String>, JournalError> {
    let state: scheduler::State = journal.scheduler_at(index)?;
    let services = state.services.values().map(|it| service(it));
    let jobs = state.jobs.values().map(|it| job(it));
    let deployments = state.deployments.values().chain(&state.finished).map(|it| deployment(it));
    let evictions = state.evictions.iter().map(|it| eviction(it));
    Ok(services.chain(jobs).chain(deployments).chain(evictions).collect())
}

fn service(service: &Service) -> String {
    let Service {
        id,
        current,
        versions: _,
        target: _,
        stable: _,
        rollout,
        is_removed: _,
        instances,
        backoff: _,
        last_failure: _,
    } = service;
    let Version { at: _, spec, scale, changed_at: _, scaled_at: _, restarted_at: _ } = &**current;
    let scale = match scale {
        Scale::Count(count) => count.to_string(),
        Scale::PerAgent => "all".to_owned(),
    };
    let phase = match rollout.as_ref().map(|it| &it.phase) {
        Some(Phase::Queued) => "queued",
        Some(Phase::Active) => "deploying",
        Some(Phase::Done) | None => "deployed",
    };
    let ready = instances.values().filter(|it| is_ready(it)).count();
    format!("{id}: {}, {ready} of {scale} ready, {phase}", task(spec))
}

fn is_ready(instance: &Instance) -> bool {
    let Instance {
        id: _,
        incarnation: _,
        version: _,
        agent: _,
        launched_at: _,
        tasks: _,
        ports: _,
        ready_at,
        stopping,
        reservation: _,
    } = instance;
    ready_at.is_some() && stopping.is_none()
}

fn task(spec: &Spec) -> String {
    let Spec {
        kind,
        needs,
        tasks: _,
        has_readiness_check: _,
        is_exclusive: _,
        priority,
        dependencies: _,
        service_ports: _,
        update: _,
        backoff: _,
        unreachable: _,
        stops_oldest_first: _,
        withdrawal_ms: _,
        fingerprint: _,
        definition: _,
    } = spec;
    let Needs {
        role,
        accepts_unreserved: _,
        accepts_reserved: _,
        tasks,
        executor: _,
        ports: _,
        volumes,
        constraints: _,
    } = &**needs;
    let kind = match kind {
        Kind::App => "app",
        Kind::Pod => "pod",
    };
    let cpus =
        tasks.iter().map(|Amounts { cpus, mem: _, disk: _, gpus: _ }| format!("{} mCPU", cpus.0));
    let volumes =
        volumes.iter().map(|Volume { name, size: _, max_size: _, disk, mount: _ }| match disk {
            DiskType::Root => format!("root volume {name}"),
            DiskType::Path | DiskType::Mount => format!("disk {name}"),
        });
    let resources: Vec<_> = cpus.chain(volumes).collect();
    format!("{kind} in {role} at priority {priority} with {}", resources.join(" and "))
}

fn job(job: &Job) -> String {
    let Job {
        name,
        spec,
        defined_at: _,
        is_removed: _,
        next: _,
        handled_until: _,
        satisfied: _,
        active,
        history: _,
        skips: _,
        totals,
    } = job;
    let JobSpec {
        task: template,
        trigger,
        is_suspended: _,
        count: _,
        parallelism: _,
        retry: _,
        time_limit_ms: _,
        unreachable_ms: _,
        overlap,
        missed: _,
        lateness_ms: _,
        is_soft_error: _,
        definition: _,
    } = &**spec;
    let trigger = match trigger {
        Trigger::Manual => "on request".to_owned(),
        Trigger::After(parents) => format!("after {}", parents.join(",")),
        Trigger::Schedule(Schedule { zone, rule }) => match rule {
            Recurrence::Cron(expression) => format!("at {expression} {zone}"),
            Recurrence::Interval { start: _, period, repetitions: _ } => format!("every {period}"),
        },
    };
    let overlap = match overlap {
        Overlap::Skip | Overlap::Queue | Overlap::Replace => "serial",
        Overlap::Allow => "parallel",
    };
    format!(
        "{name}: {}, {trigger}, {overlap}, {} active, {} missed",
        task(template),
        active.len(),
        totals.missed
    )
}

fn deployment(deployment: &Deployment) -> String {
    let Deployment { id: _, version: _, steps, started_steps, pending: _, rollback_of: _, outcome } =
        deployment;
    match outcome.as_ref().map(|(_, outcome)| outcome) {
        None => format!("deployment at step {started_steps} of {}", steps.len()),
        Some(Outcome::Succeeded) => "deployment succeeded".to_owned(),
        Some(Outcome::Failed { service, cause, rollback: _ }) => {
            format!("deployment of {service} failed: {cause}")
        }
        Some(Outcome::Cancelled | Outcome::RolledBack(_) | Outcome::Superseded(_)) => {
            "deployment abandoned".to_owned()
        }
    }
}

fn eviction(eviction: &Eviction) -> String {
    let Eviction { at: _, agent: _, claimant, role: _, priority: _, instances: _, victims } =
        eviction;
    match claimant {
        Workload::Service(id) => format!("service {id} evicted {} tasks", victims.len()),
        Workload::Job(name) => format!("job {name} evicted {} tasks", victims.len()),
    }
}
