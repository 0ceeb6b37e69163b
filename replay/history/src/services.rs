//! Converts the built-in scheduler's events into facts.

#![deny(clippy::wildcard_enum_match_arm)]

use std::collections::BTreeSet;

use scheduler_core::model::operations::Target;
use scheduler_core::model::releases::Kind;
use scheduler_core::model::{AttemptEnd, Eviction, Evidence, Outcome, Scale, Verdict};
use scheduler_core::{Event, Record};
use statemachine::Batch;
use task_slots::task_of_index;

use crate::describer::state;
use crate::fact_builder::Builder;
use crate::facts::Facts;
use crate::filter::Field;
use crate::moment;
use crate::names::Names;
use crate::notes::{Object, Recorded, object_of};
use crate::workloads::{resources, trigger};

/// Returns the facts of an event of a record. A reason lists the objects of the change that it explains, so that a
/// filter that finds the change also finds the reason. `batch` has the cluster's events of the same entry.
pub(crate) fn facts_in(batch: &Batch, record: &Record, event: &Event, names: &Names) -> Facts {
    let own = facts(event, names);
    if event.name() != "ReasonGiven" {
        return own;
    }
    let objects = record.events.iter().filter_map(|it| {
        if let Object::Workload(name) = object_of(it) { Some(name) } else { None }
    });
    let mut all = Builder(own).list("objects", objects.collect::<BTreeSet<_>>().into_iter());
    let requested = requested_facts(batch, record, names);
    for (field, name) in [
        (Field::Role, "roles"),
        (Field::Agent, "agent_ids"),
        (Field::Framework, "framework_ids"),
        (Field::Task, "task_ids"),
    ] {
        let values: BTreeSet<&str> = requested.iter().flat_map(|it| field.named(it)).collect();
        all = all.list(name, values.into_iter());
    }
    all.0
}

/// Returns the facts of the cluster's events that the client of a record requested, without their consequences for
/// offers and tasks.
fn requested_facts(batch: &Batch, record: &Record, names: &Names) -> Vec<Facts> {
    let own = batch.records.iter().filter(|it| {
        *it.cause == *record.cause
            && (&it.principal, &it.origin) == (&record.principal, &record.origin)
    });
    let events = own.flat_map(|it| &it.events).filter(|event| {
        let name = event.name();
        name == "TaskKillRequested" || !name.contains("Offer") && !name.starts_with("Task")
    });
    events.map(|event| crate::facts::of(event, names)).collect()
}

/// Returns the name and the facts of an event of either state machine.
pub fn describe(event: Recorded<'_>, names: &Names) -> (&'static str, Facts) {
    match event {
        Recorded::Cluster(event) => (event.name(), crate::facts::of(event, names)),
        Recorded::Scheduler(event, _) => (event.name(), facts(event, names)),
    }
}

fn targeted(facts: Builder, target: &Target, names: &Names) -> Builder {
    match target {
        Target::Cluster => facts,
        Target::Agent { id, .. } => facts.text("agent_id", names.agent(*id)),
        Target::Path(path) => facts.text("group", path),
        Target::Node(name) => facts.text("name", name),
    }
}

