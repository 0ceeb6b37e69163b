//! Marathon's routes.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use protocol::access::Rights;
use scheduler_admission::json::Fields;
use serde_json::{Value, json};

use super::{Client, error_paths};
use crate::Api;

pub(super) fn bridged_app() -> Value {
    json!({
        "id": "prod/web", "env": {"MODE": 1, "KEY": {"secret": "key"}}, "secrets": {"key": {"source": "/db/password"}},
        "uris": ["http://example.invalid/a.tgz"], "labels": {"a-b": "c"}, "constraints": [["hostname", "unique"]],
        "container": {"docker": {"image": "nginx", "network": "bridge", "portMappings": [{"containerPort": 80, "name": "http"}]}},
        "healthChecks": [{"path": "health"}],
    })
}

pub(super) fn pod() -> Value {
    json!({
        "id": "pod", "volumes": [{"name": "data", "persistent": {"size": 10}}],
        "containers": [
            {"name": "a", "resources": {"cpus": 0.1, "mem": 32}, "exec": {"command": {"shell": "sleep 9"}},
             "endpoints": [{"name": "web"}], "volumeMounts": [{"name": "data", "mountPath": "d"}]},
            {"name": "b", "resources": {"cpus": 0.1, "mem": 32}, "image": {"id": "busybox"}},
        ],
    })
}

#[test]
fn legacy_networking_is_returned_in_the_current_form_and_launched() {
    let mut api = Client::new(Api::Marathon);
    let app = api.apply("POST /apps", bridged_app());
    assert_eq!(app["networks"], json!([{"mode": "container/bridge"}]));
    assert_eq!(app["container"]["portMappings"][0]["servicePort"], 10_000);
    assert_eq!(app["fetch"][0]["extract"], true);
    assert!(app.get("mesolith").is_none() && app.get("uris").is_none());
    let task = &api.operation("prod/web")["launch"]["task_infos"][0];
    let port = api.harness.instances("prod/web")[0].ports[0];
    assert_eq!(
        (&task["name"], &task["health_check"]["http"]["port"]),
        (&json!("web.prod"), &json!(80))
    );
    assert_eq!(task["container"]["docker"]["port_mappings"][0]["host_port"], port);
    let variables = task["command"]["environment"]["variables"].items();
    let variable = |name: &str| variables.iter().find(|it| it["name"] == name).expect(name);
    for name in ["PORT", "PORT0", "PORT_80", "PORT_HTTP"] {
        assert_eq!(variable(name)["value"], port.to_string());
    }
    assert_eq!(variable("MARATHON_APP_LABEL_A_B")["value"], "c");
    assert_eq!(variable("KEY")["secret"]["reference"], json!({"name": "db", "key": "password"}));
}

#[test]
fn response_can_be_sent_back_without_a_new_version() {
    let mut api = Client::new(Api::Marathon);
    api.apply("POST /apps", json!({"id": "web", "cmd": "serve", "instances": 2}));
    api.apply("POST /pods", pod());
    for (path, key) in [("/apps//web", "/app"), ("/pods/pod", "")] {
        let before = api.get(path);
        api.apply(
            &format!("PUT {path}?partialUpdate=false"),
            before.pointer(key).expect("exists").clone(),
        );
        assert_eq!(api.get(path), before);
    }
}

#[test]
fn only_changes_that_tasks_depend_on_restart_them() {
    let mut api = Client::new(Api::Marathon);
    let first = api.apply("POST /apps", json!({"id": "web", "cmd": "one"}));
    let tasks = api.task_ids();
    api.apply("PUT /apps/web", json!({"backoffSeconds": 9, "ports": null}));
    api.apply("PUT /apps/web", json!({"labels": {"a": "b"}, "mesolith": {"labelsInPlace": true}}));
    assert_eq!(api.task_ids(), tasks);
    api.apply("PUT /apps/web", json!({"labels": {"a": "c"}, "mesolith": {"labelsInPlace": false}}));
    assert_ne!(api.task_ids(), tasks);
    let tasks = api.task_ids();
    api.apply("PATCH /apps/web", json!({"cmd": "two"}));
    assert_ne!(api.task_ids(), tasks);
    api.apply("PUT /apps/web", json!({"version": first["version"]}));
    let app = &api.get("/apps/web")["app"];
    assert_eq!((&app["cmd"], &app["portDefinitions"]), (&first["cmd"], &first["portDefinitions"]));
    assert_eq!(api.get("/apps/web/versions")["versions"].items().len(), 6);
}

