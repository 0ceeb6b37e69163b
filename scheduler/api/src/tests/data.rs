//! The guards on the data in group volumes.

use serde_json::{Value, json};

use super::{Client, error_paths};
use crate::Api;

fn template(command: &str, exclusive: bool) -> Value {
    let volume = json!({"group": "/shop", "name": "data", "size": 10, "exclusive": exclusive});
    json!({"network": "host", "containers": [{
        "command": {"entrypoint": [command]},
        "image": {"name": "db", "runtime": "docker"},
        "resources": {"cpus": 1, "mem": 128},
        "mounts": [{"path": "/data", "source": {"group": volume}}],
    }]})
}

fn writers(names: &[&str]) -> Value {
    let writer = |name| json!({"id": format!("/shop/{name}"), "template": template("serve", true)});
    json!({"services": names.iter().map(writer).collect::<Value>()})
}

fn database() -> Client {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT services", writers(&["old"]));
    assert_eq!(client.harness.serving("shop/old"), 1);
    client
}

fn rename() -> Value {
    json!({"services": writers(&["new"])["services"], "remove": ["old"]})
}

/// Runs the cluster, and returns how many instances of the old and the new service are serving.
fn run_with_one_writer(client: &mut Client) -> [usize; 2] {
    client.harness.run(30, |harness| {
        assert!(
            harness.state().services.values().flat_map(|service| &service.instances).count() <= 1
        );
    });
    ["shop/old", "shop/new"].map(|id| client.harness.serving(id))
}

#[test]
fn a_second_writer_must_name_the_first() {
    let mut client = database();
    for line in ["PUT services", "PUT groups/shop?force=true", "PUT services?dryRun=true"] {
        let (status, body) = client.send(line, writers(&["new"]));
        assert_eq!((status, error_paths(&body)), (422, vec!["/services(0)/template"]));
        assert!(body.to_string().contains("/shop/old still writes to the volume 'data'"), "{body}");
    }
    client.apply("PUT services?dryRun=true&sharesWith=/shop/old", writers(&["new"]));
    client.apply("PUT services", writers(&["old", "new"]));
    let update = json!({"id": "/shop/new", "template": template("other", true)});
    client.apply("PUT services", json!({"services": [update]}));
}

#[test]
fn of_two_concurrent_writers_one_is_rejected() {
    let mut client = Client::new(Api::Workloads);
    let prepared = client.prepare("PUT services", &writers(&["new"])).expect("valid");
    client.apply("PUT services", writers(&["old"]));
    assert_eq!(client.decide(*prepared).map(|response| response.status), Some(422));
}

#[test]
fn a_renamed_writer_starts_after_the_old_one_has_stopped() {
    let mut client = Client::new(Api::Workloads);
    let mut slow = writers(&["old"]);
    slow["services"][0]["update"]["withdrawal"] = 10.into();
    client.apply("PUT services", slow);
    let plan = client.apply("PUT groups/shop?dryRun=true", rename());
    assert_eq!((&plan["fits"], &plan["services"][1]["launches"]), (&json!(true), &json!(1)));
    assert_eq!(client.send("PUT groups/shop", rename()).0, 200);
    // This supersedes the deployment that orders the two.
    assert_eq!(client.send("PUT services?force=true", writers(&["new"])).0, 200);
    assert_eq!(run_with_one_writer(&mut client), [0, 1]);
}

#[test]
fn the_rollback_of_a_rename_leaves_one_writer() {
    let mut client = database();
    client.apply("PUT groups/shop", rename());
    assert_eq!(client.send("POST groups/shop/rollback", Value::Null).0, 200);
    assert_eq!(run_with_one_writer(&mut client), [1, 0]);

    let mut failing = rename();
    failing["services"][0]["template"]["containers"][0]["resources"]["cpus"] = 100.into();
    failing["services"][0]["update"] = json!({"deadline": 5, "autoRollback": true});
    assert_eq!(client.send("PUT groups/shop", failing).0, 200);
    assert_eq!(run_with_one_writer(&mut client), [1, 0]);
    assert_eq!(client.send("GET services/shop/new", Value::Null).0, 404);
}

#[test]
fn a_job_is_no_copy_of_a_running_writer() {
    let job =
        |command| json!({"jobs": [{"name": "shop.run", "template": template(command, false)}]});
    let mut client = database();
    for (line, command) in [("PUT jobs", "serve"), ("PUT jobs?copyOf=/shop/old", "edited")] {
        assert_eq!(error_paths(&client.send(line, job(command)).1), ["/jobs(0)/template"]);
    }
    client.apply("PUT jobs", job("dump"));
    client.apply("POST services/shop/old/scale", json!({"instances": 0}));
    client.apply("PUT jobs", job("serve"));
}

#[test]
fn a_group_volume_does_not_start_empty_beside_its_data() {
    let volumes = json!([{"containerPath": "data", "persistent": {"size": 10}}]);
    let mut client = Client::new(Api::Workloads);
    client.apply(
        "PUT marathon/apps/shop/old",
        json!({"cmd": "serve", "container": {"volumes": volumes}}),
    );
    client.apply("DELETE services/shop/old", Value::Null);
    let (status, body) = client.send("PUT services", writers(&["old"]));
    assert!(status == 422 && body.to_string().contains("would start empty"), "{body}");
    client.apply("POST services/shop/old/wipe", json!({}));
    client.apply("PUT services", writers(&["old"]));
}

