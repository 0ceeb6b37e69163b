//! Chronos's routes.

use std::sync::Arc;

use protocol::access::Rights;
use scheduler_core::JobLaunch;
use serde_json::{Value, json};
use statemachine::resources::Resources;

use super::Client;
use crate::Api;

impl Client {
    fn call(&mut self, method: &str, target: &str, body: Value) -> (u16, Value) {
        self.send(&format!("{method} {target}"), body)
    }

    #[track_caller]
    fn define(&mut self, job: Value) {
        assert_eq!(self.call("POST", "/iso8601", job), (204, Value::Null));
    }
}

#[test]
fn a_listed_job_can_be_sent_back_without_running_again() {
    let mut api = Client::new(Api::Chronos);
    api.define(json!({
        "name": "Nightly report", "command": "true", "schedule": "R3//PT1H", "cpus": "0.5", "disabled": "false",
        "async": "false", "uris": ["https://example.org/a.tgz"], "constraints": [["hostname", "EQUALS", "node-0"]],
        "container": {"type": "docker", "image": "alpine", "network": "bridge"},
    }));
    let listed = api.get("/jobs")[0].clone();
    assert_eq!(
        (&listed["schedule"], &listed["cpus"]),
        (&json!("R2/1970-01-01T01:16:40+00:00/PT1H"), &json!(0.5))
    );
    let before = api.harness.state().clone();
    api.define(listed);
    assert_eq!((api.harness.state(), api.harness.job_tasks("Nightly report").len()), (&before, 1));
}

#[test]
fn bad_input_names_its_field_and_changes_nothing() {
    let mut api = Client::new(Api::Chronos);
    let cases = [
        (json!({"schedule": "R//1h"}), "schedule: expected an ISO 8601 duration"),
        (json!({"schedule": "61 * * * *"}), "schedule: invalid cron expression"),
        (json!({"schedule": "0 0 30 2 *"}), "never fire"),
        (json!({"schedule": "R1/1970-01-01/PT1H", "epsilon": "PT1S"}), "never fire"),
        (
            json!({"schedule": "@daily", "scheduleTimeZone": "Mars"}),
            "scheduleTimeZone: unknown time zone",
        ),
        (json!({"parents": ["x"]}), "'x' does not exist"),
        (json!({"parents": ["a"]}), "cycle: a -> a"),
        (json!({"name": "../a"}), "name: must be"),
        (json!({"mem": "much"}), "mem: must be a number"),
        (json!({"executor": "custom"}), "executor: is not supported"),
        (json!({"mesolith": {"role": "/"}}), "mesolith/role"),
    ];
    for (fields, expected) in cases {
        let mut job = json!({"name": "a", "command": "true"});
        job.as_object_mut()
            .expect("an object")
            .extend(fields.as_object().cloned().expect("an object"));
        let (status, body) = api.call("POST", "/iso8601", job);
        assert!(
            status == 400 && body["message"].as_str().is_some_and(|it| it.contains(expected)),
            "{status} {body}"
        );
    }
    assert_eq!(api.call("PUT", "/job/a", Value::Null).0, 400);
    assert!(api.harness.state().is_unused());
}

#[test]
fn children_inherit_the_schedule_of_a_deleted_parent() {
    let mut api = Client::new(Api::Chronos);
    api.define(json!({"name": "a", "command": "true", "schedule": "0 3 * * *", "scheduleTimeZone": "Asia/Tokyo"}));
    api.define(json!({"name": "b", "command": "true", "parents": ["a"]}));
    assert_eq!(api.call("DELETE", "/mesolith/jobs/a", Value::Null).0, 409);
    assert_eq!(api.call("DELETE", "/job/a", Value::Null).0, 204);
    assert_eq!(api.get("/mesolith/jobs/b")["nextRuns"][2], "1970-01-04T03:00:00+09:00");
}

#[test]
fn acls_limit_priorities() {
    let mut api = Client::new(Api::Chronos);
    let acls = r#"{"use_priorities": [
        {"principals": {"values": ["dev"]}, "priorities": {"values": ["1..10"]}},
        {"principals": {"type": "ANY"}, "priorities": {"type": "NONE"}}]}"#;
    api.permissions = Rights::new(Some(Arc::new(acls.parse().expect("valid"))), Some("dev".into()));
    for (priority, status) in [(11, 403), (10, 204), (-5, 204)] {
        let job = json!({"name": "a", "command": "true", "mesolith": {"priority": priority}});
        assert_eq!(api.call("POST", "/iso8601", job).0, status, "{priority}");
    }
}

#[test]
fn a_task_has_the_arguments_of_its_run_and_chronos_variables() {
    let mut api = Client::new(Api::Chronos);
    api.define(json!({"name": "a", "command": "echo", "disabled": true, "environmentVariables": [{"name": "X", "value": 1}]}));
    assert_eq!(api.call("PUT", "/job/a?arguments=/etc/hosts", Value::Null).0, 204);
    let (state, cluster) = (api.harness.state(), api.harness.cluster());
    let job = &state.jobs["a"];
    let (run, framework) = (&job.active[&1], state.framework.expect("subscribed"));
    let launch = JobLaunch {
        may_be_slot: false,
        peers: &[],
        gang_port: None,
        generations: &std::collections::BTreeMap::new(),
        group_volumes: &std::collections::BTreeMap::new(),
        namespace_created: None,
        framework,
        substitute_user: None,
        job,
        run,
        attempt: &run.running[&0],
        resources: &Resources::default(),
    };
    let task = scheduler_render::attempt(cluster, &launch, |_| Vec::new())
        .launch
        .expect("a launch")
        .task_infos
        .remove(0);
    let command = task.command.expect("a command");
    assert_eq!((&*task.task_id.value, command.value()), ("ct~1000000~0~a~1.0", "echo /etc/hosts"));
    let names: Vec<_> =
        command.environment.expect("variables").variables.into_iter().map(|it| it.name).collect();
    assert!(
        ["X", "CHRONOS_JOB_NAME", "MESOLITH_JOB_INDEX"]
            .iter()
            .all(|it| names.contains(&(*it).to_owned())),
        "{names:?}"
    );
    assert!(!names.iter().any(|it| it.starts_with("MARATHON")), "{names:?}");
}

#[test]
fn a_job_without_a_start_runs_each_time_that_it_is_posted() {
    let mut api = Client::new(Api::Chronos);
    for schedule in [Value::Null, "R1//PT24H".into(), "R1//PT24H".into()] {
        api.define(
            json!({"name": "a", "command": "true", "schedule": schedule, "concurrent": true}),
        );
        api.harness.pass_ms(1001);
    }
    assert_eq!(api.harness.job_tasks("a").len(), 3);
}
