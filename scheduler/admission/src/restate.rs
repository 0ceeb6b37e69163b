//! Turns stored definitions back into those that a client sends. Sending the result changes nothing.

use scheduler_core::model::{self, JobSpec, Path, Scale, Spec, UnreachablePolicy, UpdatePolicy};
use scheduler_core::template::{Seconds, Template};

use crate::definition::{
    Backoff, JobDefinition, Missed, Overlap, ServiceDefinition, Unreachable, Update, placement_of,
};

fn seconds(ms: u64) -> Seconds {
    Seconds { ms }
}

impl ServiceDefinition {
    /// Returns the definition of a stored service, with its defaults filled in.
    pub fn of(id: &Path, spec: &Spec, scale: Scale) -> Self {
        let unreachable =
            |UnreachablePolicy { replace_after_ms, expunge_after_ms }| Unreachable::Replace {
                after: seconds(replace_after_ms),
                expunge_after: seconds(expunge_after_ms),
            };
        Self {
            id: id.to_string(),
            instances: match scale {
                // The count is no part of such a definition, and may be outside an edited range.
                Scale::Count(1..) if spec.lifecycle.autoscale.is_some() => None,
                Scale::Count(count) => Some(count),
                Scale::PerAgent => None,
            },
            per_agent: scale == Scale::PerAgent,
            template: Template::clone(&spec.template),
            placement: placement_of(spec),
            dependencies: spec.dependencies.iter().map(ToString::to_string).collect(),
            update: update(spec),
            backoff: Backoff {
                initial: seconds(spec.backoff.initial_ms),
                factor: f64::from(spec.backoff.factor_permille) / 1e3,
                maximum: seconds(spec.backoff.maximum_ms),
            },
            unreachable: Some(spec.unreachable.map_or(Unreachable::Keep, unreachable)),
            stops_oldest_first: spec.stops_oldest_first,
            lifecycle: spec.lifecycle.clone(),
        }
    }
}

fn update(spec: &Spec) -> Update {
    let UpdatePolicy {
        minimum_healthy_ppm,
        maximum_surge_ppm,
        canaries,
        minimum_ready_ms,
        deadline_ms,
        rolls_back,
    } = spec.update;
    Update {
        minimum_healthy: Some(f64::from(minimum_healthy_ppm) / 1e6),
        maximum_surge: Some(f64::from(maximum_surge_ppm) / 1e6),
        canaries,
        minimum_ready: Some(seconds(minimum_ready_ms)),
        deadline: deadline_ms.map(seconds),
        auto_rollback: rolls_back,
        withdrawal: Some(seconds(spec.withdrawal_ms)),
        labels_in_place: spec.labels_in_place,
    }
}

impl JobDefinition {
    /// Returns the definition of a stored job, with its defaults filled in.
    pub fn of(name: &str, spec: &JobSpec) -> Self {
        let parameters = spec.policy.parameters.iter();
        Self {
            name: name.to_owned(),
            template: Template::clone(&spec.task.template),
            placement: placement_of(&spec.task),
            schedule: spec.timetable.clone(),
            parents: spec.parents().iter().map(ToString::to_string).collect(),
            suspended: spec.is_suspended,
            count: Some(spec.count),
            parallelism: Some(spec.parallelism),
            retries: spec.retry.retries,
            retry_delay: spec.retry.delay_ms.map(seconds),
            retry_factor: Some(f64::from(spec.retry.factor_permille) / 1e3),
            time_limit: spec.time_limit_ms.map(seconds),
            unreachable: Some(seconds(spec.unreachable_ms)),
            overlap: Some(match spec.overlap {
                model::Overlap::Skip => Overlap::Skip,
                model::Overlap::Queue => Overlap::Queue,
                model::Overlap::Replace => Overlap::Replace,
                model::Overlap::Allow => Overlap::Allow,
            }),
            missed: Some(match spec.missed {
                model::Missed::Skip => Missed::Skip,
                model::Missed::Latest => Missed::Latest,
                model::Missed::All => Missed::All,
            }),
            lateness_ms: Some(spec.lateness_ms),
            soft_error: spec.is_soft_error,
            parameters: parameters
                .map(|(name, it)| (name.to_string(), it.as_deref().map(Into::into)))
                .collect(),
            concurrent_runs: spec.policy.concurrent_runs,
            gang: spec.policy.is_gang,
            end_with_leader: spec.policy.ends_with_leader,
            preemptible: spec.policy.is_preemptible,
            max_failures: spec.policy.max_failures,
            no_retry_exit_codes: spec.policy.fatal_exit_codes.clone(),
            values: spec.policy.values.clone(),
        }
    }
}
