//! A simulated user of the built-in scheduler, who changes services through Marathon's API.

use scheduler_core::model::{Scale, Service};
use serde_json::{Value, json};
use statemachine::{AgentId, State, TaskState};

use crate::cluster::Quorum;
use crate::environment::Environment;
use crate::plan::ServiceChange;

/// The role of all services.
pub const ROLE: &str = "services";
/// The tasks of the services in this group run until they are killed.
const GROUP: &str = "/service";

/// Sends one change to the leader. Without a leader it is lost.
pub fn change(pick: u8, change: ServiceChange, quorum: &Quorum, env: &mut Environment) {
    let mut app = definition(pick);
    let id = app["id"].as_str().unwrap_or_default().to_owned();
    let scheduler = env.oracle.services.state();
    let (method, path, body) = match change {
        ServiceChange::Update { instances } => {
            app["cmd"] = format!("serve {}", env.now).into();
            if app["mesolith"]["perAgent"].is_null() {
                app["instances"] = instances.into();
            }
            ("PUT", format!("/apps{id}"), app)
        }
        ServiceChange::Scale { instances } => {
            ("PATCH", format!("/apps{id}"), json!({"instances": instances}))
        }
        ServiceChange::Restart => ("POST", format!("/apps{id}/restart"), Value::Null),
        ServiceChange::KillTasks => ("DELETE", format!("/apps{id}/tasks"), Value::Null),
        ServiceChange::Remove => ("DELETE", format!("/apps{id}"), Value::Null),
        ServiceChange::RollBack => {
            let Some(deployment) = scheduler.deployments.keys().next() else { return };
            ("DELETE", format!("/deployments/{deployment}"), Value::Null)
        }
    };
    // Forcing a rollback would cancel the deployment instead.
    send((method, path, body), change != ServiceChange::RollBack, quorum, env);
}

/// Removes all services.
pub fn remove_all(quorum: &Quorum, env: &mut Environment) {
    let services = env.oracle.services.state().services.values().filter(|it| !it.is_removed);
    let ids: Vec<_> = services.map(|it| it.id.clone()).collect();
    for id in ids {
        send(("DELETE", format!("/apps{id}"), Value::Null), true, quorum, env);
    }
}

/// Describes a service that could run as defined, but does not yet.
pub fn unfinished(scheduler: &scheduler_core::State, cluster: &State) -> Option<String> {
    let active = |agent: &AgentId| cluster.agents.get(agent).is_some_and(|it| it.is_active());
    let agents = cluster.agents.keys().filter(|it| active(it)).count();
    // A stateful instance waits for its agent, however long that takes.
    let is_satisfiable = |service: &&std::sync::Arc<Service>| {
        agents > 0
            && service.instances.values().all(|it| it.reservation.is_none() || active(&it.agent))
    };
    scheduler.services.values().filter(is_satisfiable).find_map(|service| {
        let desired = match service.current.scale {
            Scale::Count(count) => count as usize,
            Scale::PerAgent => agents,
        };
        let running = service.instances.values().filter(|instance| {
            let task = instance.tasks.first().and_then(|it| scheduler.task(cluster, &it.id));
            instance.accepts_traffic() && task.is_some_and(|it| it.state == TaskState::Running)
        });
        let (running, is_deploying) = (running.count(), service.rollout.is_some());
        (is_deploying || service.is_removed || running != desired).then(|| {
            format!("{} runs {running} of {desired}; deploying: {is_deploying}", service.id)
        })
    })
}

fn definition(pick: u8) -> Value {
    let (name, mut app) = match pick % 5 {
        0 => (
            "surging",
            json!({"upgradeStrategy": {"minimumHealthCapacity": 1, "maximumOverCapacity": 0.5}}),
        ),
        1 => (
            "tight",
            json!({"upgradeStrategy": {"minimumHealthCapacity": 0.5, "maximumOverCapacity": 0}}),
        ),
        2 => {
            let volume = json!({"containerPath": "data", "mode": "RW", "persistent": {"size": 10}});
            ("stateful", json!({"container": {"type": "MESOS", "volumes": [volume]}}))
        }
        3 => ("daemon", json!({"mesolith": {"perAgent": true}})),
        _ => (
            "impatient",
            json!({"unreachableStrategy": {"inactiveAfterSeconds": 1, "expungeAfterSeconds": 10}}),
        ),
    };
    let common = json!({
        "id": format!("{GROUP}/{name}"), "role": ROLE, "cpus": 0.1, "mem": 16,
        "maxLaunchDelaySeconds": 5,
    });
    for (key, value) in common.as_object().into_iter().flatten() {
        app[key] = value.clone();
    }
    app["mesolith"]["withdrawalSeconds"] = 1.into();
    app
}

fn send(
    (method, path, body): (&str, String, Value),
    force: bool,
    quorum: &Quorum,
    env: &mut Environment,
) {
    let Some(leader) = quorum.leader() else { return };
    env.note(format_args!("the deployer asks master {}: {method} {path}", leader.id));
    let query = vec![("force".to_owned(), force.to_string())];
    leader.change_services(scheduler_api::Request {
        method: method.into(),
        path,
        query,
        body,
        headers: Vec::new(),
    });
}
