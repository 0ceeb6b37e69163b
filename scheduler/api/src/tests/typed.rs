//! The typed API, and services and jobs that change between it and the formats.

use scheduler_admission::json::Fields;
use scheduler_core::testing::path;
use serde_json::{Value, json};

use super::marathon::{bridged_app, pod};
use super::{Client, error_paths};
use crate::Api;

pub(super) fn service(id: &str, command: &str) -> Value {
    let container = json!({"command": {"shell": command}, "resources": {"cpus": 1, "mem": 128}, "ports": [{"name": "default"}]});
    json!({"services": [{"id": id, "template": {"containers": [container]}}]})
}

pub(super) fn job(schedule: &str) -> Value {
    let container = json!({"command": {"exec": {"program": "echo", "arguments": ["a b"]}}, "resources": {"cpus": 0.1, "mem": 128}});
    json!({"jobs": [{"name": "j", "template": {"containers": [container]}, "schedule": {"expression": schedule}}]})
}

#[test]
fn a_service_is_defined_scaled_rolled_back_and_deleted() {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT /services", service("prod/web", "one"));
    client.apply("POST /services/prod/web/scale", json!({"instances": 2}));
    client.apply("PUT /services", service("prod/web", "two"));
    client.apply("POST /services/prod/web/rollback", Value::Null);
    let shown = client.get("/services/prod/web");
    assert_eq!((&shown["state"], &shown["serving"]), (&json!("healthy"), &json!(2)));
    assert_eq!(shown["template"]["containers"][0]["command"], json!({"shell": "one"}));
    assert_eq!(
        shown["versions"][0]["changes"],
        json!([{"path": "command.shell", "from": "two", "to": "one"}])
    );
    client.apply("DELETE /services/prod/web", Value::Null);
    assert_eq!(client.get("/services"), json!({"services": []}));
}

#[test]
fn a_plan_lists_the_changes_that_marathons_format_cannot_express() {
    let define = |command: &str, host: &str| {
        let mut definition = service("web", command);
        let template = &mut definition["services"][0]["template"];
        template["containers"][0]["ports"] = json!([{"name": "http"}]);
        template["routes"] = json!([{"host": host}]);
        definition
    };
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT /services", define("one", "shop.test"));
    client.apply("PUT /services", define("two", "shpo.test"));
    assert_eq!(
        client.get("/services/web")["versions"][0]["changes"],
        json!([
            {"path": "command.shell", "from": "one", "to": "two"},
            {"path": "routes[0].host", "from": "shop.test", "to": "shpo.test"},
        ])
    );
}

#[test]
fn errors_name_the_typed_field() {
    let mut client = Client::new(Api::Workloads);
    let container = "/services(0)/template/containers(0)";
    for (field, value, expected) in [
        ("comand", json!({}), "comand"),
        ("resources", json!({"cpus": -1}), "resources/cpus"),
        ("command", json!({"shell": ""}), "command"),
        ("mounts", json!([{"path": "/d", "source": {"volume": "none"}}]), "mounts(0)"),
    ] {
        let mut body = service("web", "one");
        body["services"][0]["template"]["containers"][0][field] = value;
        let (status, body) = client.send("PUT /services", body);
        assert_eq!((status, error_paths(&body)), (422, vec![&*format!("{container}/{expected}")]));
    }
    assert_eq!(client.send("PUT /services", service("web", "a\0")).0, 422);
    assert_eq!(
        (client.send("PATCH /services", json!({})).0, client.send("GET /x", Value::Null).0),
        (405, 404)
    );
    assert!(client.harness.state().is_unused());
}

#[test]
fn the_same_template_from_another_api_restarts_nothing() {
    for document in [bridged_app(), pod(), json!({"id": "plain", "args": ["sleep", "9"]})] {
        let mut client = Client::new(Api::Marathon);
        let (id, kind) =
            (document["id"].text(), if document["containers"].is_null() { "apps" } else { "pods" });
        client.apply(&format!("POST /{kind}"), document.clone());
        let (tasks, spec) =
            (client.task_ids(), client.harness.state().services[&path(id)].current.spec.clone());
        let placement = scheduler_admission::definition::placement_of(&spec);
        client.api = Api::Workloads;
        let typed = json!({"id": id, "template": spec.template, "placement": placement, "stopsOldestFirst": true});
        client.apply("PUT /services?force=true", json!({"services": [typed]}));
        assert!(client.harness.state().services[&path(id)].current.spec.definition.is_empty());

        let mut described = client.get(&format!("/services/{id}"))["definition"].clone();
        client.api = Api::Marathon;
        described["mesolith"]["priority"] = 1.into();
        client.apply(&format!("PUT /{kind}/{id}?partialUpdate=false&force=true"), described);
        let last = &client.harness.state().services[&path(id)].current.spec;
        assert_eq!(
            (&last.template, last.priority, client.task_ids()),
            (&spec.template, 1, tasks),
            "{id}"
        );
    }
}

