//! A job of Chronos launches what it would launch there.

use scheduler_admission::json::Fields;
use scheduler_core::JobLaunch;
use serde_json::{Value, json};
use statemachine::resources::Resources;

use super::Client;
use crate::Api;

/// Defines a job with these fields, starts it with a query, and renders its task.
fn task(mut job: Value, query: &str) -> Value {
    let mut api = Client::new(Api::Chronos);
    job.set("name", "a");
    job.set("schedule", "R0//P1D");
    assert_eq!(api.send("POST /iso8601", job), (204, Value::Null));
    let (listed, before) =
        (api.get("/jobs")[0].clone(), api.harness.state().jobs["a"].spec.task.clone());
    assert_eq!(api.send("POST /iso8601", listed).0, 204);
    assert_eq!(api.send(&format!("PUT /job/a?{query}"), Value::Null).0, 204);
    let (state, resources) = (api.harness.state(), &Resources::default());
    let (job, framework) = (&state.jobs["a"], state.framework.expect("subscribed"));
    assert_eq!(job.spec.task, before, "a listing can be sent back");
    let run = &job.active[&1];
    let launch = JobLaunch {
        may_be_slot: false,
        peers: &[],
        gang_port: None,
        generations: &std::collections::BTreeMap::new(),
        group_volumes: &std::collections::BTreeMap::new(),
        namespace_created: None,
        framework,
        job,
        run,
        attempt: &run.running[&0],
        resources,
        substitute_user: None,
    };
    let operation = scheduler_render::attempt(api.harness.cluster(), &launch, |_| Vec::new());
    let operation: Value =
        serde_json::from_slice(&protocol::json::to_vec(&operation)).expect("JSON");
    operation["launch"]["task_infos"][0].clone()
}

#[test]
fn a_shell_job_gets_its_arguments_unless_its_run_has_others() {
    let job = json!({"command": "echo purge", "arguments": ["--dry-run", "a;b"]});
    assert_eq!(task(job.clone(), "")["command"]["value"], "echo purge --dry-run ab");
    assert_eq!(task(job, "arguments=--all;")["command"]["value"], "echo purge --all");
}

#[test]
fn generated_variables_and_the_first_of_a_name_win() {
    let given = [("HOST", "x"), ("CHRONOS_JOB_OWNER", "x"), ("A", "first"), ("A", "second")];
    let given = given.map(|(name, value)| json!({"name": name, "value": value}));
    let task = task(json!({"command": "a", "owner": "ops", "environmentVariables": given}), "");
    let variables = task["command"]["environment"]["variables"].items();
    let value =
        |name: &str| variables.iter().find(|it| it["name"] == name).expect(name)["value"].text();
    assert!(value("HOST").starts_with("node-"));
    assert_eq!(
        ["CHRONOS_JOB_OWNER", "A", "CHRONOS_JOB_RUN_TIME"].map(value),
        ["ops", "first", "1000000"]
    );
}

#[test]
fn artifacts_are_extracted_and_a_url_as_the_command_is_fetched() {
    let job = json!({
        "command": "https://example.org/bin/run.sh", "uris": ["/b.zip"],
        "fetch": [{"uri": "/a.tgz", "output_file": "c.tgz"}],
    });
    let command = &task(job, "")["command"];
    let uris = command["uris"].items().iter();
    let uris: Vec<_> = uris
        .map(|it| (it["extract"].flag(), it["executable"].flag(), it["output_file"].text()))
        .collect();
    assert_eq!(uris, [(true, false, "c.tgz"), (true, false, ""), (false, true, "")]);
    assert_eq!(command["value"], "\"./run.sh\"");
}

#[test]
fn a_container_has_its_networks_and_external_volumes() {
    let external =
        json!({"name": "v", "provider": "rexray", "options": [{"key": "size", "value": "1"}]});
    let container = json!({
        "type": "MESOS", "image": "alpine", "networkName": "one", "networkInfos": [{"name": "two"}],
        "volumes": [{"containerPath": "/v", "external": external}],
    });
    let container = &task(json!({"command": "a", "container": container}), "")["container"];
    let networks: Vec<_> =
        container["network_infos"].items().iter().map(|it| it["name"].text()).collect();
    assert_eq!(networks, ["one", "two"]);
    assert_eq!(container["volumes"][0]["source"]["docker_volume"]["driver"], "rexray");
}

#[test]
fn unlike_requires_the_attribute() {
    let mut api = Client::new(Api::Chronos);
    api.apply(
        "POST /iso8601",
        json!({"name": "a", "command": "a", "constraints": [["rack", "UNLIKE", "a"]]}),
    );
    assert!(api.harness.job_tasks("a").is_empty());
    api.harness.add_agent("cpus:1;mem:1024;disk:1024", &[("rack", "b")]);
    api.harness.run(2, |_| ());
    assert_eq!(api.harness.job_tasks("a").len(), 1);
}

#[test]
fn an_overdue_schedule_runs_once_and_counts_down() {
    let mut api = Client::new(Api::Chronos);
    let job = json!({"name": "a", "command": "a", "schedule": "R10/1970-1-1T00:00:30Z/PT5M"});
    for _ in 0..2 {
        api.apply("POST /iso8601", job.clone());
        assert_eq!(api.harness.state().jobs["a"].totals.runs, 1);
        assert_eq!(api.get("/jobs")[0]["schedule"], "R9/1970-01-01T00:20:30+00:00/PT5M");
    }
}
