//! A release stores its secrets or changes nothing, and does what its plan has said.

use std::sync::Arc;

use platform_state::Sealed;
use platform_state::secrets::Command::SetSecret;
use proptest::prelude::*;
use scheduler_admission::json::Fields;
use scheduler_core::releases::edited_version;
use scheduler_core::services::secrets::check;
use scheduler_core::testing::path;
use serde_json::{Value, json};

use super::{Client, request};
use crate::{Api, Attachment, Call, NetworkMode, Prepared, ReleaseParts, Request, Response};

const UP: &str = "PUT releases/a?force=true";
const ROLL_BACK: &str = "POST releases/a/rollback?force=true";
const SECRET: &str = super::secrets::NAME;

pub(super) fn release(version: u8) -> Value {
    let container = json!({
        "image": {"name": format!("web:{version}"), "runtime": "docker"}, "command": {"entrypoint": ["serve"]},
        "resources": {"cpus": 0.1, "mem": 32}, "limits": {}, "killGracePeriod": 1,
    });
    json!({"services": [{"id": "web", "instances": 1, "template": {"containers": [container], "network": {"bridge": {}}}}]})
}

fn with_secret(version: u8) -> Value {
    let mut body = release(version);
    container(&mut body)["environment"] = json!({"P": {"secret": SECRET}});
    body
}

fn container(body: &mut Value) -> &mut Value {
    &mut body["services"][0]["template"]["containers"][0]
}

fn with_volume(version: u8) -> Value {
    let (mut body, volume) =
        (release(version), json!({"group": "/a", "name": "data", "size": 10, "exclusive": true}));
    container(&mut body)["mounts"] = json!([{"path": "/data", "source": {"group": volume}}]);
    body
}

fn texts(plan: &Value) -> Vec<&str> {
    plan["effects"].items().iter().map(|effect| effect["text"].text()).collect()
}

fn confirmed(line: &str, plan: &Value) -> String {
    format!("{line}&ifVersion={}", plan["version"].text())
}

impl Client {
    /// Prepares a release with a value of the secret, which stands for its own ciphertext.
    fn prepare_with(
        &self,
        line: &str,
        body: &Value,
        value: &str,
    ) -> Result<Box<Prepared>, Response> {
        let value = Sealed { key: 1, bytes: value.to_owned().into() };
        let stored = self.harness.state().platform.secrets.secrets.get(SECRET);
        let same_as =
            stored.and_then(|it| it.values.iter().find(|it| *it.1 == value)).map(|it| *it.0);
        let contents =
            vec![SetSecret { name: SECRET.into(), value, same_as, deploys: false, force: false }];
        let parts = Arc::new(ReleaseParts { contents, ..ReleaseParts::default() });
        let (request, body) = (
            Request { attachment: Some(Attachment::Release(parts)), ..request(line) },
            body.to_string(),
        );
        crate::prepare(
            self.context(),
            Call { api: Api::Workloads, request, body: body.as_bytes(), key: None },
            &self.ports,
        )
    }

    fn send_with(&mut self, line: &str, body: &Value, value: &str) -> (u16, Value) {
        let prepared = self.prepare_with(line, body, value);
        let response = prepared.map_or_else(|it| it, |it| self.decide(*it).expect("current"));
        (response.status, serde_json::from_slice(&response.body).expect("JSON"))
    }

    fn up(&mut self, version: u8, value: &str) {
        let (status, body) = self.send_with(UP, &with_secret(version), value);
        assert_eq!(status, 200, "{body}");
        self.settle();
    }

    fn settle(&mut self) {
        self.harness.run(20, |it| assert_eq!(check(it.state()), Ok(())));
    }

    fn plan(&mut self, line: &str, body: Value) -> Value {
        let (status, plan) = self.send(&format!("{line}&dryRun=true"), body);
        assert_eq!(status, 200, "{plan}");
        plan
    }

    /// Returns the stored value of the secret, and the one that the service has.
    fn values(&self) -> [String; 2] {
        let (state, id) = (self.harness.state(), path("a/web"));
        let secret = &state.platform.secrets.secrets[SECRET];
        [secret.current, state.services[&id].current.spec.secrets[SECRET]]
            .map(|version| String::from_utf8_lossy(&secret.values[&version].bytes).into_owned())
    }
}