#[test]
fn invalid_definition_names_each_field_and_changes_nothing() {
    let mut api = Client::new(Api::Marathon);
    let (status, body) = api.send(
        "POST /apps",
        json!({"id": "Web", "cpus": "one", "check": {"tcp": {}}, "container": {"volumes": [{}]}}),
    );
    assert_eq!(
        (status, error_paths(&body)),
        (422, vec!["/cpus", "/container/volumes(0)/containerPath", "/check", "/id"])
    );
    let app = json!({"id": "web", "portDefinitions": [], "healthChecks": [{}], "constraints": [["rack", "LIKE", "("]]});
    let (_, body) = api.send("PUT /groups/prod", json!({"apps": [app]}));
    assert_eq!(
        error_paths(&body),
        ["/apps(0)/cmd", "/apps(0)/healthChecks(0)/portIndex", "/apps(0)/constraints(0)"]
    );
    assert!(api.harness.state().is_unused());
}

#[test]
fn dry_run_shows_the_diff_the_fit_and_unknown_fields() {
    let mut api = Client::new(Api::Marathon);
    api.apply("POST /apps", json!({"id": "web", "cmd": "one"}));
    let before = api.harness.state().clone();
    let (_, result) = api.send("PUT /apps/web?dryRun=true", json!({"instances": 20, "cpu": 2}));
    assert_eq!(
        result["services"][0]["changes"],
        json!([{"path": "/instances", "from": 1, "to": 20}])
    );
    assert_eq!((&result["fits"], &result["services"][0]["fitting"]), (&json!(false), &json!(15)));
    assert_eq!(result["ignoredFields"], json!(["/cpu"]));
    assert_eq!(api.send("PUT /apps/web?dryRun=yes", json!({"instances": 20})).0, 400);
    assert_eq!(api.harness.state(), &before);
}

#[test]
fn group_update_replaces_its_apps_and_scales_them() {
    let mut api = Client::new(Api::Marathon);
    let app = |id: &str| json!({"id": id, "cmd": "serve", "labels": {"name": id}});
    api.apply("POST /groups", json!({"id": "prod", "apps": [app("a"), app("b")], "groups": [{"id": "db", "apps": [app("c")]}]}));
    api.apply("PUT /groups/prod", json!({"apps": [app("b")]}));
    api.apply("PUT /groups/prod", json!({"scaleBy": 2}));
    let apps = api.get("/apps?label=name in (a, b, c), name!=a");
    let summary: Vec<_> = apps["apps"]
        .items()
        .iter()
        .map(|it| (it["id"].text(), it["tasksRunning"].number() as u8))
        .collect();
    assert_eq!(summary, [("/prod/b", 2), ("/prod/db/c", 2)]);
    assert_eq!(api.send("POST /apps", app("prod")).0, 422);
}

#[test]
fn killed_task_is_withdrawn_and_can_scale_the_app() {
    let mut api = Client::new(Api::Marathon);
    api.apply("POST /apps", json!({"id": "web", "cmd": "serve", "instances": 2}));
    let tasks = api.task_ids();
    assert_eq!(api.send("POST /tasks/delete?scale=true&wipe=true", json!({"ids": []})).0, 400);
    assert_eq!(
        api.send(&format!("DELETE /apps/web/tasks/{}?scale=true", tasks[0].text()), Value::Null).0,
        200
    );
    assert_eq!(api.get("/tasks")["tasks"][0]["state"], "TASK_KILLING");
    api.harness.run(8, |_| ());
    assert_eq!(
        (api.task_ids(), &api.get("/apps/web")["app"]["instances"]),
        (tasks[1..].to_vec(), &json!(1))
    );
}

