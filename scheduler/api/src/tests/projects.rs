//! The records of Compose projects, and the job that resolves a tag.

use routes::types::PROBLEM_JSON;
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
        client.become_older_cli(PROBLEM_JSON);
        assert_eq!(client.get("projects/shop/site") == records(), is_shown);
        assert_eq!(client.get("jobs")["jobs"].items().is_empty(), !is_shown);
        assert_eq!(client.send("POST projects/shop/site", records()).0, 403);
        assert_eq!(client.send("DELETE projects/shop/site", Value::Null).0, 403);
        assert!(client.send("DELETE jobs/shop.site.host_paths.db", Value::Null).0 >= 403);
    }
}

#[test]
fn the_cli_of_release_0_4_reads_and_deletes_records_as_jobs() {
    let mut client = shop();
    client.apply("POST projects/shop", records());
    client.become_older_cli(PROBLEM_JSON);
    let jobs = client.get("jobs");
    let [image, home] = ["shop.pulled_images.", "shop.host_paths.db"].map(|prefix| {
        let name = jobs["jobs"]
            .items()
            .iter()
            .map(|job| job["name"].text())
            .find(|name| name.starts_with(prefix))
            .expect(prefix);
        let container = client.get(&format!("jobs/{name}"))["template"]["containers"][0].take();
        client.apply(&format!("DELETE jobs/{name}"), Value::Null);
        container
    });
    assert_eq!(image["image"]["name"], format!("web:1@{}", records()["images"]["web:1"].text()));
    assert_eq!(home["environment"], json!({"PATHS": "/srv", "HOSTS": "a:b"}));
    assert_eq!(client.get("projects/shop"), json!({"images": {}, "homes": {}, "isolated": true}));
}

#[test]
fn only_a_docker_job_prints_its_digest_and_older_clis_see_no_such_key() {
    let mut client = Client::new(Api::Workloads);
    assert_eq!(client.send("PUT jobs", pull("mesos")).0, 422);
    client.apply("PUT jobs", pull("docker"));
    assert!(client.get("jobs/pull").to_string().contains("printsDigest"));
    for accept in ["", PROBLEM_JSON] {
        client.become_older_cli(accept);
        assert!(!client.get("jobs/pull").to_string().contains("printsDigest"));
    }
    client.become_older_cli("application/json");
    for (header, is_shown) in [("x-other", true), ("via", false), ("user-agent", true)] {
        client.headers.push((header, "1.1 mesolith".into()));
        assert_eq!(
            client.get("jobs/pull").to_string().contains("printsDigest"),
            is_shown,
            "{header}"
        );
    }
}
