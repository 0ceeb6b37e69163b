//! The path that every change takes: limits, authorization, concurrent requests and retries.

use protocol::access::Rights;
use serde_json::{Value, json};

use super::{Client, error_paths};
use crate::Api;

fn app(id: &str) -> Value {
    json!({"id": id, "cmd": "serve", "instances": 0})
}

#[track_caller]
fn rejection(client: &Client, line: &str, body: &Value) -> (u16, Value) {
    let response = client.prepare(line, body).expect_err("it does not reach the leader loop");
    (response.status, serde_json::from_slice(&response.body).expect("JSON"))
}

#[test]
fn oversized_requests_are_rejected_before_the_leader_loop() {
    let mut client = Client::new(Api::Marathon);
    let long_key = json!({"id": "a", "cmd": "a", "env": {"k".repeat(5000): {"x": 1}}});
    assert_eq!(rejection(&client, "POST /apps", &long_key).0, 400);

    let big = |id: String| json!({"id": id, "cmd": "x".repeat(120_000), "instances": 0});
    client.apply("POST /apps", big("big".into()));
    let (status, body) =
        rejection(&client, "PUT /apps", &vec![json!({"id": "big"}); 10_000].into());
    assert_eq!((status, error_paths(&body)[0]), (422, "/(1)/id"));
    let distinct: Value = (0..100).map(|it| big(format!("big-{it}"))).collect();
    assert_eq!(rejection(&client, "PUT /apps", &distinct).0, 409);

    let group = json!({"dependencies": vec!["/other"; 1001], "apps": [app("a")]});
    assert_eq!(error_paths(&rejection(&client, "PUT /groups/g", &group).1), ["/dependencies"]);

    let mut patterns = app("a");
    patterns["constraints"] = vec![json!(["hostname", "LIKE", "a{200}"]); 65].into();
    assert_eq!(error_paths(&rejection(&client, "POST /apps", &patterns).1), ["/constraints"]);
}

#[test]
fn a_principal_without_permissions_is_rejected_unparsed() {
    for (api, line) in [
        (Api::Marathon, "PUT /apps"),
        (Api::Chronos, "POST /iso8601"),
        (Api::Workloads, "PUT /jobs"),
    ] {
        let mut client = Client::new(api);
        let acls = r#"{"permissive": false, "register_frameworks": [
            {"principals": {"values": ["a"]}, "roles": {"values": ["a"]}}]}"#;
        let acls = Some(std::sync::Arc::new(acls.parse().expect("valid")));
        client.permissions = Rights::new(acls.clone(), Some("guest".into()));
        assert_eq!(rejection(&client, line, &json!([])).0, 403);
        assert_eq!(rejection(&client, line, &json!(7)).0, 403);
        client.permissions = Rights::new(acls, Some("a".into()));
        assert_ne!(rejection(&client, line, &json!(7)).0, 403);
    }
}

#[test]
fn concurrent_partial_updates_do_not_lose_each_other() {
    let mut client = Client::new(Api::Marathon);
    client.apply("POST /apps", app("web"));
    let updates = [json!({"mem": 256}), json!({"cpus": 2})];
    let [first, second] =
        updates.each_ref().map(|it| client.prepare("PATCH /apps/web", it).expect("valid"));
    assert!(client.decide(*first).is_some());
    assert!(client.decide(*second).is_none(), "it was merged with the earlier version");
    client.apply("PATCH /apps/web", updates[1].clone());
    let app = &client.get("/apps/web")["app"];
    assert_eq!((&app["mem"], &app["cpus"]), (&json!(256.0), &json!(2.0)));
}

#[test]
fn concurrent_new_services_get_different_ports_without_a_retry() {
    let mut client = Client::new(Api::Marathon);
    let prepared = ["a", "b"].map(|id| client.prepare("POST /apps", &app(id)).expect("valid"));
    for it in prepared {
        assert!(client.decide(*it).is_some());
    }
    let ports: Vec<_> = client.harness.state().service_ports.keys().copied().collect();
    assert_eq!(ports, [10_000, 10_001]);
}

#[test]
fn a_retry_gets_the_first_response_and_changes_nothing() {
    let job = json!({"name": "j", "command": "true", "concurrent": true});
    let changes = [
        (Api::Marathon, "POST /apps", app("web")),
        (Api::Marathon, "POST /apps/web/restart", Value::Null),
        (Api::Marathon, "PUT /groups", json!({"scaleBy": 2})),
        (Api::Marathon, "DELETE /apps/web", Value::Null),
        (Api::Workloads, "PUT /chronos/jobs", job),
        (Api::Workloads, "POST /jobs/j/start", Value::Null),
        (Api::Chronos, "PUT /job/j", Value::Null),
        (Api::Chronos, "DELETE /job/j", Value::Null),
    ];
    let mut client = Client::new(Api::Marathon);
    for (api, line, body) in changes {
        (client.api, client.key) = (api, Some(line));
        let concurrent = client.prepare(line, &body).expect("valid");
        let mut first = client.send(line, body.clone());
        assert!(first.0 < 300, "{line}: {first:?}");
        client.harness.restart_scheduler();
        let before = client.harness.state().clone();
        assert!(client.decide(*concurrent).is_none(), "{line}");
        // The app is rendered again, and its deployment has ended meanwhile.
        if let Some(deployments) = first.1.get_mut("deployments") {
            *deployments = json!([]);
        }
        assert_eq!(client.send(line, body), first, "{line}");
        assert_eq!(client.harness.state(), &before, "{line}");
    }
}

#[test]
fn the_dependencies_of_a_group_order_its_members_and_cannot_form_a_cycle() {
    let mut client = Client::new(Api::Marathon);
    let groups = |first: Value| {
        json!({"groups": [
            {"id": "db", "apps": [app("a")], "dependencies": first},
            {"id": "web", "apps": [app("b"), app("c")], "dependencies": ["/db"]},
        ]})
    };
    let (_, plan) = client.send("PUT /groups?dryRun=true", groups(json!([])));
    let sizes: Vec<_> = plan["steps"]
        .as_array()
        .expect("steps")
        .iter()
        .map(|it| it["actions"].as_array().map(Vec::len))
        .collect();
    assert_eq!(sizes, [Some(1), Some(2)]);
    let (status, body) = client.send("PUT /groups", groups(json!(["/web/b"])));
    assert!(
        status == 422 && body.to_string().contains("/db/a -> /web/b -> /db -> /db/a"),
        "{body}"
    );
}
