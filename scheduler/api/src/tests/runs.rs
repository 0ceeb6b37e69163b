//! The routes of runs and webhooks.

use protocol::access::Rights;
use scheduler_admission::json::Fields;
use serde_json::{Value, json};
use statemachine::TaskState;

use super::namespaces::{member, shop};
use super::{Client, error_paths};
use crate::Api;

fn job(command: &str, fields: &Value) -> Value {
    let container = json!({"command": {"shell": command}, "resources": {"cpus": 0.1, "mem": 32}});
    let mut job = json!({"name": "j", "template": {"containers": [container]}});
    fields.entries().for_each(|(name, it)| job.set(name, it.clone()));
    job
}

fn end_tasks(client: &mut Client, fails: impl Fn(&str) -> bool) {
    while let Some(task) = client.harness.job_tasks("j").first().cloned() {
        let state = if fails(&task) { TaskState::Failed } else { TaskState::Finished };
        client.harness.report(&task, state, None);
    }
}

#[test]
fn every_attempt_and_failed_index_is_listed() {
    let mut client = Client::new(Api::Workloads);
    let fields = json!({"count": 110, "parallelism": 2, "retries": 1, "retryDelay": 0, "parameters": {"A": null}});
    let body = json!({"job": job("one", &fields), "parameters": {"A": "$(x)"}});
    assert_eq!(client.send("POST /runs", body), (200, json!({"run": 1})));
    end_tasks(&mut client, |it| it.ends_with(".7") || it.ends_with(".108") || it.ends_with(".109"));
    client.apply("PUT /jobs", json!({"jobs": [job("two", &json!({"count": 110}))]}));
    let run = client.get("/runs/j/1");
    assert_eq!(
        (&run["failedIndexes"], &run["parameters"]),
        (&json!("7,108-109"), &json!({"A": "$(x)"}))
    );
    assert_eq!(run["spec"]["template"]["containers"][0]["command"]["shell"], "one");
    for (query, count) in [("", 113), ("index=107", 1), ("failed=true", 6), ("from=109", 2)] {
        assert_eq!(
            client.get(&format!("/runs/j/1/attempts?{query}"))["attempts"].items().len(),
            count
        );
    }
    assert_eq!(client.get("/runs/j/1/attempts?index=107")["attempts"][0]["state"], "TASK_FINISHED");

    assert_eq!(client.send("POST /runs/j/1/repeat", Value::Null), (200, json!({"run": 2})));
    end_tasks(&mut client, |_| false);
    let second = client.get("/jobs/j/runs?after=1")["runs"][0].clone();
    assert_eq!([&second["size"], &second["succeeded"], &second["repeats"]], [3, 3, 1]);
    for missing in ["/runs/j/3", "/runs/j/x", "/runs/j", "/runs/k/1"] {
        assert_eq!(client.send(&format!("GET {missing}"), Value::Null).0, 404, "{missing}");
    }
}

#[test]
fn a_brief_run_has_its_counts_and_only_its_latest_failure() {
    let mut client = Client::new(Api::Workloads);
    let body = json!({"job": job("one", &json!({"count": 30, "parallelism": 2, "retries": 0}))});
    assert_eq!(client.send("POST /runs", body), (200, json!({"run": 1})));
    assert_eq!(client.get("/runs/j/1?brief=true")["tasks"], json!([]));
    end_tasks(&mut client, |it| it.ends_with(".29"));
    let (full, brief) = (client.get("/runs/j/1"), client.get("/runs/j/1?brief=true"));
    for key in ["state", "succeeded", "failed", "failedIndexes", "endedAt", "frameworkId"] {
        assert_eq!(brief[key], full[key], "{key}");
    }
    let failure = full["tasks"].items().iter().find(|it| it["index"] == 29).cloned();
    assert!(full["tasks"].items().len() > 1 && brief["spec"].is_null());
    assert_eq!(brief["tasks"], json!([failure]));
    assert_eq!(client.get("/jobs/j?brief=true")["runs"][0]["tasks"], brief["tasks"]);
    let listed = ["j", "k"]
        .map(|prefix| client.get(&format!("/jobs?prefix={prefix}"))["jobs"].items().len());
    assert_eq!(listed, [1, 0]);
    assert_eq!(client.get("/jobs?details=true")["details"], json!([client.get("/jobs/j")]));
    assert!(client.get("/jobs")["details"].is_null());
}

