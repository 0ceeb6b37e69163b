//! The volumes and host names of a Compose service's replicas.

use compose::{Project, Target, Workload};
use scheduler_admission::json::Fields;
use serde_json::{Value, json};

use super::Client;
use crate::Api;

const PER_SLOT: &str = "{name: 'data-{{.Task.Slot}}'}";

fn client() -> Client {
    let mut client = Client::new(Api::Workloads);
    client.harness.join_network();
    client
}

/// Returns a file whose mount is in line 5.
fn store(name: &str, replicas: u32, volume: &str) -> String {
    format!(
        "volumes: {{data: {volume}}}\nservices:\n  {name}:\n    image: a\n    volumes: ['data:/data']\n    scale: {replicas}\n    \
         healthcheck: {{disable: true}}\n"
    )
}

/// Deploys a file. An error has its place in the file.
fn up(client: &mut Client, file: &str, remove: &[&str]) -> Result<(), String> {
    let project = Project::from_text(file, Some("shop".into()), "").expect(file);
    let workloads = project.translate(&Target::default()).expect(file).workloads;
    let services: Value = workloads.iter().map(|workload| json!(workload.definition)).collect();
    let request = json!({"services": services, "remove": remove});
    let (status, body) = client.send("PUT releases/shop?force=true", request);
    client.harness.run(30, |_| ());
    if status == 200 {
        return Ok(());
    }
    let detail = &body["details"][0];
    let located = Workload::locate(&workloads, detail["path"].text(), detail["errors"][0].text());
    Err(located
        .map_or_else(|| body.to_string(), |error| format!("{}: {}", error.line, error.message)))
}

#[track_caller]
fn assert_rejected(result: Result<(), String>, line: usize, text: &str) {
    let error = result.expect_err("it is rejected");
    assert!(error.starts_with(&format!("{line}: ")) && error.contains(text), "{error}");
}

fn volume_ids(client: &mut Client) -> Vec<Value> {
    client.get("volumes")["volumes"].items().iter().map(|it| it["persistenceId"].clone()).collect()
}

fn remove(client: &mut Client, request: Value) {
    client.apply("POST removals/shop", request);
    client.harness.run(30, |_| ());
}

#[test]
fn a_renamed_store_starts_only_on_its_volumes() {
    let (mut client, renamed) = (client(), store("cache", 2, PER_SLOT));
    up(&mut client, &store("redis", 2, PER_SLOT), &[]).expect("accepted");
    let ids = volume_ids(&mut client);
    assert_eq!(ids.len(), 2);
    let remedy = "`mesolith service move-volumes /shop/redis /shop/cache`";
    for removed in [&["/shop/redis"][..], &[]] {
        let both = format!("`mesolith service remove /shop/redis` and {remedy}");
        assert_rejected(up(&mut client, &renamed, removed), 5, &both);
    }
    client.apply("DELETE services/shop/redis", Value::Null);
    client.harness.run(30, |_| ());
    assert_rejected(up(&mut client, &renamed, &[]), 5, &format!("run {remedy}"));
    client.apply("POST services/shop/redis/move-volumes", json!({"to": "/shop/cache"}));
    up(&mut client, &renamed, &[]).expect("accepted");
    assert_eq!((volume_ids(&mut client), client.harness.serving("shop/cache")), (ids, 2));
}

#[test]
fn a_removal_names_the_volumes_of_replicas_that_it_keeps() {
    let kept = |client: &mut Client, request: Value| -> Vec<String> {
        let (_, plan) = client.send("POST removals/shop?dryRun=true", request);
        let texts = plan["effects"].items().iter().map(|effect| effect["text"].text().to_owned());
        texts.filter(|text| text.starts_with("the volume")).collect()
    };
    let destroying =
        |name: &str| json!({"volumes": "own", "declared": {"services": [name], "volumes": []}});
    let mut client = client();
    up(&mut client, &store("db", 1, PER_SLOT), &[]).expect("accepted");
    let unrequested = ["the volume 'data#0' of /shop/db is kept; `down -v` destroys it"];
    assert_eq!(kept(&mut client, json!({})), unrequested);
    assert_eq!(kept(&mut client, destroying("db")), [""; 0]);
    remove(&mut client, json!({}));
    assert_eq!(kept(&mut client, destroying("db")), [""; 0]);
    assert_eq!(
        kept(&mut client, destroying("other")),
        [
            "the volume 'data#0' of /shop/db is kept; `mesolith service wipe /shop/db --retained` destroys it"
        ]
    );
}

#[test]
fn a_single_store_becomes_a_set_only_without_its_former_volume() {
    let (mut client, set) = (client(), store("db", 3, PER_SLOT));
    let remedy = "`name: \"data-{{.Task.Slot}}\"`";
    assert_rejected(up(&mut client, &store("db", 3, "{}"), &[]), 5, remedy);
    up(&mut client, "services: {db: {image: a}}", &[]).expect("accepted");
    assert_rejected(up(&mut client, &set, &[]), 5, "`mesolith compose down db`");
    up(&mut client, &store("db", 1, "{}"), &[]).expect("accepted");
    assert_rejected(up(&mut client, &set, &[]), 5, "export-volume /shop data.tar --volume data");
    remove(&mut client, json!({}));
    assert_rejected(up(&mut client, &set, &[]), 5, "import-volume /shop/db data.tar");
    client.apply("POST services/shop/wipe", json!({"instance": "data"}));
    up(&mut client, &set, &[]).expect("accepted");
}

#[test]
fn no_service_has_the_host_name_of_a_member() {
    let (mut client, set) = (client(), store("db", 2, PER_SLOT));
    let with = |other: &str| format!("{set}  {other}\n");
    for other in ["db-2: {image: b}", "web: {image: b, networks: {default: {aliases: [db-2]}}}"] {
        assert_rejected(up(&mut client, &with(other), &[]), 8, "the name 'db-2'");
    }
    up(&mut client, &with("db-3: {image: b}"), &[]).expect("accepted");
    assert_rejected(up(&mut client, &store("db", 3, PER_SLOT), &[]), 3, "'db-3' of /shop/db-3");
    up(&mut client, &store("db", 3, PER_SLOT), &["/shop/db-3"]).expect("accepted");
}
