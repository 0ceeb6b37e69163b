//! A simulated user of the built-in scheduler, who changes jobs through Chronos's API.

use serde_json::{Value, json};
use statemachine::State;

use super::definition::RETRY_DELAY_MS;
use super::program::GANG;
use super::{Program, administrator, pipeline};
use crate::cluster::Quorum;
use crate::environment::Environment;
use crate::invariants::queue::is_satisfiable;
use crate::plan::{JobChange, Release};
use crate::sim_event::SimEvent;
use crate::sim_event::UserRequest;

/// The roles whose tasks are evicted: that of the jobs, and one of the simulated frameworks'.
const PREEMPTIBLE: [&str; 2] = ["jobs", "eng"];
/// The first of the picks that select a large job, a gang, and arrays with a long and a short time limit.
pub const QUEUE_PICKS: u8 = 140;
/// The pick of a large job in a role of its own, whose holds bind the other jobs only by their share.
pub const RIVAL_PICK: u8 = 252;
/// From this pick on, a preemptible array replaces the one with the long time limit.
pub const SPARE_PICKS: u8 = 202;
/// How far the next slot may be behind the journal's time.
const LATE_MS: u64 = 2_000;
/// The job whose indexes are short enough for task slots.
pub const SHORT_ARRAY: &str = "sweep";

/// Sends one change to the leader.
pub fn change(pick: u8, change: JobChange, quorum: &Quorum, env: &mut Environment) {
    if change == JobChange::Run {
        administrator::set_webhook(quorum, env);
        if pick % pipeline::PICKS == pipeline::PICK {
            return pipeline::run(quorum, env);
        }
    }
    let job = definition(pick, env.now);
    let name = job["name"].as_str().unwrap_or_default().to_owned();
    let route = format!("/mesolith/jobs/{name}");
    let post =
        |action, env: &mut _| UserRequest::new(&name, "POST", format!("{route}/{action}"), env);
    let request = match change {
        JobChange::Run => {
            for role in PREEMPTIBLE {
                let path = format!("/mesolith/preemption/roles/{role}");
                UserRequest::new("/", "PUT", path, env).send(quorum, env);
            }
            UserRequest::new(&name, "POST", "/iso8601".into(), env).body(job).send(quorum, env);
            let start = post("start", env);
            let key = start.key;
            // The definition must be committed first.
            return env.after(400, SimEvent::User(Box::new(start.with("arguments", &key))));
        }
        JobChange::Stop => post("stop", env),
        JobChange::Suspend => post("suspend", env),
        JobChange::Remove => UserRequest::new(&name, "DELETE", route.clone(), env),
    };
    request.send(quorum, env);
}

/// Removes all jobs.
pub fn remove_all(quorum: &Quorum, env: &mut Environment) {
    for job in env.oracle.services.state().jobs.clone().values().filter(|it| !it.is_removed) {
        let name = job.name.to_string();
        UserRequest::new(&name, "DELETE", format!("/job/{name}"), env).send(quorum, env);
    }
}

/// Describes an overdue slot, a manual run that has not ended, or an eviction that is not complete.
pub fn unfinished(scheduler: &scheduler_core::State, cluster: &State) -> Option<String> {
    let has_agents = cluster.agents.values().any(|it| it.is_active());
    let job = scheduler.jobs.values().find(|job| {
        let is_manual = |it: &std::sync::Arc<scheduler_core::model::Run>| {
            it.cause == scheduler_core::model::RunCause::Manual
        };
        // Services and reservations can leave no agent for the large ones.
        let may_fit = !["large", "rival", "spare", GANG].contains(&&*job.name)
            || is_satisfiable(scheduler, cluster, &job.spec);
        job.next.is_some_and(|it| it.after_ms(LATE_MS) < cluster.cluster.now)
            || has_agents && job.active.values().any(is_manual) && may_fit
    });
    let claim = scheduler.claims.values().next().map(|it| format!("{it:?} is not settled"));
    job.map(|it| format!("job {} is due at {:?} and has {:?}", it.name, it.next, it.active))
        .or(claim)
}

fn definition(pick: u8, now: u64) -> Value {
    let job = match if pick >= QUEUE_PICKS { 6 + pick % 4 } else { pick % 6 } {
        0 => {
            json!({"name": "every", "schedule": "R//PT5S", "mesolith": {"missed": "all", "overlap": "allow"}})
        }
        1 => json!({"name": "punctual", "schedule": "R//PT3S", "epsilon": "PT1S", "mesolith": {}}),
        2 => json!({"name": "child", "parents": ["every"], "mesolith": {"overlap": "replace"}}),
        3 if pick >= 64 => json!({"name": SHORT_ARRAY, "cpus": 1, "mesolith": {"count": 150}}),
        3 => json!({"name": "array", "cpus": 1, "mesolith": {"count": 20}}),
        4 => json!({"name": "urgent", "cpus": 1, "mesolith": {"count": 3, "priority": 5}}),
        5 => json!({"name": "picky", "retries": 8, "mesolith": {"count": 2}}),
        6 if pick == RIVAL_PICK => json!({"name": "rival", "cpus": 2.5, "mesolith": {"count": 2}}),
        6 => json!({"name": "large", "cpus": 2.5, "mesolith": {"count": 2}}),
        7 => json!({"name": GANG, "cpus": 1, "mesolith": {"count": 3, "gang": true}}),
        8 if pick >= SPARE_PICKS => {
            json!({"name": "spare", "cpus": 1, "mesolith": {"count": 24, "preemptible": true}})
        }
        8 => {
            json!({"name": "limited", "cpus": 1, "maxCompletionTime": 10, "mesolith": {"count": 16}})
        }
        _ => {
            json!({"name": "short", "cpus": 0.5, "maxCompletionTime": 1, "mesolith": {"count": 4}})
        }
    };
    complete(job, now)
}

/// Adds the command, which differs with the time, and the settings that all jobs share.
pub(super) fn complete(mut job: Value, now: u64) -> Value {
    let workload = job["name"].as_str().unwrap_or_default().to_owned();
    let release = if workload == "picky" { Release::FailsOn(0) } else { Release::Good };
    let role = if workload == "rival" { "reports" } else { PREEMPTIBLE[0] };
    let command = Program { workload, written_at: now, release, request: None }.to_string();
    (job["command"], job["mem"], job["disk"]) = (command.into(), 16.into(), 0.into());
    let extensions = &mut job["mesolith"];
    (extensions["role"], extensions["retryDelaySeconds"], extensions["unreachableSeconds"]) =
        (role.into(), (RETRY_DELAY_MS / 1000).into(), 20.into());
    job
}
