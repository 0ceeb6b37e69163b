//! What the clients of Marathon rely on in its responses.

use scheduler_admission::json::Fields;
use serde_json::{Value, json};
use statemachine::TaskState;

use super::{Client, request};
use crate::{Api, Call, Request, Response};

impl Client {
    /// Sends a request with these headers, and returns the whole response.
    fn exchange(&mut self, line: &str, headers: &[(&'static str, &str)], body: &Value) -> Response {
        let headers = headers.iter().map(|(name, it)| (*name, (*it).to_owned())).collect();
        let (request, body) = (Request { headers, ..request(line) }, body.to_string());
        if line.starts_with("GET") {
            return crate::read(self.context(), self.api, request);
        }
        let call = Call { api: self.api, request, body: body.as_bytes(), key: None };
        let prepared = crate::prepare(self.context(), call, &self.ports);
        prepared.map_or_else(|it| it, |it| self.decide(*it).expect("current"))
    }
}

fn app(id: &str) -> Value {
    json!({"id": id, "cmd": "serve"})
}

#[test]
fn every_client_can_send_an_app_back_without_losing_a_setting() {
    let mut api = Client::new(Api::Marathon);
    let mut given = json!({
        "id": "g/a", "cmd": "a", "tty": true, "resourceLimits": {"cpus": 2}, "mesolith": {"priority": 3},
        "secrets": {"k": {"source": "tls/key"}}, "networks": [{"mode": "container", "name": "n"}],
        "container": {
            "type": "MESOS", "linuxInfo": {"seccomp": {"unconfined": true}},
            "volumes": [{"containerPath": "key", "secret": "k"}, {"containerPath": "b", "hostPath": "/b"}],
            "portMappings": [{"containerPort": 80, "networkNames": ["n"]}],
        },
    });
    api.apply("POST /apps", given.clone());
    let before = api.get("/apps/g/a?embed=mesolith");
    let python = [("user-agent", "python-requests/2.31"), ("content-type", "application/json")];
    for (headers, volumes) in [(&python[..], 1), (&python[..1], 2), (&[], 2)] {
        let read = api.exchange("GET /apps/g/a", headers, &Value::Null).body;
        let app = &serde_json::from_slice::<Value>(&read).expect("JSON")["app"];
        assert_eq!(app["container"]["volumes"].items().len(), volumes);
        let group = json!({"apps": [app]});
        for (line, body) in [
            ("PUT /apps/g/a", app),
            ("PUT /apps/g/a?partialUpdate=false", app),
            ("PUT /groups/g", &group),
        ] {
            assert_eq!(api.exchange(line, headers, body).status, 200);
            assert_eq!(api.get("/apps/g/a?embed=mesolith"), before, "{line} {headers:?}");
        }
    }
    // A script with the same headers can still remove the settings.
    given = json!({"cmd": "a", "secrets": given["secrets"], "container": {"type": "MESOS"}});
    assert_eq!(api.exchange("PUT /apps/g/a?partialUpdate=false", &python, &given).status, 200);
    assert_eq!(api.get("/apps/g/a")["app"]["container"], json!({"type": "MESOS", "volumes": []}));
}

#[test]
fn a_relative_dependency_starts_at_the_group_of_its_request() {
    let mut api = Client::new(Api::Marathon);
    let member = json!({"id": "a", "cmd": "a", "dependencies": ["../db/b"]});
    let web = json!({"id": "web", "dependencies": ["../db"], "apps": [member]});
    api.apply("POST /groups", json!({"id": "/shop", "groups": [{"id": "db"}, web]}));
    let group = api.get("/groups/shop/web");
    assert_eq!(
        (&group["dependencies"], &group["apps"][0]["dependencies"]),
        (&json!(["/shop/db"]), &json!(["/shop/db/b"]))
    );
    let alone =
        api.apply("POST /apps", json!({"id": "x/y/z", "cmd": "a", "dependencies": ["../../db"]}));
    assert_eq!(alone["dependencies"], json!(["/db"]));
}

#[test]
fn a_group_lists_its_apps_and_tasks_and_shares_no_id() {
    let mut api = Client::new(Api::Marathon);
    api.apply("POST /groups", json!({"id": "g", "apps": [app("a")], "groups": [{"id": "empty"}]}));
    api.apply("POST /apps", app("other"));
    assert_eq!(api.get("/apps/g/*/tasks")["tasks"].items().len(), 1);
    assert_eq!(api.get("/apps/g/*")["*"][0]["tasks"].items().len(), 1);
    assert_eq!(
        [api.get("/groups/g/apps"), api.get("/groups/apps")].map(|it| it.items().len()),
        [1, 2]
    );
    for (line, body, status) in [
        ("GET /apps/x/*/tasks", Value::Null, 404),
        ("GET /groups/x/apps", Value::Null, 404),
        ("POST /groups", json!({"id": "other"}), 409),
        ("POST /groups", json!({"id": "g/empty"}), 409),
        ("PUT /groups/other", json!({}), 422),
        ("PUT /groups/g", json!({"groups": [{"id": "a"}]}), 422),
        ("POST /tasks/delete", json!({"ids": ["malformed"]}), 400),
    ] {
        assert_eq!(api.send(line, body).0, status, "{line}");
    }
}

#[test]
fn a_creation_has_a_location_and_a_conflict_an_event() {
    let mut api = Client::new(Api::Marathon);
    for (line, body, expected) in [
        ("POST /apps", app("g/a"), "/v2/apps/g/a"),
        ("PUT /apps/b", app("b"), "/v2/apps/b"),
        ("POST /groups", json!({"id": "h"}), "/v2/groups/h"),
    ] {
        assert!(
            api.exchange(line, &[], &body).headers.contains(&("location", expected.into())),
            "{line}"
        );
    }
    let locked = api.exchange("PUT /apps/g/a", &[], &json!({"cmd": "other"}));
    let event =
        marathon::events::of_conflict(&request("PUT /apps/g/a"), &locked, statemachine::Time(0))
            .expect("an event");
    assert_eq!((event["eventType"].text(), event["groupId"].text()), ("group_change_failed", "/g"));
}

#[test]
fn the_queue_lists_pods_and_each_agents_reason() {
    let mut api = Client::new(Api::Marathon);
    api.apply("POST /apps", json!({"id": "a", "cmd": "a", "acceptedResourceRoles": ["web"]}));
    let container =
        json!({"name": "a", "resources": {"cpus": 99, "mem": 32}, "image": {"id": "a"}});
    api.apply("POST /pods", json!({"id": "p", "containers": [container]}));
    let queue = &api.get("/queue?embed=lastUnusedOffers")["queue"];
    let reasons = [0, 1].map(|it| queue[it]["lastUnusedOffers"][1]["reason"][0].text());
    assert_eq!(
        (reasons, queue[1]["pod"]["id"].text()),
        (["UnfulfilledRole", "InsufficientCpus"], "/p")
    );
    assert_eq!(queue[0]["lastUnusedOffers"][0]["offer"]["hostname"], "node-0");
    let steps = &queue[1]["processedOffersSummary"]["rejectSummaryLastOffers"];
    assert_eq!(steps[4], json!({"reason": "InsufficientCpus", "declined": 2, "processed": 2}));
    assert_eq!(steps[5]["processed"], 0);
}

#[test]
fn statuses_have_life_times_and_the_last_termination() {
    let mut api = Client::new(Api::Marathon);
    api.apply("POST /apps", app("a"));
    api.apply("POST /pods", super::marathon::pod());
    let stats = &api.get("/apps/a?embed=app.taskStats")["app"]["taskStats"];
    assert!(
        (8.0..=16.0)
            .contains(&stats["totalSummary"]["stats"]["lifeTime"]["medianSeconds"].number()),
        "{stats}"
    );
    let task = api.harness.instances("pod")[0].tasks[0].id.clone();
    api.harness.report(&task, TaskState::Failed, None);
    let history = &api.get("/pods/pod::status")["terminationHistory"];
    assert_eq!(
        history[0]["containers"],
        json!([{"containerId": &*task, "lastKnownState": "TASK_FAILED"}])
    );
}
