//! The removal of a project: its plan is what happens, and it never destroys what is in use again.

use std::collections::BTreeSet;

use scheduler_core::model::Uuid;
use scheduler_core::model::operations::Verdict;
use scheduler_core::testing::path;
use serde_json::{Value, json};

use super::Client;
use crate::Api;

const REMOVE: &str = "POST removals/shop";
/// Each service with the volumes that it mounts.
const SERVICES: [(&str, &[&str]); 3] =
    [("db", &["rows"]), ("web", &["files", "shared"]), ("worker", &["shared", "site.bind"])];

fn service((name, volumes): (&str, &[&str])) -> Value {
    let mount = |volume: &&str| {
        let source = json!({"group": {"group": "/shop", "name": volume, "size": 1}});
        json!({"path": format!("/{volume}"), "source": source})
    };
    let mounts: Vec<_> = volumes.iter().map(mount).collect();
    let resources = json!({"cpus": 0.1, "mem": 32});
    let container = json!({"image": {"name": name, "runtime": "docker"}, "resources": resources, "mounts": mounts});
    json!({"id": name, "instances": 1, "template": {"containers": [container]}})
}

fn up(client: &mut Client, services: &[(&str, &[&str])]) {
    let services: Vec<_> = services.iter().copied().map(service).collect();
    let (status, body) = client.send("PUT releases/shop?force=true", json!({"services": services}));
    assert_eq!(status, 200, "{body}");
}

fn shop() -> Client {
    let mut client = Client::new(Api::Workloads);
    up(&mut client, &SERVICES);
    client.harness.run(15, |_| ());
    assert_eq!(volumes(&client).len(), 4);
    client
}

/// Returns the ids and names of the volumes that are not being destroyed.
fn volumes(client: &Client) -> BTreeSet<(Uuid, String)> {
    let kept = client.harness.state().retained.values().filter(|it| !it.is_discarded);
    kept.map(|it| (it.id, it.volumes[0].to_string())).collect()
}

fn plan(client: &mut Client, request: &Value) -> (String, Vec<String>) {
    let (status, plan) = client.send(&format!("{REMOVE}?dryRun=true"), request.clone());
    assert_eq!(status, 200, "{plan}");
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    let effects = plan["effects"].as_array().expect("a list").iter();
    (text(&plan["digest"]), effects.map(|effect| text(&effect["text"])).collect())
}

pub(super) fn verdict(client: &Client) -> Option<Verdict> {
    let operations = &client.harness.state().operations;
    operations.get(operations.latest)?.verdict.clone()
}

#[test]
fn a_plan_names_what_stops_and_why_each_volume_is_kept() {
    let mut client = shop();
    let declared = json!({"services": ["db", "web"], "volumes": ["rows", "shared"]});
    let (_, effects) = plan(&mut client, &json!({"volumes": "own", "declared": declared}));
    let expected = [
        "service /shop/db stops and is removed",
        "service /shop/web stops and is removed",
        "volume /shop/rows is destroyed",
        "warning: the files lack /shop/worker; --remove-orphans removes it",
        "the volume 'files' is kept; `mesolith service wipe /shop files` destroys it",
        "the volume 'shared' is kept, because another service or job mounts it",
        "the volume 'site.bind' is kept, because another service or job mounts it",
    ];
    assert_eq!(effects, expected);
    let (_, effects) = plan(&mut client, &json!({"volumes": "own"}));
    assert!(effects.iter().any(|it| it.contains("all its releases are deleted")), "{effects:?}");
    assert!(effects.iter().any(|it| it.contains("wipe /shop site.bind")), "{effects:?}");
}

#[test]
fn a_refused_removal_changes_nothing() {
    let mut client = shop();
    let request = json!({"services": ["web"], "volumes": "own"});
    let (digest, _) = plan(&mut client, &request);
    client.apply(REMOVE, json!({"services": ["worker"]}));
    client.harness.run(10, |_| ());
    let before = client.harness.state().clone();
    // The volume that they have shared would now be destroyed too.
    assert_eq!(client.send(&format!("{REMOVE}?plan={digest}"), request).0, 412);
    assert_eq!(client.send(REMOVE, json!({"services": ["db", "absent"], "volumes": "own"})).0, 409);
    assert_eq!(client.send(REMOVE, json!({"services": ["db"], "scope": "everything"})).0, 422);
    assert_eq!(*client.harness.state(), before);
}

#[test]
fn an_up_during_a_removal_keeps_every_volume() {
    let renamed: (&str, &[&str]) = ("store", &["rows"]);
    for (request, again) in [
        (json!({"volumes": "own"}), SERVICES[0]),
        (json!({"volumes": "own", "timeout": 1}), renamed),
        (json!({"scope": "everything"}), ("other", &[][..])),
    ] {
        let mut client = shop();
        let before = volumes(&client);
        assert_eq!(client.send(REMOVE, request).0, 200);
        up(&mut client, &[again]);
        // Neither a failover nor the next removal revives the first one.
        client.harness.restart_scheduler();
        client.harness.run(10, |_| ());
        assert!(matches!(verdict(&client), Some(Verdict::Cancelled(_))), "{again:?}");
        client.apply(REMOVE, json!({}));
        client.harness.run(10, |_| ());
        assert_eq!((verdict(&client), volumes(&client)), (Some(Verdict::Succeeded), before));
    }
}