#[test]
fn pod_is_one_task_group_with_a_volume() {
    let mut api = Client::new(Api::Marathon);
    api.apply("POST /pods", pod());
    assert_eq!(api.get("/pods/pod::status")["status"], "STABLE");
    assert_eq!(api.get("/apps"), json!({"apps": []}));
    let tasks = &api.operation("pod")["launch_group"]["task_group"]["tasks"];
    assert_eq!(
        tasks[0]["container"]["volumes"][0]["source"]["sandbox_path"],
        json!({"type": "PARENT", "path": "data"})
    );
    assert_eq!(tasks[1]["container"]["mesos"]["image"]["docker"]["name"], "busybox");
}

#[test]
fn acls_restrict_the_role_the_user_and_views() {
    let mut api = Client::new(Api::Marathon);
    api.apply("POST /apps", json!({"id": "secret", "cmd": "serve"}));
    let only = |objects: &str, value: &str| {
        json!([
            {"principals": {"type": "ANY"}, objects: {"values": [value]}},
            {"principals": {"type": "ANY"}, objects: {"type": "NONE"}},
        ])
    };
    let acls = json!({"run_tasks": only("users", "www"), "view_tasks": only("users", "www"), "register_frameworks": only("roles", "web")});
    api.permissions = Rights::new(
        Some(acls.to_string().parse::<protocol::access::Acls>().expect("valid").into()),
        Some("dev".into()),
    );
    for (user, role, status) in
        [(Some("www"), "*", 403), (None, "web", 403), (Some("www"), "web", 201)]
    {
        assert_eq!(
            api.send(
                "POST /apps",
                json!({"id": "own", "cmd": "serve", "user": user, "role": role})
            )
            .0,
            status
        );
    }
    assert_eq!(api.get("/apps")["apps"].items().len(), 1);
    assert_eq!(api.send("DELETE /groups?force=true", Value::Null).0, 403);
}

/// Lists the JSON pointers of all values.
fn pointers(value: &Value, path: &str, all: &mut Vec<String>) {
    all.push(path.to_owned());
    value.entries().for_each(|(key, it)| pointers(it, &format!("{path}/{key}"), all));
    value
        .items()
        .iter()
        .enumerate()
        .for_each(|(index, it)| pointers(it, &format!("{path}/{index}"), all));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn mutated_definition_is_launched_or_rejected(is_pod: bool, position: prop::sample::Index, replacement in 0..9usize) {
        let (line, mut document) = if is_pod { ("POST /pods", pod()) } else { ("POST /apps", bridged_app()) };
        let mut all = Vec::new();
        pointers(&document, "", &mut all);
        let values = [json!(null), json!(-1), json!(1e300), json!(""), json!("é/../x"), json!([]), json!([null]), json!({}), json!(true)];
        *document.pointer_mut(&all[position.index(all.len())]).expect("exists") = values[replacement].clone();
        let mut api = Client::new(Api::Marathon);
        let (status, body) = api.send(line, document);
        prop_assert!(matches!(status, 201 | 422), "{status} {body}");
        if status == 201 && !api.harness.instances(body["id"].text()).is_empty() {
            prop_assert!(api.operation(body["id"].text())["type"].is_string());
        }
    }
}

#[test]
fn a_group_with_a_wrong_id_deletes_nothing_and_its_pods_are_deployed() {
    let mut api = Client::new(Api::Marathon);
    let pod = json!({"id": "p", "containers": [{"name": "a", "resources": {"cpus": 0.1, "mem": 32}, "exec": {"command": {"shell": "a"}}}]});
    api.apply(
        "PUT /groups/g",
        json!({"id": "g", "apps": [{"id": "a", "cmd": "a"}], "pods": [pod]}),
    );
    for (route, id) in [("PUT /groups", json!([2024])), ("PUT /groups/g", json!("/other"))] {
        assert_eq!(api.send(route, json!({"id": id, "apps": [], "groups": []})).0, 422);
    }
    assert_eq!((api.harness.serving("g/a"), api.harness.serving("g/p")), (1, 1));
}