#[test]
fn invalid_settings_and_parameters_change_nothing() {
    let mut client = Client::new(Api::Workloads);
    for (fields, path) in [
        (json!({"parameters": {"a b": "x"}}), "/job/parameters/a b"),
        (
            json!({"parameters": {"A": null}, "schedule": {"expression": "@daily"}}),
            "/job/parameters/A",
        ),
        (json!({"parameters": {"A": null}}), "/parameters"),
        (json!({"concurrentRuns": 0}), "/job/concurrentRuns"),
        (json!({"maxFailures": 0}), "/job/maxFailures"),
        (json!({"noRetryExitCodes": [0]}), "/job/noRetryExitCodes"),
    ] {
        let (status, body) = client.send("POST /runs", json!({"job": job("a", &fields)}));
        assert_eq!((status, error_paths(&body)), (422, vec![path]));
    }
    assert!(client.harness.state().jobs.is_empty());
}

#[test]
fn a_chronos_document_keeps_the_settings_of_runs() {
    let mut client = Client::new(Api::Workloads);
    let extensions =
        json!({"parameters": {"A": null, "B": 7}, "concurrentRuns": 2, "noRetryExitCodes": [3]});
    client.apply("PUT /chronos/jobs", json!({"name": "j", "command": "a", "mesolith": extensions}));
    let shown = client.get("/jobs/j");
    assert_eq!(shown["spec"]["parameters"], json!({"A": null, "B": "7"}));
    let again = client.apply("PUT /chronos/jobs", shown["definition"].clone());
    assert_eq!(again["jobs"][0]["action"], "unchanged");
}

#[test]
fn cron_dialects_are_read_or_get_a_warning() {
    let mut client = Client::new(Api::Workloads);
    for (expression, first, warnings) in [
        ("0/20 * * * *", "1970-01-01T00:20:00+00:00", 0),
        ("CRON_TZ=Asia/Tokyo 0 12 * * *", "1970-01-01T12:00:00+09:00", 0),
        ("0 3 1-7 * */7", "1970-01-01T03:00:00+00:00", 1),
        ("0 3 1-7 * +*/7", "1970-01-04T03:00:00+00:00", 0),
    ] {
        let body = json!({"jobs": [job("a", &json!({"schedule": {"expression": expression}}))]});
        let change = client.send("PUT /jobs?dryRun=true", body).1["jobs"][0].clone();
        assert_eq!(
            (change["nextRuns"][0].text(), change["warnings"].items().len()),
            (first, warnings)
        );
    }
}

#[test]
fn a_member_sets_webhooks_only_in_its_namespace_and_for_allowed_hosts() {
    let (mut client, url) = (shop(), || json!({"url": "https://a.test/secret"}));
    assert_eq!(client.send("POST /webhook-hosts", json!({"allow": ["a.test"]})).0, 403);
    assert_eq!(client.send("PUT /webhooks/shop.ops", url()).0, 400);
    let own = std::mem::replace(&mut client.permissions, Rights::ALL);
    client.apply("POST /webhook-hosts", json!({"allow": ["a.test"]}));
    client.apply("PUT /webhooks/all", url());
    client.permissions = own;
    for (name, status) in [("shop.ops", 204), ("blog.ops", 403), ("all", 403), ("shop", 403)] {
        assert_eq!(client.send(&format!("PUT /webhooks/{name}"), url()).0, status, "{name}");
    }
    let listed = client.get("/webhooks");
    assert_eq!((listed["webhooks"].items().len(), &listed["hosts"]), (1, &Value::Null));
    assert!(!listed.to_string().contains("secret"), "{listed}");
    client.permissions = member("vic", "shop", false);
    assert_eq!(client.send("DELETE /webhooks/shop.ops", Value::Null).0, 403);
    client.permissions = Rights::ALL;
    assert_eq!(client.send("DELETE /namespaces/shop", Value::Null).0, 409);
}
