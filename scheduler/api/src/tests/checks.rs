//! Health checks, readiness checks and Docker parameters, from a definition to its task.

use protocol::v1::{TaskInfo, check_info};
use scheduler_core::testing::path;
use serde_json::{Value, json};
use task_checks::{Address, CHECKS_MAX, Plan, Probe};

use super::{Client, error_paths};
use crate::Api;

fn app(mut fields: Value) -> Value {
    let mappings = json!([{"containerPort": 80, "hostPort": 31_007, "name": "http"}]);
    let parameters =
        json!([{"key": "name", "value": "web"}, {"key": "stop-timeout", "value": "9"}]);
    let docker = json!({"image": "nginx", "parameters": parameters});
    fields["id"] = json!("web");
    fields["networks"] = json!([{"mode": "container/bridge"}]);
    fields["container"] = json!({"type": "DOCKER", "docker": docker, "portMappings": mappings});
    fields
}

fn launched(fields: Value) -> (Client, TaskInfo) {
    let mut api = Client::new(Api::Marathon);
    api.apply("POST /apps", app(fields));
    let task = api.render("web").launch.expect("a launch").task_infos.remove(0);
    (api, task)
}

#[test]
fn one_mesos_check_needs_no_plan() {
    let (_, task) = launched(json!({"healthChecks": [{"protocol": "MESOS_HTTP"}]}));
    assert_eq!((task.data, task.health_check.is_some()), (None, true));
    // The third is the label with the task id.
    assert_eq!(task.container.and_then(|it| it.docker).expect("Docker").parameters.len(), 3);
}

#[test]
fn all_checks_are_planned_and_the_first_ones_are_the_fallback() {
    let (api, task) = launched(json!({
        "healthChecks": [
            {"protocol": "HTTP", "port": 31_007, "ignoreHttp1xx": true},
            {"protocol": "HTTPS", "ignoreHttp1xx": true, "maxConsecutiveFailures": 0},
            {"protocol": "MESOS_TCP", "maxConsecutiveFailures": i32::MAX},
            {"protocol": "COMMAND", "command": {"value": "true"}},
        ],
        "readinessChecks": [
            {"protocol": "HTTPS", "portName": "http", "preserveLastResponse": true, "httpStatusCodesForReady": []},
        ],
    }));
    let Plan { health, readiness, .. } =
        task_launch::LaunchMessage::of(&task, None).expect("a message").checks.expect("a plan");
    let Probe::Http(first) = &health[0].probe else { panic!("{health:?}") };
    assert!(matches!(first.address, Address::Task { host_port: Some(31_007), .. }), "{first:?}");
    assert_eq!((first.port, health[0].timing.delay_ms), (80, 5000));
    assert!(health.iter().map(|it| it.ignores_informational).eq([true, false, false, false]));
    assert_eq!(health[2].probe, Probe::Tcp { address: Address::Loopback, port: 80 });
    assert_eq!(health[3].probe, Probe::Shell("true".into()));
    let ready = &readiness[0];
    assert!(ready.request.uses_tls && ready.preserves_response && ready.ready_statuses == [200]);
    assert_eq!(task.health_check.and_then(|it| it.http).map(|it| it.port), Some(80));
    assert_eq!(task.check.and_then(|it| it.tcp), Some(check_info::Tcp { port: 80 }));

    let template = &api.harness.state().services[&path("web")].current.spec.template;
    let limits = template.containers[0].health_checks.iter().map(|it| it.max_failures);
    assert_eq!(limits.collect::<Vec<_>>(), [4, 0, i32::MAX as u32, 3]);
}

#[test]
fn too_many_checks_are_rejected() {
    let fields = json!({"healthChecks": vec![json!({}); CHECKS_MAX + 1]});
    let (status, body) = Client::new(Api::Marathon).send("POST /apps", app(fields));
    assert_eq!((status, error_paths(&body)), (422, vec!["/healthChecks"]));
}