#[test]
fn a_rejected_release_stores_neither_its_secret_nor_its_isolation() {
    let mut client = Client::new(Api::Workloads);
    let mut invalid = with_secret(2);
    (invalid["isolated"], container(&mut invalid)["resources"]["cpus"]) =
        (true.into(), (-1).into());
    let mut unpushed = with_secret(2);
    unpushed["isolated"] = true.into();
    container(&mut unpushed)["image"]["name"] =
        format!("{}/a/web:missing", platform_state::images::REGISTRY).into();
    for version in [1, 3] {
        let before = client.harness.state().clone();
        for (line, body, status) in [
            (UP, &invalid, 422),
            (UP, &unpushed, 422),
            ("PUT releases/a?ifVersion=plan-0", &with_secret(2), 412),
            ("PUT releases/a?dryRun=true", &with_secret(2), 200),
        ] {
            assert_eq!(client.send_with(line, body, "abandoned").0, status, "{body}");
            assert!(*client.harness.state() == before, "{body}");
        }
        client.up(version, "good");
    }
    let mut isolated = with_secret(3);
    isolated["isolated"] = true.into();
    assert_eq!(texts(&client.plan(UP, isolated.clone())), ["/a is isolated from other projects"]);
    assert_eq!(client.send_with(UP, &isolated, "good").1["isNew"], false);
    assert_eq!(client.get("projects/a")["isolated"], true);
}

#[test]
fn a_dry_run_checks_the_routes_that_a_new_secret_guards() {
    let (mut client, mut body) = (Client::new(Api::Workloads), release(1));
    client.options.network = NetworkMode::On;
    container(&mut body)["ports"] = json!([{"name": "http", "container": 80}]);
    let template = &mut body["services"][0]["template"];
    template["routes"] = json!([{"host": "a.test", "port": "http", "password": SECRET}]);
    template["network"] = json!({"cluster": {"published": [{"port": 8080, "target": 80}]}});
    let (status, error) = client.send_with("PUT releases/a?dryRun=true", &body, "ann:hush");
    assert!(status == 422 && error.to_string().contains("publish it on 127.0.0.1"), "{error}");
}

#[test]
fn a_rollback_and_a_later_edit_keep_the_value_that_was_rolled_back_to() {
    let mut client = Client::new(Api::Workloads);
    client.up(1, "good");
    for is_release in [true, false] {
        if is_release {
            client.up(1, "wrong");
        } else {
            assert_eq!(client.set("wrong"), 200);
            client.settle();
        }
        assert_eq!(client.values(), ["wrong"; 2]);
        let (state, project) = (client.harness.state(), path("a"));
        let first = &state.projects[&project].releases[&1].content;
        assert_eq!(edited_version(state, &project, first, SECRET).is_some(), is_release);

        let plan = client.plan(ROLL_BACK, json!({}));
        assert_eq!(
            texts(&plan)[0],
            "secret a/password returns to an earlier value, which restarts /a/web"
        );
        client.apply(&confirmed(ROLL_BACK, &plan), json!({}));
        client.settle();
        client.apply(UP, with_secret(2 + u8::from(is_release)));
        client.settle();
        assert_eq!(client.values(), ["good"; 2]);
    }
}

#[test]
fn a_rollback_leaves_the_value_that_another_group_uses() {
    let mut client = Client::new(Api::Workloads);
    client.up(1, "old");
    client.up(1, "new");
    client.apply("PUT releases/b", with_secret(1));
    client.apply(ROLL_BACK, json!({}));
    assert_eq!(client.values(), ["new", "old"]);
}

