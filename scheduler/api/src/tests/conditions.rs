//! Tests of `ifVersion`.

use serde_json::{Value, json};

use super::Client;
use crate::Api;

fn template(command: &str) -> Value {
    json!({"containers": [{"command": {"shell": command}, "resources": {"cpus": 0.1, "mem": 32}}]})
}

fn web(command: &str) -> Value {
    json!({"services": [{"id": "/web", "template": template(command)}]})
}

fn job(name: &str, command: &str) -> Value {
    json!({"jobs": [{"name": name, "template": template(command)}]})
}

fn text(value: &Value) -> String {
    value.as_str().expect("a text").to_owned()
}

#[test]
fn a_stale_version_is_rejected_even_with_force() {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT services?ifVersion=none", web("one"));
    assert_eq!(client.send("PUT services?ifVersion=none", web("two")).0, 412);
    let plan = client.send("PUT services?dryRun=true", web("two")).1;
    let read = text(&plan["services"][0]["version"]);
    assert_eq!(client.get("services/web")["version"], *read);
    // This deployment is still running, so the conflict must take precedence over its lock.
    assert_eq!(client.send("POST services/web/scale", json!({"instances": 2})).0, 200);
    for (line, body) in [
        (format!("PUT services?ifVersion={read}"), web("two")),
        (format!("PUT services?force=true&ifVersion=/web@{read}"), web("two")),
        (format!("POST services/web/rollback?ifVersion={read}"), Value::Null),
        (format!("DELETE services/web?force=true&ifVersion={read}"), Value::Null),
    ] {
        assert_eq!(client.send(&line, body).0, 412, "{line}");
    }
    let current = text(&client.get("services/web")["version"]);
    client.apply(&format!("PUT services?force=true&ifVersion={current}"), web("two"));
}

#[test]
fn only_one_of_two_concurrent_changes_of_a_version_succeeds() {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT services", web("one"));
    let version = text(&client.get("services/web")["version"]);
    let line = format!("PUT services?force=true&ifVersion={version}");
    let [first, second] =
        ["two", "three"].map(|it| client.prepare(&line, &web(it)).expect("valid"));
    assert_eq!(client.decide(*first).map(|it| it.status), Some(200));
    assert_eq!(client.decide(*second), None);
    assert_eq!(client.send(&line, web("three")).0, 412);
}

#[test]
fn a_renamed_job_does_not_overwrite_another() {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT jobs", job("backup", "one"));
    client.apply("PUT jobs", job("index", "two"));
    let version = text(&client.get("jobs/index")["definedAt"]);
    assert_eq!(
        client.send(&format!("PUT jobs?ifVersion=index@{version}"), job("backup", "two")).0,
        400
    );
    assert_eq!(client.send(&format!("PUT jobs?ifVersion={version}"), job("backup", "two")).0, 412);
    assert_eq!(client.get("jobs/backup")["template"]["containers"][0]["command"]["shell"], "one");
    client.apply(&format!("PUT jobs?ifVersion=index@{version}"), job("index", "three"));
}

#[test]
fn a_malformed_condition_changes_nothing() {
    let mut client = Client::new(Api::Workloads);
    for query in [
        "ifVersion=",
        "ifVersion=latest",
        "if_version=none",
        "ifversion=none",
        "ifVersion=/db@none",
    ] {
        assert_eq!(client.send(&format!("PUT services?{query}"), web("one")).0, 400, "{query}");
    }
    assert_eq!(client.get("services")["services"], json!([]));
}