/// Returns the facts of an event. Definitions are left out, because they can hold secrets.
#[expect(clippy::too_many_lines, reason = "one short arm per event")]
pub(crate) fn facts(event: &Event, names: &Names) -> Facts {
    let it = Builder::default().maybe("service", event.service()).maybe("job", event.job());
    let it = match event {
        Event::Platform(event) => {
            event.facts().into_iter().fold(it, |it, (name, value)| it.text(name, value))
        }
        Event::SchedulerRegistered { framework } => {
            it.text("framework_id", names.framework(*framework))
        }
        Event::GroupDefined { group, dependencies, .. } => {
            it.text("group", group).list("dependencies", dependencies.iter())
        }
        Event::GroupDeleted { group, .. } => it.text("group", group),
        Event::ServiceDefined { deployment, scale, spec, .. } => {
            let it = match scale {
                Scale::Count(count) => {
                    it.text("deployment", deployment).number("instances", *count)
                }
                Scale::PerAgent => it.text("deployment", deployment).text("scale", "per-agent"),
            };
            it.maybe("resources", spec.as_ref().map(|it| resources(&it.needs)))
        }
        Event::RequestCompleted { .. }
        | Event::ServiceDeleted { .. }
        | Event::ServiceTerminated { .. }
        | Event::UpdateReachedData { .. }
        | Event::JobDeleted { .. }
        | Event::JobTerminated { .. }
        | Event::JobMarkedSuccessful { .. }
        | Event::ClusterHandedBack {} => it,
        Event::BackoffChanged { backoff, .. } => {
            it.number("delay_ms", backoff.map_or(0, |it| it.delay_ms))
        }
        Event::FailureRecorded { failure, .. } => it
            .text("task_id", &failure.task)
            .text("agent_id", names.agent(failure.agent))
            .text("state", state(failure.state))
            .text("message", &failure.message),
        Event::DeploymentStarted { deployment, version, steps, rollback_of, .. } => it
            .text("deployment", deployment)
            .text("version", moment::text(*version))
            .list("services", steps.iter().flatten().map(|it| &it.service))
            .maybe("rollback_of", *rollback_of),
        Event::ReleaseRequested { project, release, kind, .. } => {
            let it = it.text("group", project).number("release", *release);
            match kind {
                Kind::Up => it.text("reason", "up"),
                Kind::Found => it.text("reason", "found"),
                Kind::Undo => it.text("reason", "rollback"),
                Kind::Rollback { to, data_of } => it
                    .text("reason", "rollback")
                    .number("restores", *to)
                    .maybe("snapshot_of", *data_of),
            }
        }
        Event::ReleaseSourceStored { project, release, .. } => {
            it.text("group", project).number("release", *release)
        }
        Event::ReleaseAdvanced { project, release, stage, snapshot } => it
            .text("group", project)
            .number("release", *release)
            .text("stage", stage.name())
            .maybe("deployment", stage.deployment())
            .maybe("snapshot_at", snapshot.as_ref().map(|snapshot| moment::text(snapshot.at)))
            .maybe("message", stage.cause()),
        Event::ReleasesDeleted { project } => it.text("group", project),
        Event::OperationStarted { operation } => targeted(it, &operation.target, names)
            .number("number", operation.number)
            .text("type", operation.work.kind())
            .text("plan", operation.plan.digest()),
        Event::InventoryRecorded { agent, inventory } => {
            it.text("agent_id", names.agent(*agent)).number("count", inventory.copies.len() as u64)
        }
        Event::OperationAdvanced { number, target, work } => targeted(it, target, names)
            .number("number", *number)
            .text("type", work.kind())
            .text("stage", work.stage()),
        Event::OperationEnded { number, target, verdict } => targeted(it, target, names)
            .number("number", *number)
            .text("verdict", verdict.name())
            .maybe("message", verdict.cause()),
        Event::DeploymentAdvanced { deployment }
        | Event::CanariesPromoted { deployment, .. }
        | Event::ServiceArchived { deployment, .. }
        | Event::RolloutStarted { deployment, .. }
        | Event::RolloutFinished { deployment, .. } => it.text("deployment", deployment),
        Event::ReplicaChanged { replica, .. } | Event::ReplicaRestored { replica, .. } => it
            .text("replica", replica.id)
            .number("number", replica.number)
            .text("has_data", replica.has_data),
        Event::ReplicaReleased { agent, replica, .. } => {
            it.text("replica", replica).text("agent_id", names.agent(*agent))
        }
        Event::ServiceAutoscaled { step, .. } => it
            .number("from", step.from)
            .number("instances", step.to)
            .text("metric", step.metric.name())
            .text("measured", step.measured.0)
            .text("target", step.target.0),
        Event::ScaleLimitChanged { limit, .. } => it.maybe("limit", limit.as_ref()),
        Event::ExitsChanged { exits, .. } => it
            .text("task_id", &exits.task)
            .number("succeeded", exits.succeeded)
            .number("failed", exits.failed)
            .number("retries", exits.retries),
        Event::RolloutProgressed { deployment, healthy, .. } => {
            it.text("deployment", deployment).number("healthy_instances", *healthy)
        }
        Event::DeploymentEnded { deployment, outcome } => {
            with_outcome(it.text("deployment", deployment), outcome)
        }
        Event::ImagesPinned { version, images, .. } => it
            .text("version", moment::text(*version))
            .list("images", images.0.iter().map(|(name, digest)| format!("{name}@{digest}"))),
        Event::InstanceIndexed { instance, index, .. } => {
            it.text("instance", instance).number("instance_index", *index)
        }
        Event::VolumesRetained { retained } => it
            .text("instance", retained.id)
            .text("agent_id", names.agent(retained.agent))
            .list("volumes", retained.volumes.iter())
            .maybe("owner", retained.principal.as_ref())
            .text("discarded", retained.is_discarded),
        Event::MoveStarted { instance, to, .. } => {
            it.text("instance", instance).text("agent_id", names.agent(*to))
        }
        Event::MoveEnded { instance, failure, .. } => {
            it.text("instance", instance).maybe("message", failure.as_ref())
        }
        Event::VolumeCopyReported { instance, volume, agent, generation } => it
            .text("instance", instance)
            .text("volume", volume)
            .text("agent_id", names.agent(*agent))
            .number("generation", *generation),
        Event::VolumeCopyAccepted { instance, volume, .. } => {
            it.text("instance", instance).text("volume", volume)
        }
        Event::TombstoneRecorded { instance, home, .. } => {
            it.text("instance", instance).text("hostname", home)
        }
        Event::LaunchCountKept { launches } => it.number("launches", *launches),
        Event::OwnerAssigned { owner, .. } => it.text("owner", owner),
        Event::RestoreDetected { at } => it.text("restored_at", moment::text(*at)),
        Event::RestoreConfirmationRequired {} => it.text("new_volumes", "held"),
        Event::HostsAbandoned { at } => it.text("abandoned_at", moment::text(*at)),
        Event::RestoreConfirmed {} => it.text("new_volumes", "allowed"),
        Event::EarlyRunAdopted { due, .. } => it.text("due", moment::text(*due)),
        Event::StrayContactChanged { agent, absent } => {
            it.text("agent_id", names.agent(*agent)).list("absent", absent.iter())
        }
        Event::InstanceLaunched { instance, .. } | Event::InstanceAdopted { instance, .. } => it
            .text("instance", instance.id)
            .text("version", moment::text(instance.version))
            .text("agent_id", names.agent(instance.agent))
            .list("task_ids", instance.tasks.iter().map(|it| &it.id)),
        Event::HealthReported { instance, task, is_healthy, cause, .. } => it
            .text("instance", instance)
            .text("task_id", task)
            .text("healthy", is_healthy)
            .maybe("message", cause.as_ref()),
        Event::StopRefusalChanged { task, refusal, .. } => {
            let cause = refusal.as_ref().map(|refusal| match refusal {
                scheduler_core::model::Refusal::Last => "it stops after the other members",
                scheduler_core::model::Refusal::NotNow(cause) => cause,
            });
            it.text("task_id", task).maybe("message", cause)
        }
        Event::HostShutdownChanged { agent, shutdown, .. } => {
            it.text("agent_id", names.agent(*agent)).text("waiting", shutdown.is_some())
        }
        Event::InstanceWithdrawn { instance, stopping, .. } => it
            .text("instance", instance)
            .text("reason", format!("{:?}", stopping.cause))
            .text("until", moment::text(stopping.kill_at)),
        Event::InstanceContactChanged { instance, silence, .. } => it
            .text("instance", instance)
            .text("in_contact", silence.is_none())
            .maybe("published", silence.map(|it| it.is_published))
            .maybe("lost", silence.map(|it| it.is_lost)),
        Event::UpdateFailureChanged { failure, .. } => it
            .maybe("version", failure.as_ref().map(|it| moment::text(it.version)))
            .maybe("message", failure.as_ref().map(|it| &it.cause)),
        Event::TaskSlotAdvanced { run, advance, .. } => it
            .number("run", *run)
            .text("task_id", &advance.task)
            .text("agent_id", names.agent(advance.agent))
            .list("succeeded", advance.succeeded())
            .maybe("running", advance.started.last())
            .list("queued", advance.queued.iter())
            .text("closed", advance.is_closed),
        Event::TaskBorrowed { task, .. } => it.text("task_id", task),
        Event::AttemptEvacuated { run, index, task, .. } => {
            it.number("run", *run).number("array_index", *index).text("task_id", task)
        }
        Event::InstanceTaskEnded { instance, task, state: ended, .. } => {
            it.text("instance", instance).text("task_id", task).text("state", state(*ended))
        }
        Event::UpdateObserved { evidence, .. } => match evidence {
            Evidence::Baseline { route, is_served } => it
                .text("route", route)
                .text("previous_version", if *is_served { "serves" } else { "fails" }),
            Evidence::Response { task, route, error } => {
                it.text("task_id", task).text("route", route).maybe("error", error.as_deref())
            }
            Evidence::Route { route, error } => {
                it.text("route", route).maybe("error", error.as_deref())
            }
            Evidence::Visitors { task, error } => {
                it.text("task_id", task).maybe("error", error.as_deref())
            }
            Evidence::DataUsed { task, is_unchanged: false } => {
                it.text("task_id", task).text("data", "in use")
            }
            Evidence::DataUsed { task, .. } | Evidence::DataSpared { task } => {
                it.text("task_id", task).text("data", "unchanged")
            }
        },
        Event::PortsProbed { instance, ports, .. } => it
            .text("instance", instance)
            .list("open_ports", ports.keys().filter(|port| ports[*port]))
            .list("closed_ports", ports.keys().filter(|port| !ports[*port])),
        Event::InstanceReady { instance, .. }
        | Event::PortsWaived { instance, .. }
        | Event::InstanceStopped { instance, .. }
        | Event::InstanceRemoved { instance, .. }
        | Event::InstanceDetached { instance, .. }
        | Event::ReservationReleased { instance } => it.text("instance", instance),
        Event::JobDefined { spec, next, .. } => it
            .text("resources", resources(&spec.task.needs))
            .text("trigger", trigger(spec))
            .text("suspended", spec.is_suspended)
            .maybe("next", next.map(moment::text)),
        Event::SlotsSkipped { skip, next, .. } => it
            .text("due", moment::text(skip.first))
            .number("slots", skip.count)
            .text("reason", if skip.is_overlap { "Overlap" } else { "Missed" })
            .maybe("next", next.map(moment::text)),
        Event::RunCreated { run, cause, due, next, input, .. } => it
            .number("run", *run)
            .maybe("round", input.as_ref().map(|it| it.round.label()))
            .maybe("repeats", input.as_ref().and_then(|it| it.repeats))
            .text("reason", format!("{cause:?}"))
            .text("due", moment::text(*due))
            .maybe("next", next.map(moment::text)),
        Event::RunStopped { run, outcome, .. } | Event::RunEnded { run, outcome, .. } => {
            it.number("run", *run).text("outcome", format!("{outcome:?}").to_lowercase())
        }
        Event::RunImageChanged { run, images, awaits, .. } => it
            .number("run", *run)
            .list("images", images.0.iter().map(|(name, digest)| format!("{name}@{digest}")))
            .text("pending", awaits),
        Event::RunInterrupted { run, .. } => it.number("run", *run),
        Event::RunScaled { run, parallelism, .. } => {
            it.number("run", *run).number("parallelism", *parallelism)
        }
        Event::AttemptLaunched { run, attempt, .. } => it
            .number("run", *run)
            .number("array_index", attempt.index)
            .text("task_id", &attempt.task)
            .text("agent_id", names.agent(attempt.agent)),
        Event::AttemptEnded { run, index, task, end, .. } => with_end(
            it.number("run", *run)
                .number("array_index", *index)
                .text("task_id", task_of_index(task, *index)),
            end,
        ),
        Event::PreemptibilitySet { role, priority } => it
            .text("role", role)
            .text("preemptible", priority.is_some())
            .maybe("priority", *priority),
        Event::TasksPreempted { eviction } => with_eviction(it, eviction, names),
        Event::ClaimReleased { agent } => it.text("agent_id", names.agent(*agent)),
        Event::CapacityHeld { workload, hold } => it
            .text("claimant", workload)
            .list("agent_ids", hold.agents.keys().map(|it| names.agent(*it)))
            .maybe("until", hold.start.map(moment::text)),
        Event::CapacityReleased { workload } => it.text("claimant", workload),
        Event::GangTaskEnded { run, index, task, end, .. } => it
            .number("run", *run)
            .number("array_index", *index)
            .text("task_id", task)
            .text("state", state(end.state))
            .text("message", &end.message),
        Event::AgentHealthChanged { agent, fault } => it
            .text("agent_id", names.agent(*agent))
            .text("healthy", fault.is_none())
            .maybe("reason", fault.as_ref().map(|it| &it.cause))
            .maybe("message", fault.as_ref().map(|it| &it.message)),
        Event::ClusterTakenOver { agents } => it.number("marks", agents.marks.len()),
        Event::AgentMarkApplied { agent_id } => it.text("agent_id", agent_id),
    };
    it.0
}