#[test]
fn marathon_scales_but_does_not_rewrite_what_it_cannot_express() {
    let mut client = Client::new(Api::Workloads);
    let mut body = service("web", "one");
    body["services"][0]["template"]["containers"][0]["killGracePeriod"] = 0.5.into();
    client.apply("PUT /services", body);
    let before = client.harness.state().services[&path("web")].current.spec.clone();
    client.api = Api::Marathon;
    client.apply("PUT /apps/web", json!({"instances": 2}));
    assert_eq!(client.send("PUT /apps/web", json!({"cmd": "two"})).0, 422);
    let after = &client.harness.state().services[&path("web")].current.spec;
    assert_eq!((after, client.harness.serving("web")), (&before, 2));
}

#[test]
fn a_typed_job_is_listed_by_chronos_and_keeps_its_series() {
    let mut client = Client::new(Api::Workloads);
    assert_eq!(client.apply("PUT /jobs", job("R//PT1H"))["jobs"][0]["action"], "created");
    assert_eq!(client.apply("PUT /jobs", job("R//PT1H"))["jobs"][0]["action"], "unchanged");
    client.apply("POST /jobs/j/suspend", Value::Null);
    client.api = Api::Chronos;
    let listed = client.get("/job/j");
    assert_eq!((&listed["command"], &listed["disabled"]), (&json!("echo"), &json!(true)));
    assert_eq!(client.get("/mesolith/jobs/j")["runs"].items().len(), 1);
}

#[test]
fn every_declared_route_has_a_handler_and_is_described() {
    let description = Client::new(Api::Workloads).get("/openapi.json");
    for declared in routes::all() {
        let Some(path) = declared.path.strip_prefix(routes::WORKLOADS) else { continue };
        assert!(description["paths"][path][declared.method.to_lowercase()].is_object(), "{path}");
        let handlers = crate::handlers::ROUTES.iter().filter(|route| route.declared == declared);
        // The master turns a Compose file into requests for other routes.
        assert_eq!(handlers.count(), usize::from(!path.starts_with("/compose")), "{path}");
    }
}

#[test]
fn sending_back_what_was_read_changes_nothing() {
    let tuned = json!({
        "id": "/g/tuned", "cmd": "a", "instances": 2, "constraints": [["hostname", "UNIQUE"]], "backoffFactor": 1.7,
        "dependencies": ["/other"], "killSelection": "OLDEST_FIRST", "upgradeStrategy": {"minimumHealthCapacity": 0.3},
        "unreachableStrategy": {"inactiveAfterSeconds": 5, "expungeAfterSeconds": 9}, "mesolith": {"canaries": 1},
    });
    for (kind, document) in [("apps", tuned), ("apps", bridged_app()), ("pods", pod())] {
        let mut client = Client::new(Api::Marathon);
        let id = path(document["id"].text());
        client.apply(&format!("POST /{kind}"), document.clone());
        let before = client.harness.state().services[&id].current.clone();
        client.api = Api::Workloads;
        let spec = client.get(&format!("/services{id}"))["spec"].clone();
        client.apply("PUT /services?force=true", json!({"services": [spec]}));
        let after = &client.harness.state().services[&id].current;
        assert_eq!((&after.spec, after.scale), (&before.spec, before.scale), "{id}");
    }
    let (mut client, mut given) = (Client::new(Api::Workloads), job("R//PT1H"));
    for (field, value) in [("retries", 3), ("count", 4), ("parallelism", 2), ("timeLimit", 60)] {
        given["jobs"][0][field] = value.into();
    }
    client.apply("PUT /jobs", given);
    let spec = client.get("/jobs/j")["spec"].clone();
    assert_eq!(
        client.apply("PUT /jobs", json!({"jobs": [spec]}))["jobs"][0]["action"],
        "unchanged"
    );
}

#[test]
fn a_misspelled_dry_run_changes_nothing() {
    let mut client = Client::new(Api::Workloads);
    for name in ["dryrun", "dry_run", "dry-run"] {
        assert_eq!(client.send(&format!("PUT /services?{name}=true"), service("web", "a")).0, 400);
    }
    assert!(client.harness.state().is_unused());
}

#[test]
fn a_team_sees_neither_the_groups_nor_the_earlier_deployments_of_another() {
    let as_user = |id: &str, user: &str| {
        let mut body = service(id, "a");
        body["services"][0]["template"]["containers"][0]["user"] = user.into();
        body
    };
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT /services", as_user("a/web", "ann"));
    client.apply("PUT /services", as_user("shared", "ann"));
    client.apply("DELETE /services/shared", Value::Null);
    client.apply("PUT /services", as_user("shared", "bob"));
    let acls = r#"{"view_tasks": [{"principals": {"type": "ANY"}, "users": {"values": ["bob"]}},
        {"principals": {"type": "ANY"}, "users": {"type": "NONE"}}]}"#;
    let acls = std::sync::Arc::new(acls.parse().expect("valid"));
    client.permissions = protocol::access::Rights::new(Some(acls), Some("bob".into()));
    assert_eq!(client.get("/services/shared")["deployments"].items().len(), 1);
    client.api = Api::Marathon;
    assert_eq!(client.get("/groups")["groups"], json!([]));
    assert_eq!(client.send("GET /groups/a", Value::Null).0, 404);
}
