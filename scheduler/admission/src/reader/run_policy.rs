//! Checks the parameters of a job, and the limits of its runs.

use scheduler_core::jobs::{GANG_BYTES_MAX, GANG_TASKS_MAX, PARAMETER_BYTES_MAX};
use scheduler_core::model::RunPolicy;
use scheduler_core::template::{MountSource, Network};

use crate::definition::JobDefinition;
use crate::rules::Errors;

const PARAMETERS_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 64;
/// Half of a job's active runs, so that at least as many can wait.
const CONCURRENT_RUNS_MAX: u32 = 10_000;

pub(super) fn read(given: &JobDefinition, error: Errors<'_>) -> RunPolicy {
    let JobDefinition { parameters, concurrent_runs, max_failures, no_retry_exit_codes, .. } =
        given;
    let sizes = parameters.iter().map(|(name, it)| name.len() + it.as_ref().map_or(0, String::len));
    if parameters.len() > PARAMETERS_MAX || sizes.sum::<usize>() > PARAMETER_BYTES_MAX {
        let cause =
            format!("must be at most {PARAMETERS_MAX}, of {PARAMETER_BYTES_MAX} bytes in all");
        error("parameters", &cause);
        return RunPolicy::default();
    }
    for (name, default) in parameters {
        let is_name = (1..=NAME_BYTES_MAX).contains(&name.len())
            && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
        let field = format!("parameters/{name}");
        if !is_name {
            error(
                &field,
                &format!("the name must be up to {NAME_BYTES_MAX} letters, digits and _"),
            );
        } else if default.is_none() && given.schedule.is_some() {
            error(&field, "needs a default, because a schedule sets no parameters");
        }
    }
    if concurrent_runs.is_some_and(|it| !(1..=CONCURRENT_RUNS_MAX).contains(&it)) {
        error("concurrentRuns", &format!("must be an integer from 1 to {CONCURRENT_RUNS_MAX}"));
    }
    let mut mounts = given.template.containers.iter().flat_map(|container| &container.mounts);
    if let Some(path) = &given.values
        && !mounts.any(|mount| mount.path == *path && matches!(mount.source, MountSource::File(_)))
    {
        error("values", "must be the path of a mount of one uploaded file");
    }
    if *max_failures == Some(0) {
        error("maxFailures", "must be at least 1");
    }
    if no_retry_exit_codes.contains(&0) {
        error("noRetryExitCodes", "must be from 1 to 255");
    }
    if given.gang {
        check_gang(given, error);
    } else if given.end_with_leader {
        error("endWithLeader", "requires a gang");
    }
    let parameters = parameters.iter();
    RunPolicy {
        parameters: parameters
            .map(|(name, it)| (name.as_str().into(), it.as_deref().map(Into::into)))
            .collect(),
        values: given.values.clone(),
        concurrent_runs: *concurrent_runs,
        max_failures: *max_failures,
        fatal_exit_codes: no_retry_exit_codes.clone(),
        is_gang: given.gang,
        ends_with_leader: given.end_with_leader,
        is_preemptible: given.preemptible,
    }
}

fn check_gang(given: &JobDefinition, error: Errors<'_>) {
    let count = given.count.unwrap_or(1);
    if count > GANG_TASKS_MAX {
        error("count", &format!("a gang can have at most {GANG_TASKS_MAX} tasks"));
    } else if count as usize * given.template.encode().len() > GANG_BYTES_MAX {
        let limit = GANG_BYTES_MAX >> 20;
        error(
            "count",
            &format!("the tasks of a gang can have at most {limit} MiB of definitions in all"),
        );
    }
    if given.parallelism.is_some_and(|it| it < count) {
        error("parallelism", "must not be below the count, because a gang's tasks run together");
    }
    if !matches!(given.template.network, Network::Host | Network::Cluster(_)) {
        error(
            "gang",
            "needs the host network or the cluster network, where its tasks know their peers",
        );
    }
}
