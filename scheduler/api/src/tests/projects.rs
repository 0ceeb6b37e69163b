//! The records of Compose projects, and the job that resolves a tag.

use scheduler_admission::json::Fields;
use serde_json::{Value, json};

use super::Client;
use super::namespaces::{member, shop};
use crate::Api;

fn records() -> Value {
    let home = json!({"paths": ["/srv"], "hosts": ["a", "b"]});
    json!({"images": {"web:1": format!("sha256:{}", "a".repeat(64))}, "homes": {"db": home}, "isolated": true})
}

fn pull(runtime: &str) -> Value {
    let container = json!({"image": {"name": "web", "runtime": runtime}, "resources": {"cpus": 1, "mem": 32}, "printsDigest": true});
    json!({"jobs": [{"name": "pull", "template": {"containers": [container]}}]})
}

#[test]
fn only_members_view_records_and_only_operators_change_them() {
    let mut client = shop();
    client.apply("POST projects/shop/site", records());
    assert!(client.get("jobs")["jobs"].items().is_empty());
    for (rights, is_shown) in
        [(member("bob", "blog", true), false), (member("eve", "shop", false), true)]
    {
        client.permissions = rights;
        assert_eq!(client.get("projects/shop/site") == records(), is_shown);
        assert_eq!(client.send("POST projects/shop/site", records()).0, 403);
        assert_eq!(client.send("DELETE projects/shop/site", Value::Null).0, 403);
    }
}

#[test]
fn only_a_docker_job_prints_its_digest() {
    let mut client = Client::new(Api::Workloads);
    assert_eq!(client.send("PUT jobs", pull("mesos")).0, 422);
    client.apply("PUT jobs", pull("docker"));
    assert!(client.get("jobs/pull").to_string().contains("printsDigest"));
}