#[test]
fn a_cancelled_removal_destroys_nothing() {
    let mut client = shop();
    let before = volumes(&client);
    let (_, started) = client.send(REMOVE, json!({"volumes": "own"}));
    let id = started["operation"].as_str().expect("an id");
    client.apply(&format!("POST operations/{id}/cancel"), Value::Null);
    client.harness.run(10, |_| ());
    assert!(client.harness.state().services.is_empty());
    assert_eq!(volumes(&client), before);
}

#[test]
fn a_removal_that_keeps_a_volume_supersedes_those_that_would_destroy_it() {
    let mut client = shop();
    let before = volumes(&client);
    for service in ["db", "web"] {
        assert_eq!(client.send(REMOVE, json!({"services": [service], "volumes": "own"})).0, 200);
    }
    client.apply(REMOVE, json!({}));
    client.harness.run(10, |_| ());
    assert_eq!((verdict(&client), volumes(&client)), (Some(Verdict::Succeeded), before));
    for id in ["operations/1", "operations/2"] {
        assert_eq!(client.get(id)["state"], "superseded");
    }
}

#[test]
fn a_cancelled_release_that_has_not_reached_its_data_returns_to_the_old_version() {
    let mut client = shop();
    let mut db = service(SERVICES[0]);
    db["template"]["containers"][0]["image"]["name"] = "db:2".into();
    assert_eq!(client.send("PUT releases/shop", json!({"services": [db]})).0, 200);
    let (status, error) = client.send("POST operations/shop@2/cancel", Value::Null);
    assert_eq!(status, 204, "{error}");
    client.harness.run(15, |_| ());
    let db = &client.harness.state().services[&scheduler_core::testing::path("shop/db")];
    let serving = db.instances.values().filter(|instance| instance.is_ready());
    assert!(serving.map(|instance| instance.version).eq(db.stable), "{db:?}");
}

#[test]
fn a_purge_leaves_nothing_of_a_project() {
    let mut client = shop();
    client.apply("POST projects/shop", json!({"isolated": true}));
    client.apply(REMOVE, json!({"scope": "everything", "timeout": 0}));
    client.harness.run(10, |_| ());
    let state = client.harness.state();
    assert_eq!(verdict(&client), Some(Verdict::Succeeded));
    assert!(state.services.is_empty() && state.retained.is_empty() && state.archive.is_empty());
    assert!(state.projects.is_empty() && state.platform.projects.projects.is_empty());
}

#[test]
fn the_hosts_of_a_dropped_or_removed_service_are_recorded_until_it_runs_again() {
    let release = json!({"services": [service(SERVICES[0])], "remove": ["files"]});
    for (line, request) in [(REMOVE, json!({})), ("PUT releases/shop", release)] {
        let (mut client, mut files) = (Client::new(Api::Workloads), service(("files", &[][..])));
        files["lifecycle"] = json!({"homes": [], "keepsContainers": true});
        client.apply("PUT releases/shop", json!({"services": [files]}));
        let host = client.get("services/shop/files")["instances"][0]["host"].take();
        client.apply(line, request);
        client.harness.run(15, |_| ());
        assert!(client.harness.state().service(&path("shop/files")).is_none());
        assert_eq!(client.get("projects/shop")["homes"]["files"]["hosts"], json!([host]));
        files["lifecycle"]["homes"] = json!([host]);
        client.apply("PUT releases/shop", json!({"services": [files]}));
        client.harness.run(60, |_| ());
        assert_eq!(client.get("services/shop/files")["instances"][0]["host"], host);
        assert_eq!(client.get("projects/shop")["homes"], json!({}));
    }
}

#[test]
fn generated_removals_do_exactly_what_their_plans_say() {
    let (mut destructions, mut interruptions) = (0, 0);
    for seed in 1..=24_u64 {
        let bits = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        let has = |bit: usize| (bits >> bit) & 1 == 1;
        let pick = |all: &[&'static str], from: usize| -> Vec<&'static str> {
            all.iter().enumerate().filter(|(index, _)| has(from + index)).map(|it| *it.1).collect()
        };
        let names = SERVICES.map(|(name, _)| name);
        let declared =
            json!({"services": pick(&names, 3), "volumes": pick(&["rows", "files", "shared"], 6)});
        let request = json!({
            "services": if has(9) { pick(&names, 0) } else { Vec::new() },
            "declared": has(10).then_some(declared),
            "volumes": (has(11) || has(12)).then_some("own"),
            "timeout": has(13).then_some(0),
        });
        let mut client = shop();
        let (before, (digest, effects)) = (volumes(&client), plan(&mut client, &request));
        let says = |text: String| effects.contains(&text);
        assert_eq!(client.send(&format!("{REMOVE}?plan={digest}"), request).0, 200);
        let is_interrupted = has(14) && has(15) && verdict(&client).is_none();
        if is_interrupted {
            up(&mut client, &SERVICES);
        }
        if has(16) {
            client.harness.restart_scheduler();
        }
        client.harness.run(15, |_| ());
        let mut expected = before.clone();
        expected.retain(|(_, name)| {
            is_interrupted || !says(format!("volume /shop/{name} is destroyed"))
        });
        assert_eq!(volumes(&client), expected, "seed {seed}: {effects:?}");
        for name in names {
            let is_kept =
                is_interrupted || !says(format!("service /shop/{name} stops and is removed"));
            assert_eq!(
                client.harness.serving(&format!("shop/{name}")),
                usize::from(is_kept),
                "seed {seed}"
            );
        }
        assert_eq!(verdict(&client) == Some(Verdict::Succeeded), !is_interrupted, "seed {seed}");
        destructions += usize::from(expected != before);
        interruptions += usize::from(is_interrupted);
    }
    assert!(destructions >= 4 && interruptions >= 2, "{destructions}, {interruptions}");
}