#[test]
fn of_two_people_who_confirm_at_once_only_the_first_changes_the_project() {
    let mut client = Client::new(Api::Workloads);
    client.up(1, "first");
    let [ann, bob] = [(2, "ann"), (3, "bob")].map(|(version, value)| {
        let (_, plan) =
            client.send_with("PUT releases/a?dryRun=true", &with_secret(version), value);
        assert_eq!(texts(&plan)[0], "secret a/password gets a new value, which restarts /a/web");
        confirmed(UP, &plan)
    });
    assert_eq!(
        client.send_with(&ann, &with_secret(3), "ann").0,
        412,
        "it is the plan of another request"
    );
    let first = client.prepare_with(&ann, &with_secret(2), "ann").expect("admitted");
    let second = client.prepare_with(&bob, &with_secret(3), "bob").expect("admitted");
    assert_eq!(client.decide(*first).expect("current").status, 200);
    assert!(client.decide(*second).is_none());
    assert_eq!(client.send_with(&bob, &with_secret(3), "bob").0, 412);
    assert_eq!(client.values(), ["ann"; 2]);
}

#[test]
fn a_rollback_deploys_no_other_release_than_it_has_shown() {
    let mut client = Client::new(Api::Workloads);
    (1..=2).for_each(|version| client.up(version, "same"));
    let plan = client.plan(ROLL_BACK, json!({}));
    assert_eq!(plan["restores"], 1);
    (3..=4).for_each(|version| client.up(version, "same"));
    let before = client.harness.state().clone();
    assert_eq!(client.send(&confirmed(ROLL_BACK, &plan), json!({})).0, 412);
    assert_eq!(*client.harness.state(), before);
}

#[test]
fn a_plan_says_what_stops_and_what_goes_offline() {
    let mut client = Client::new(Api::Workloads);
    let mut snapshot = release(2);
    snapshot["snapshot"] = true.into();
    let mut stopped = release(2);
    stopped["services"][0]["instances"] = 0.into();
    for (body, expected) in [
        (release(1), "/a/web is created"),
        (release(2), "/a/web gets a rolling update"),
        (snapshot, "a snapshot of the volumes is taken first"),
        (stopped, "/a/web stops"),
        (with_volume(2), "/a/web starts"),
        (
            with_volume(3),
            "/a/web goes offline until its new version is ready; if that crashes after it has run on its data",
        ),
        (
            json!({"remove": ["web"]}),
            "service /a/web stops and is removed; the project's stored Compose file and all its releases are deleted",
        ),
    ] {
        let plan = client.plan(UP, body.clone());
        assert!(texts(&plan).join("; ").starts_with(expected), "{plan}");
        client.apply(&confirmed(UP, &plan), body);
        client.settle();
    }
}

#[test]
fn a_plan_names_the_waiting_run_that_a_correction_cancels() {
    let mut client = Client::new(Api::Workloads);
    let job = |cpus: u32| {
        let container =
            json!({"command": {"shell": "report"}, "resources": {"cpus": cpus, "mem": 32}});
        json!({"jobs": [{"name": "a.report", "template": {"containers": [container]}}]})
    };
    client.apply("PUT jobs", job(400));
    client.apply("POST jobs/a.report/start?arguments=all", json!({}));
    for line in ["PUT jobs?force=true", UP] {
        assert_eq!(
            texts(&client.plan(line, job(1))),
            ["the waiting run 1 of job a.report is cancelled"]
        );
    }
}

