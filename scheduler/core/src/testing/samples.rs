//! Definitions of services and jobs for tests.

use std::sync::Arc;

use bytes::Bytes;
use statemachine::resources::Scalar;

use crate::model::{
    Amounts, BackoffPolicy, JobSpec, Kind, Missed, Needs, Overlap, Path, RetryPolicy, RunPolicy,
    Scale, Spec, TaskPolicy, Trigger, UnreachablePolicy, UpdatePolicy,
};
use crate::services::Definition;

/// Parses a path.
///
/// # Panics
/// If it is invalid.
pub fn path(id: &str) -> Path {
    id.parse().expect("a valid path")
}

/// Builds a definition.
pub fn definition(id: &str, spec: Spec, scale: Scale) -> Definition {
    Definition { id: path(id), spec: Arc::new(spec), scale, restart: false, restores: None }
}

/// Builds a manual job without retries, whose task is like that of [`spec`].
pub fn job_spec() -> JobSpec {
    JobSpec {
        task: Arc::new(spec(0)),
        trigger: Trigger::Manual,
        is_suspended: false,
        count: 1,
        parallelism: 1,
        retry: RetryPolicy { retries: 0, delay_ms: None, factor_permille: 1000 },
        time_limit_ms: None,
        unreachable_ms: 900_000,
        overlap: Overlap::Skip,
        missed: Missed::Latest,
        lateness_ms: 60_000,
        is_soft_error: false,
        timetable: None,
        policy: RunPolicy::default(),
        definition: Bytes::new(),
    }
}

/// Builds the spec of an app with 1 CPU and 100 MB, and Marathon's defaults.
pub fn spec(fingerprint: u64) -> Spec {
    let amounts = Amounts { cpus: Scalar(1000), mem: Scalar(100_000), ..Amounts::default() };
    Spec {
        kind: Kind::App,
        needs: Arc::new(Needs {
            role: "svc".into(),
            accepts_unreserved: true,
            accepts_reserved: true,
            tasks: vec![amounts],
            executor: None,
            ports: Vec::new(),
            volumes: Vec::new(),
            constraints: Vec::new(),
            preferences: Vec::new(),
        }),
        tasks: vec![TaskPolicy { name: "_app".into(), user: None, max_health_failures: None }],
        has_readiness_check: false,
        is_exclusive: false,
        is_confined: false,
        priority: 0,
        dependencies: Vec::new(),
        service_ports: Vec::new(),
        update: UpdatePolicy {
            minimum_healthy_ppm: 1_000_000,
            maximum_surge_ppm: 1_000_000,
            canaries: 0,
            minimum_ready_ms: 0,
            deadline_ms: None,
            rolls_back: false,
        },
        backoff: BackoffPolicy { initial_ms: 1000, factor_permille: 1150, maximum_ms: 300_000 },
        unreachable: Some(UnreachablePolicy { replace_after_ms: 0, expunge_after_ms: 0 }),
        stops_oldest_first: false,
        withdrawal_ms: 2000,
        fingerprint,
        definition: Bytes::new(),
        template: Arc::default(),
        labels_in_place: false,
        origin: None,
        secrets: std::collections::BTreeMap::new(),
        lifecycle: crate::template::Lifecycle::default(),
    }
}
