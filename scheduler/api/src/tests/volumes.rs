//! The volumes of services in the typed API, and in Marathon's.

use scheduler_core::template::Volume;
use serde_json::{Value, json};

use super::Client;
use crate::Api;

fn database(path: &str) -> Value {
    let volumes = json!([{"containerPath": path, "persistent": {"size": 10}}]);
    json!({"instances": 2, "cmd": "serve", "container": {"type": "MESOS", "docker": {"image": "db"}, "volumes": volumes}})
}

fn column(client: &mut Client, field: &str) -> Value {
    let volumes = client.get("volumes")["volumes"].clone();
    volumes.as_array().expect("a list").iter().map(|it| it[field].clone()).collect()
}

#[test]
fn an_absolute_path_is_mounted_and_a_relative_one_in_an_image_is_warned_of() {
    let mut client = Client::new(Api::Workloads);
    for (path, warnings) in [("data", 1), ("/var/lib/db", 0)] {
        let (_, plan) = client.send("PUT marathon/apps/db?dryRun=true", database(path));
        assert_eq!(
            plan["services"][0]["warnings"].as_array().map(Vec::len),
            Some(warnings),
            "{plan}"
        );
    }
    client.apply("PUT marathon/apps/db", database("/var/lib/db"));
    assert_eq!(column(&mut client, "name"), json!(["var-lib-db", "var-lib-db"]));
    let task = &client.operation("db")["launch"]["task_infos"][0];
    let mount = json!({"mode": "RW", "container_path": "/var/lib/db", "host_path": "var-lib-db"});
    assert_eq!(task["container"]["volumes"], json!([mount]));
    assert!(task["command"]["environment"].to_string().contains("MESOLITH_INSTANCE_INDEX"));
    let long = |last: &str| Volume::name_for(&format!("{}/{last}", "/a".repeat(100)));
    assert!(long("x").len() == 63 && long("x") != long("y") && !Volume::name_for("/é").is_empty());
}

#[test]
fn only_an_explicit_request_destroys_volumes() {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT marathon/apps/db", database("/data"));
    let ids = column(&mut client, "persistenceId");
    assert_eq!(column(&mut client, "index"), json!([0, 1]));
    assert_eq!(client.send("POST services/db/wipe", json!({})).0, 404);
    assert_eq!(client.send("POST services/db/move-volumes", json!({"to": "store"})).0, 409);
    client.apply("DELETE services/db", Value::Null);
    assert_eq!(column(&mut client, "state"), json!(["retained", "retained"]));
    let undefined = json!([{"id": "/db", "kind": "service", "tasks": [], "volumes": 2}]);
    assert_eq!(client.get("undefined")["workloads"], undefined);

    client.apply("POST services/db/move-volumes", json!({"to": "store"}));
    client.apply("PUT marathon/apps/store", database("/data"));
    assert_eq!(column(&mut client, "persistenceId"), ids);
    assert_eq!(client.send("POST services/store/wipe", json!({"instance": "2"})).0, 404);
    client.apply("POST services/store/wipe", json!({"instance": "1"}));
    let after = column(&mut client, "persistenceId");
    assert!(after[0] == ids[0] && after[1] != ids[1] && after[1].is_string(), "{after}");

    client.apply("DELETE services/store?destroyVolumes=true", Value::Null);
    client.apply("PUT marathon/apps/db", database("/data"));
    client.api = Api::Marathon;
    client.apply("DELETE apps/db", Value::Null);
    client.api = Api::Workloads;
    assert_eq!(column(&mut client, "state"), json!([]));
}

#[test]
fn a_dry_run_reports_a_reservation_that_cannot_grow() {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT marathon/apps/db", database("/data"));
    for (mem, fits) in [(512, true), (9000, false)] {
        let mut changed = database("/data");
        changed["mem"] = mem.into();
        let (_, plan) = client.send("PUT marathon/apps/db?dryRun=true", changed);
        assert_eq!(plan["fits"], fits, "{plan}");
    }
}

#[test]
fn two_services_never_share_an_exclusive_volume() {
    let external = json!({"name": "disk", "provider": "dvdi", "options": {"dvdi/driver": "any"}});
    let volumes = json!([{"containerPath": "d", "external": external}]);
    let app =
        |id| json!({"id": id, "instances": 1, "cmd": "serve", "container": {"volumes": volumes}});
    let mut client = Client::new(Api::Workloads);
    let serving = |it: &Client| ["a", "b", "c"].map(|id| it.harness.serving(id));
    client.apply("PUT marathon/apps", json!([app("b"), app("c")]));
    client.apply("PUT marathon/apps/a", app("a"));
    assert_eq!(serving(&client), [0, 1, 0]);
    assert_eq!(
        client.get("services/a")["reason"],
        "another service uses its exclusive external volume"
    );
    assert_eq!(client.send("DELETE services/b?force=true", Value::Null).0, 200);
    client.harness.run(10, |it| assert!(it.cluster().tasks.len() <= 1));
    assert_eq!(serving(&client), [1, 0, 0]);
}