fn with_end(it: Builder, end: &AttemptEnd) -> Builder {
    let mut it = it.text("state", state(end.state)).text("message", &end.message);
    if let Some((code, usage)) = end.exit_code.zip(end.usage) {
        it = it
            .number("exit_code", code)
            .number("cpu_us", usage.cpu_us)
            .number("memory_kb", usage.memory_kb);
    }
    match end.verdict {
        Verdict::Succeeded => it.text("outcome", "succeeded"),
        Verdict::Failed => it.text("outcome", "failed"),
        Verdict::Displaced => it.text("outcome", "displaced"),
        Verdict::Retry(at) => it.text("outcome", "retry").text("until", moment::text(at)),
    }
}

fn with_eviction(it: Builder, eviction: &Eviction, names: &Names) -> Builder {
    it.text("claimant", eviction.beneficiary())
        .text("role", &eviction.role)
        .text("priority", eviction.priority)
        .text("agent_id", names.agent(eviction.agent))
        .list("task_ids", eviction.victims.iter().map(|it| &it.task.task))
}

fn with_outcome(it: Builder, outcome: &Outcome) -> Builder {
    match outcome {
        Outcome::Succeeded => it.text("outcome", "succeeded"),
        Outcome::Cancelled => it.text("outcome", "cancelled"),
        Outcome::Failed { service, cause, rollback } => it
            .text("outcome", "failed")
            .text("service", service)
            .text("message", cause)
            .maybe("successor", *rollback),
        Outcome::RolledBack(by) => it.text("outcome", "rolled-back").text("successor", by),
        Outcome::Superseded(by) => it.text("outcome", "superseded").text("successor", by),
    }
}
