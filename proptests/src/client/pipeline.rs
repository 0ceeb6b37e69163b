//! A simulated user who starts rounds of a diamond of jobs, and repeats its failed runs.

use scheduler_core::model::{Run, RunOutcome};
use serde_json::{Value, json};

use super::job_owner::complete;
use crate::cluster::Quorum;
use crate::environment::Environment;
use crate::sim_event::{SimEvent, UserRequest};

/// One of this many picks of a job is the pipeline.
pub(super) const PICKS: u8 = 8;
pub(super) const PICK: u8 = 7;
/// The times after the definition at which rounds start.
const STARTS_MS: [u64; 3] = [400, 700, 1_500];

/// Defines the pipeline, starts rounds that overlap, and repeats an earlier run that has failed.
pub(super) fn run(quorum: &Quorum, env: &mut Environment) {
    let jobs = [
        json!({"name": "root", "mesolith": {"overlap": "allow"}}),
        json!({"name": "slow", "parents": ["root"], "mesolith": {"overlap": "queue", "count": 2, "parallelism": 1}}),
        json!({"name": "fast", "parents": ["root"], "retries": 0, "mesolith": {"overlap": "allow"}}),
        json!({"name": "merge", "parents": ["slow", "fast"], "mesolith": {"overlap": "allow"}}),
    ];
    let jobs: Value = jobs.into_iter().map(|it| complete(it, env.now)).collect();
    UserRequest::new("root", "PUT", "/mesolith/jobs".into(), env).body(jobs).send(quorum, env);
    for after_ms in STARTS_MS {
        let start = UserRequest::new("root", "POST", "/mesolith/jobs/root/start".into(), env);
        env.after(after_ms, SimEvent::User(Box::new(start)));
    }
    if let Some(slow) = env.oracle.services.state().jobs.get("slow") {
        let path = format!("/mesolith/runs/slow/{}/scale", slow.totals.runs);
        UserRequest::new("slow", "POST", path, env).send(quorum, env);
    }
    let has_failed = |it: &Run| it.outcome.is_some_and(|(_, it)| it == RunOutcome::Failed);
    let history = env.oracle.services.state().jobs.get("fast").map(|it| it.history.clone());
    if let Some(failed) = history.iter().flatten().rfind(|it| has_failed(it)) {
        let path = format!("/mesolith/runs/fast/{}/repeat", failed.number);
        UserRequest::new("fast", "POST", path, env).send(quorum, env);
    }
}
