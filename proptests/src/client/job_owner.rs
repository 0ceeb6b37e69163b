//! A simulated user of the built-in scheduler, who changes jobs through Chronos's API.

use scheduler_api::Request;
use serde_json::{Value, json};
use statemachine::State;

use crate::cluster::Quorum;
use crate::environment::Environment;
use crate::plan::JobChange;

/// The roles whose tasks are evicted: that of the jobs, and one of the simulated frameworks'.
const PREEMPTIBLE: [&str; 2] = ["jobs", "eng"];
/// How far the next slot may be behind the journal's time.
const LATE_MS: u64 = 2_000;

/// Sends one change to the leader. Without a leader it is lost.
pub fn change(pick: u8, change: JobChange, quorum: &Quorum, env: &mut Environment) {
    let Some(leader) = quorum.leader() else { return };
    let job = definition(pick);
    let route = format!("/mesolith/jobs/{}", job["name"].as_str().unwrap_or_default());
    env.note(format_args!("the job owner asks master {}: {change:?} {route}", leader.id));
    let post = |action: &str| request("POST", format!("{route}/{action}"), Value::Null);
    match change {
        JobChange::Run => {
            for role in PREEMPTIBLE {
                leader.change_services(request(
                    "PUT",
                    format!("/mesolith/preemption/roles/{role}"),
                    Value::Null,
                ));
            }
            leader.change_jobs(request("POST", "/iso8601".into(), job));
            leader.change_jobs(post("start"));
        }
        JobChange::Stop => leader.change_jobs(post("stop")),
        JobChange::Suspend => leader.change_jobs(post("suspend")),
        JobChange::Remove => leader.change_jobs(request("DELETE", route, Value::Null)),
    }
}

/// Removes all jobs.
pub fn remove_all(quorum: &Quorum, env: &Environment) {
    let Some(leader) = quorum.leader() else { return };
    for job in env.oracle.services.state().jobs.values().filter(|it| !it.is_removed) {
        leader.change_jobs(request("DELETE", format!("/job/{}", job.name), Value::Null));
    }
}

/// Describes an overdue slot, a manual run that has not ended, or an eviction that is not complete.
pub fn unfinished(scheduler: &scheduler_core::State, cluster: &State) -> Option<String> {
    let has_agents = cluster.agents.values().any(|it| it.is_active());
    let job = scheduler.jobs.values().find(|job| {
        let is_manual = |it: &std::sync::Arc<scheduler_core::model::Run>| {
            it.cause == scheduler_core::model::RunCause::Manual
        };
        job.next.is_some_and(|it| it.after_ms(LATE_MS) < cluster.cluster.now)
            || has_agents && job.active.values().any(is_manual)
    });
    let claim = scheduler.claims.values().next().map(|it| format!("{it:?} is not settled"));
    job.map(|it| format!("job {} is due at {:?} and has {:?}", it.name, it.next, it.active))
        .or(claim)
}

fn definition(pick: u8) -> Value {
    let mut job = match pick % 5 {
        0 => {
            json!({"name": "every", "schedule": "R//PT5S", "mesolith": {"missed": "all", "overlap": "allow"}})
        }
        1 => json!({"name": "punctual", "schedule": "R//PT3S", "epsilon": "PT1S", "mesolith": {}}),
        2 => json!({"name": "child", "parents": ["every"], "mesolith": {"overlap": "replace"}}),
        3 => json!({"name": "array", "cpus": 1, "mesolith": {"count": 20}}),
        _ => json!({"name": "urgent", "cpus": 1, "mesolith": {"count": 3, "priority": 5}}),
    };
    (job["command"], job["mem"], job["disk"]) = ("work".into(), 16.into(), 0.into());
    let extensions = &mut job["mesolith"];
    (extensions["role"], extensions["retryDelaySeconds"], extensions["unreachableSeconds"]) =
        (PREEMPTIBLE[0].into(), 1.into(), 20.into());
    job
}

fn request(method: &str, path: String, body: Value) -> Request {
    Request { method: method.into(), path, body, ..Request::default() }
}
