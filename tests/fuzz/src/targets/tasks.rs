//! The operations of a namespace's framework, as JSON or protobuf. Admission translates their tasks to templates, and renders those.
//!
//! The master validates an operation first, so it may reject an input that fails here.

use protocol::v1::offer::Operation;
use protocol::{json, pb};
use scheduler_admission::frameworks::{check_conversion, claim};
use serde_json::{Value, json};

use crate::cluster::admit_launch;
use crate::seeds::Seeds;

pub(super) fn run(input: &[u8]) -> bool {
    let parsed = json::from_slice::<Operation>(input).ok().or_else(|| pb::from_slice(input).ok());
    let Some(mut operation) = parsed else { return false };
    admit_launch(|admission| {
        claim(admission.tenant, &mut operation);
        if let Some(launch) = operation.launch.take() {
            launch.task_infos.into_iter().all(|task| admission.task(task).is_ok())
        } else if let Some(group) = operation.launch_group.take() {
            admission.group(group).is_ok()
        } else {
            check_conversion(&mut operation).is_ok()
        }
    })
}

fn scalar(name: &str, value: u32) -> Value {
    json!({"name": name, "type": "SCALAR", "scalar": {"value": value}})
}

/// Returns a task with these further fields.
fn task(mut fields: Value) -> Value {
    fields["name"] = "a".into();
    fields["task_id"] = json!({"value": "a"});
    fields["agent_id"] = json!({"value": "a"});
    fields["resources"] = json!([scalar("cpus", 1), scalar("mem", 32)]);
    fields
}

pub(super) fn seeds() -> Seeds {
    let parameters =
        json!([{"key": "ulimit", "value": "nofile=64"}, {"key": "user", "value": "7"}]);
    let docker = json!({"type": "DOCKER", "docker": {"image": "a:1", "parameters": parameters}});
    let mesos =
        json!({"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": "a"}}}});
    let variables = json!({"variables": [{"name": "A", "value": "b"}]});
    let command =
        json!({"shell": false, "value": "a", "arguments": ["a", "b"], "environment": variables});
    let resources = json!([scalar("cpus", 1), scalar("mem", 32), scalar("disk", 1)]);
    let executor = json!({"executor_id": {"value": "e"}, "command": command, "container": docker, "resources": resources});
    let tasks = [
        json!({"command": command, "container": docker, "limits": {"mem": {"value": 64}}}),
        json!({"command": {"value": "a", "user": "nobody"}, "container": mesos, "kill_policy": {"grace_period": {"nanoseconds": 1}}}),
        json!({"command": command, "container": docker, "health_check": {"type": "HTTP", "http": {"port": 80}, "interval_seconds": 5}}),
        json!({"command": command, "container": docker, "health_check": {"type": "COMMAND", "command": {"value": "a"}}}),
        json!({"executor": executor, "data": "eA=="}),
    ];
    let mut all = Vec::from(
        tasks.map(|fields| json!({"type": "LAUNCH", "launch": {"task_infos": [task(fields)]}})),
    );
    let executor =
        json!({"type": "DEFAULT", "executor_id": {"value": "e"}, "resources": resources});
    let group = json!({"tasks": [task(json!({"command": command, "container": mesos}))]});
    all.push(
        json!({"type": "LAUNCH_GROUP", "launch_group": {"executor": executor, "task_group": group}}),
    );
    let mut volume = scalar("disk", 8);
    volume["reservations"] =
        json!([{"type": "DYNAMIC", "role": "shop", "labels": {"labels": [{"key": "a"}]}}]);
    volume["disk"] =
        json!({"persistence": {"id": "a"}, "volume": {"container_path": "data", "mode": "RW"}});
    all.push(json!({"type": "CREATE", "create": {"volumes": [volume]}}));
    let encode = |operation: &Value| {
        let text = operation.to_string().into_bytes();
        [pb::to_vec(&json::from_slice::<Operation>(&text).expect("an operation")), text]
    };
    all.iter().flat_map(encode).collect()
}