/// Defines `/shop/db` with a number of instances, and with one setting of its volume.
fn scaled(instances: u32, setting: Option<&str>) -> Value {
    let mut template = template("serve", false);
    if let Some(setting) = setting {
        template["containers"][0]["mounts"][0]["source"]["group"][setting] = true.into();
    }
    json!({"services": [{"id": "/shop/db", "instances": instances, "template": template}]})
}

#[test]
fn a_second_instance_writes_only_to_a_shared_mount() {
    let mut client = Client::new(Api::Workloads);
    // Neither a first deployment, nor a running service, nor a suspended one gets a second writer.
    for deployed in [1, 0, 1] {
        for line in ["PUT services", "PUT services?dryRun=true", "PUT releases/shop?force=true"] {
            let (status, body) = client.send(line, scaled(2, None));
            let mount = "/services(0)/template/containers(0)/mounts(0)";
            assert_eq!((status, error_paths(&body)), (422, vec![mount]), "{line}: {body}");
            assert!(body.to_string().contains("`shared: true`"), "{body}");
        }
        client.apply("PUT services", scaled(deployed, None));
        assert_eq!(client.send("POST services/shop/db/scale", json!({"instances": 2})).0, 422);
    }
    let tasks = |client: &Client| {
        let instances = client.harness.instances("shop/db");
        instances.iter().map(|instance| instance.id).collect::<Vec<_>>()
    };
    let first = tasks(&client)[0];
    client.apply("PUT services", scaled(1, Some("shared")));
    client.apply("POST services/shop/db/scale", json!({"instances": 3}));
    assert!(client.harness.serving("shop/db") == 3 && tasks(&client).contains(&first));
}

#[test]
fn the_update_of_an_only_writer_never_overlaps() {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT services", scaled(1, None));
    let update = json!({"id": "/shop/db", "template": template("other", false), "update": {"maximumSurge": 1}});
    assert_eq!(client.send("PUT services", json!({"services": [update]})).0, 200);
    run_with_one_writer(&mut client);
    assert_eq!(client.harness.serving("shop/db"), 1);
}

#[test]
fn a_volume_that_has_several_writers_keeps_them() {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT services", scaled(2, Some("shared")));
    for instances in [2, 3, 0, 2, 1] {
        client.apply("PUT services", scaled(instances, None));
        assert_eq!(client.harness.serving("shop/db"), instances as usize);
    }
    assert_eq!(client.send("PUT services", scaled(2, None)).0, 422);
}

/// Returns a service with `instances` that mounts a host path at `/data`, with further keys of its container and itself.
fn with_host_path(instances: u32, path: &str, (own, keys): (Value, Value)) -> Value {
    let mut service =
        json!({"id": "/shop/db", "instances": instances, "template": template("serve", false)});
    service["template"]["containers"][0]["mounts"][0]["source"] = json!({"host": path});
    for (place, more) in [("/template/containers/0", own), ("", keys)] {
        let object = service.pointer_mut(place).and_then(Value::as_object_mut).expect("an object");
        object.extend(more.as_object().cloned().unwrap_or_default());
    }
    json!({"services": [service]})
}

#[test]
fn a_second_instance_on_a_host_writes_only_to_a_shared_path() {
    let rule = |operator: &str, value: Value| {
        let constraint = json!({"field": "hostname", "operator": operator, "value": value});
        json!({"placement": {"constraints": [constraint]}})
    };
    let shared = || (json!({"sharedPaths": ["/srv/db"]}), Value::Null);
    for (path, keys, status) in [
        ("/srv/db", (Value::Null, Value::Null), 422),
        ("/tmp/db", (Value::Null, Value::Null), 422),
        ("/srv/other", shared(), 422),
        ("/srv/db", (Value::Null, rule("MAX_PER", json!("2"))), 422),
        ("/srv/db", (Value::Null, rule("MAX_PER", json!("1"))), 200),
        ("/srv/db", (Value::Null, rule("UNIQUE", Value::Null)), 200),
        ("/srv/db", shared(), 200),
        ("/var/log/app", (Value::Null, Value::Null), 200),
        ("/srv/app.sock", (Value::Null, Value::Null), 200),
        ("/var/run/docker.sock", (Value::Null, Value::Null), 200),
    ] {
        let request = with_host_path(2, path, keys);
        let (actual, body) = Client::new(Api::Workloads).send("PUT services", request.clone());
        assert_eq!(actual, status, "{request}: {body}");
    }

    let mut client = Client::new(Api::Workloads);
    client.apply("PUT services", with_host_path(1, "/srv/db", (Value::Null, Value::Null)));
    let (status, body) = client.send("POST services/shop/db/scale", json!({"instances": 2}));
    let mount = "/services(0)/template/containers(0)/mounts(0)";
    assert_eq!((status, error_paths(&body)), (422, vec![mount]), "{body}");
    let other = (json!({"command": {"entrypoint": ["other"]}}), Value::Null);
    assert_eq!(client.send("PUT services", with_host_path(1, "/srv/db", other)).0, 200);
    run_with_one_writer(&mut client);
    client.apply("PUT services", with_host_path(1, "/srv/db", (Value::Null, Value::Null)));
    let first = client.harness.instances("shop/db")[0].id;
    // Sharing restarts nothing, and a path that has several writers keeps them.
    client.apply("PUT services", with_host_path(2, "/srv/db", shared()));
    client.apply("PUT services", with_host_path(3, "/srv/db", (Value::Null, Value::Null)));
    assert_eq!(client.harness.serving("shop/db"), 3);
    assert!(client.harness.instances("shop/db").iter().any(|it| it.id == first));
}
