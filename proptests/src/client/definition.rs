//! Writes a plan's service definition as a document of Marathon's API.

use serde_json::{Value, json};

use super::Program;
use crate::plan::{Definition, Kind};

/// The role of all services.
pub const ROLE: &str = "services";
/// The secret that services share.
pub const SECRET: &str = "service/password";
/// The first delay after a failure.
pub const BACKOFF_MS: u64 = 2_000;
/// The delay before a job's failed task is retried.
pub const RETRY_DELAY_MS: u64 = 1_000;
/// The deadline of the deployments that have one.
pub const DEADLINE_MS: u64 = 6_000;

/// Returns the app or pod that runs `program`.
pub(super) fn document(definition: Definition, program: &Program) -> Value {
    let Definition { kind, instances, minimum_percent, surge_percent, .. } = definition;
    let is_in_place = matches!(kind, Kind::Stateful | Kind::External);
    let (minimum, surge) = match kind {
        Kind::Urgent => (0, 0),
        _ if is_in_place => (minimum_percent.min(50), 0),
        _ => (minimum_percent, surge_percent),
    };
    let upgrade = json!({
        "minimumHealthCapacity": f64::from(minimum) / 100.0,
        "maximumOverCapacity": f64::from(surge) / 100.0,
    });
    let inactive_s = u32::from(definition.inactive_after_s);
    let unreachable =
        json!({"inactiveAfterSeconds": inactive_s, "expungeAfterSeconds": 2 * inactive_s});
    let (command, mem) = (program.to_string(), 16 + u32::from(definition.extra_mb));
    let mut document = if kind == Kind::Pod {
        json!({
            "containers": [{
                "name": "main", "exec": {"command": {"shell": command}},
                "resources": {"cpus": 0.05, "mem": mem},
            }],
            "executorResources": {"cpus": 0.01, "disk": 1},
            "scaling": {"instances": instances},
            "scheduling": {
                "upgrade": upgrade, "unreachableStrategy": unreachable,
                "backoff": {"backoff": BACKOFF_MS / 1000, "maxLaunchDelay": 5},
            },
        })
    } else {
        json!({
            "cmd": command, "cpus": 0.05, "mem": mem, "instances": instances,
            "upgradeStrategy": upgrade, "unreachableStrategy": (!is_in_place).then_some(unreachable),
            "backoffSeconds": BACKOFF_MS / 1000, "maxLaunchDelaySeconds": 5,
            "healthChecks": health_checks(definition.health_failures),
        })
    };
    (document["id"], document["role"]) = (program.workload.as_str().into(), ROLE.into());
    document["mesolith"] = json!({
        "withdrawalSeconds": definition.instances % 2,
        "canaries": if kind == Kind::Urgent { 0 } else { definition.canaries },
        "deadlineSeconds": definition.deadline_rolls_back.map(|_| DEADLINE_MS / 1000),
        "autoRollback": definition.deadline_rolls_back,
    });
    specialize(&mut document, definition, &program.workload);
    if let Some(is_forced) = definition.image_is_forced {
        add_image(&mut document, kind, is_forced);
    }
    if definition.has_secret {
        document["secrets"] = json!({"password": {"source": SECRET}});
        let field = if kind == Kind::Pod { "environment" } else { "env" };
        document[field] = json!({"PASSWORD": {"secret": "password"}});
    }
    document
}

fn add_image(document: &mut Value, kind: Kind, is_forced: bool) {
    const NAME: &str = "app:latest";
    if kind == Kind::Pod {
        document["containers"][0]["image"] =
            json!({"kind": "DOCKER", "id": NAME, "forcePull": is_forced});
    } else {
        document["container"]["type"] = "MESOS".into();
        document["container"]["docker"] = json!({"image": NAME, "forcePullImage": is_forced});
    }
}

fn health_checks(failures: u8) -> Vec<Value> {
    let check = json!({
        "protocol": "MESOS_TCP", "portIndex": 0, "maxConsecutiveFailures": failures,
        "delaySeconds": 0, "intervalSeconds": 2, "timeoutSeconds": 1,
        "gracePeriodSeconds": if failures == 1 { 0 } else { 2 },
    });
    if failures == 0 { Vec::new() } else { vec![check] }
}

fn specialize(app: &mut Value, definition: Definition, id: &str) {
    let mount = |source: &str, value: Value| json!({"type": "MESOS", "volumes": [{"containerPath": "data", "mode": "RW", source: value}]});
    match definition.kind {
        Kind::Stateless | Kind::Pod => {}
        Kind::Unique => app["constraints"] = json!([["hostname", "UNIQUE"]]),
        Kind::Stateful => {
            let size = 10 + u32::from(definition.extra_mb);
            app["container"] = mount("persistent", json!({"size": size}));
        }
        Kind::External => {
            let (name, options) = (id.replace('/', ""), json!({"dvdi/driver": "local"}));
            app["container"] =
                mount("external", json!({"name": name, "provider": "dvdi", "options": options}));
        }
        Kind::PerAgent => app["mesolith"]["perAgent"] = true.into(),
        Kind::Urgent => (app["cpus"], app["mesolith"]["priority"]) = (2.into(), 10.into()),
    }
}