#[test]
fn the_next_change_closes_an_open_project_unless_it_has_a_client() {
    let mut client = Client::new(Api::Workloads);
    client.options.network = NetworkMode::On;
    let open = |version| {
        let mut body = release(version);
        body["services"][0]["template"]["network"] = json!({"cluster": {}});
        body
    };
    let is_closed =
        |client: &Client| client.harness.state().services[&path("a/web")].current.spec.is_private();
    let mut user = open(1);
    container(&mut user)["environment"] = json!({"URL": "http://web.a.cluster.internal/"});
    for (line, body) in [(UP, open(1)), (UP, open(1)), ("PUT releases/b", user)] {
        client.apply(line, body);
        client.settle();
    }
    let (status, error) = client.send(UP, open(2));
    assert!(status == 409 && error["message"].text().contains("/b/web uses /a/web"), "{error}");
    assert!(!is_closed(&client));
    client.apply("DELETE services/b/web?force=true", Value::Null);
    for version in [2, 3] {
        client.apply(UP, open(version));
        assert!(is_closed(&client));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Each of two people plans a release or a rollback, and confirms it at the next turn.
    #[test]
    fn a_confirmed_plan_happens_or_nothing_changes(
        turns in prop::collection::vec((0..2_usize, 0..4_u8, 0..2_u8, 0..12_u64), 1..16),
    ) {
        let (mut client, mut planned) = (Client::new(Api::Workloads), [None, None]);
        client.up(1, "0");
        for (person, version, value, seconds) in turns {
            let before = client.harness.state().clone();
            let send = |client: &mut Client, parameter: &str, (version, value): (u8, u8)| match version {
                0 => client.send(&format!("{ROLL_BACK}&{parameter}"), json!({})),
                _ => client.send_with(&format!("{UP}&{parameter}"), &with_secret(version), &value.to_string()),
            };
            let Some((change, plan)): Option<((u8, u8), Value)> = planned[person].take() else {
                let (status, plan) = send(&mut client, "dryRun=true", (version, value));
                prop_assert!(*client.harness.state() == before);
                planned[person] = (status == 200).then_some(((version, value), plan));
                continue;
            };
            let (status, started) = send(&mut client, &format!("ifVersion={}", plan["version"].text()), change);
            let (after, id) = (client.harness.state(), path("a/web"));
            if status == 200 {
                let [old, new] = [&before, after].map(|state| state.platform.secrets.secrets[SECRET].current);
                prop_assert_eq!(old != new, texts(&plan).iter().any(|text| text.starts_with("secret")));
                let [old, new] = [&before, after].map(|state| state.services[&id].current.spec.fingerprint);
                prop_assert!(old == new || texts(&plan).iter().any(|text| text.contains("rolling update")), "{plan}");
                let [stored, used] = client.values();
                prop_assert_eq!(stored, used);
                let restores = client.get(&format!("releases/a?number={}", started["release"]))["releases"][0]["restores"].take();
                prop_assert!(started["isNew"] == false || restores == plan["restores"]);
            } else {
                prop_assert!(*after == before);
            }
            client.harness.run(seconds, |it| assert_eq!(check(it.state()), Ok(())));
        }
    }
}

#[test]
fn a_cancelled_release_returns_its_secret_unless_a_service_keeps_it() {
    for has_data in [false, true] {
        let body = |version| {
            let mut body = if has_data { with_volume(version) } else { release(version) };
            container(&mut body)["environment"] = json!({"P": {"secret": SECRET}});
            body
        };
        let mut client = Client::new(Api::Workloads);
        assert_eq!(client.send_with(UP, &body(1), "old").0, 200);
        client.settle();
        assert_eq!(client.send_with(UP, &body(2), "new").0, 200);
        let has_started = |client: &Client| {
            let service = &client.harness.state().services[&path("a/web")];
            service.instances.values().any(|it| it.version == service.current.at && it.is_ready())
        };
        for _ in 0..20 {
            if !has_started(&client) {
                client.harness.run(1, |_| ());
            }
        }
        assert_eq!(client.send("POST operations/a@2/cancel", json!({})).0, 204);
        client.settle();
        assert_eq!(client.get("operations/a@2")["state"], "cancelled");
        assert_eq!(has_started(&client), has_data);
        assert_eq!(client.values()[0], if has_data { "new" } else { "old" });
        assert_eq!(client.harness.serving("a/web"), 1);
    }
}

#[test]
fn a_group_and_a_job_store_their_secret_only_if_they_are_accepted() {
    let template = with_secret(1)["services"][0]["template"].take();
    let job = json!({"jobs": [{"name": "a.once", "template": template}]});
    let mut client = Client::new(Api::Workloads);
    for (line, body, value) in
        [("PUT groups/a", with_secret(1), "first"), ("PUT jobs", job, "second")]
    {
        let invalid = body.to_string().replace("\"cpus\":0.1", "\"cpus\":-1");
        let invalid: Value = serde_json::from_str(&invalid).expect("JSON");
        let before = client.harness.state().clone();
        assert_eq!(client.send_with(line, &invalid, value).0, 422);
        assert_eq!(client.send_with(&format!("{line}?dryRun=true"), &body, value).0, 200);
        assert!(*client.harness.state() == before, "{line}");
        let (status, response) = client.send_with(line, &body, value);
        assert!(status < 300, "{response}");
        client.settle();
        assert_eq!(client.values(), [value, "first"]);
    }
}
