//! Secrets and files in definitions: versions, permissions and collection.

use std::collections::BTreeSet;

use platform_state::Sealed;
use protocol::access::{Acls, Rights};
use scheduler_core::services::Command;
use scheduler_core::services::secrets::{UPLOAD_GRACE_MS, check, collection, launched_on};
use scheduler_core::testing::path;
use serde_json::{Value, json};
use statemachine::AgentId;

use super::{Client, request};
use crate::{Api, Attachment, Call, Prepared, Request, Response};

pub(super) const NAME: &str = "a/password";

fn digest(content: &str) -> String {
    format!("{:064x}", content.len())
}

fn template(files: &[&str]) -> Value {
    let mount = |(index, it): (usize, &&str)| json!({"path": format!("f{index}"), "source": {"file": digest(it)}});
    json!({"containers": [{
        "command": {"shell": "serve"}, "resources": {"cpus": 0.1, "mem": 32},
        "environment": {"P": {"secret": NAME}}, "mounts": files.iter().enumerate().map(mount).collect::<Value>(),
    }]})
}

fn service(id: &str, files: &[&str]) -> Value {
    let role = id.split('/').next();
    json!({"services": [{"id": id, "template": template(files), "placement": {"role": role}}]})
}

impl Client {
    fn upload(&self, line: &str, attachment: Attachment) -> Result<Box<Prepared>, Response> {
        let request = Request { attachment: Some(attachment), ..request(line) };
        crate::prepare(
            self.context(),
            Call { api: Api::Workloads, request, body: &[], key: None },
            &self.ports,
        )
    }

    fn finish(&mut self, prepared: Result<Box<Prepared>, Response>) -> u16 {
        let response = prepared.map_or_else(|it| it, |it| self.decide(*it).expect("current"));
        self.harness.run(8, |it| assert_eq!(check(it.state()), Ok(())));
        response.status
    }

    /// Sets the secret. The value stands for its own ciphertext.
    pub(super) fn set(&mut self, value: &'static str) -> u16 {
        let value = Sealed { key: 1, bytes: value.into() };
        let stored = self.harness.state().platform.secrets.secrets.get(NAME);
        let same_as =
            stored.and_then(|it| it.values.iter().find(|it| *it.1 == value)).map(|it| *it.0);
        let attachment = Attachment::Secret { bytes: 1, value: Some(value), same_as };
        self.finish(self.upload(&format!("PUT /secrets/{NAME}"), attachment))
    }

    fn store(&mut self, content: &str) {
        let (digest, content) = (digest(content), content.to_owned().into());
        let line = format!("PUT /files/{digest}");
        assert_eq!(self.finish(self.upload(&line, Attachment::File { digest, content })), 204);
    }

    /// Returns the values that the agents of all tasks would receive.
    fn delivered(&self) -> BTreeSet<String> {
        let (state, cluster) = (self.harness.state(), self.harness.cluster());
        let value = |task| {
            let agent = state.task(cluster, task).expect("launched").agent;
            assert!(launched_on((state, cluster), AgentId(agent.0 ^ 1), task).is_none());
            let (spec, _) = launched_on((state, cluster), agent, task).expect("its own task");
            let sealed = state.platform.secrets.value(NAME, spec.secrets[NAME]).expect("retained");
            String::from_utf8_lossy(&sealed.bytes).into_owned()
        };
        state.owners.keys().map(value).collect()
    }

    /// Collects what is unused, and returns the remaining numbers of values and files.
    fn collect(&mut self) -> (usize, usize) {
        if let Some(command) = collection(self.harness.state(), self.harness.host.world.now) {
            self.harness.request(&Command::Platform(command.into())).expect("accepted");
        }
        let store = &self.harness.state().platform.secrets;
        (store.secrets.values().map(|it| it.values.len()).sum(), store.files.len())
    }

    fn act_as(&mut self, team: &str) {
        let entry = |roles: Value| json!({"principals": {"values": [team]}, "roles": roles});
        let acls = json!({"register_frameworks": [entry(json!({"values": [team]})), entry(json!({"type": "NONE"}))]});
        let acls: Acls = acls.to_string().parse().expect("valid");
        self.permissions = Rights::new(Some(acls.into()), Some(team.into()));
    }
}

#[test]
fn a_secret_is_part_of_the_version() {
    let (mut api, only) = (Client::new(Api::Workloads), |it: &str| BTreeSet::from([it.to_owned()]));
    assert_eq!(api.send("PUT /services", service("a/web", &[])).0, 422);
    api.set("one");
    api.apply("PUT /services", service("a/web", &[]));
    let (first, before) = (api.task_ids(), api.harness.state().clone());
    api.set("one");
    assert_eq!(*api.harness.state(), before);
    api.set("two");
    assert!(api.task_ids() != first && api.delivered() == only("two"));
    assert_eq!(api.collect(), (2, 0));

    api.apply("POST /services/a/web/rollback", json!({}));
    api.api = Api::Marathon;
    api.apply("PUT /apps/a/web", json!({"instances": 2}));
    api.api = Api::Workloads;
    assert_eq!(api.delivered(), only("one"));
    assert_eq!(api.get("/secrets")["secrets"][0]["outdatedServices"], json!(["/a/web"]));
    let rolled_back = api.task_ids();
    api.set("one");
    assert_eq!(api.task_ids(), rolled_back);
    assert_eq!(api.send(&format!("DELETE /secrets/{NAME}"), Value::Null).0, 409);
}

#[test]
fn a_removed_value_is_not_rolled_back_to() {
    let mut api = Client::new(Api::Workloads);
    api.set("one");
    let mut definition = service("a/web", &[]);
    api.apply("PUT /services", definition.clone());
    definition["services"][0]["template"]["containers"][0]["environment"] = json!({});
    api.apply("PUT /services", definition);
    api.apply(&format!("DELETE /secrets/{NAME}"), Value::Null);
    api.set("two");
    assert_eq!(api.send("POST /services/a/web/rollback", json!({})).0, 422);
}

#[test]
fn a_definition_is_prepared_again_after_its_secret_changed() {
    let mut api = Client::new(Api::Workloads);
    api.set("one");
    let prepared = api.prepare("PUT /services", &service("a/web", &[])).expect("valid");
    api.set("two");
    assert!(api.decide(*prepared).is_none());
}

#[test]
fn a_team_uses_only_its_own_secrets_and_uploads() {
    let mut api = Client::new(Api::Workloads);
    api.act_as("a");
    assert_eq!(api.set("one"), 200);
    api.store("private");
    api.apply("PUT /services", service("a/web", &["private"]));

    api.act_as("b");
    let mut definition = service("b/web", &["private"]);
    assert_eq!((api.set("two"), api.send("PUT /services", definition.clone()).0), (403, 403));
    assert_eq!(
        (api.get("/secrets"), api.get("/files")),
        (json!({"secrets": []}), json!({"digests": []}))
    );
    definition["services"][0]["template"]["containers"][0]["environment"] = json!({});
    assert_eq!(api.send("PUT /services", definition.clone()).0, 422);
    api.store("private");
    api.apply("PUT /services", definition);
}

#[test]
fn contents_are_collected_with_the_last_version_that_uses_them() {
    let mut api = Client::new(Api::Workloads);
    api.set("one");
    api.store("a");
    api.apply("PUT /services", service("a/web", &["a"]));
    api.set("two");
    api.store("bb");
    api.store("ccc");
    api.apply("PUT /services", service("a/web", &["bb"]));
    assert_eq!(api.collect(), (2, 3));
    let listed = |api: &mut Client| api.get("/files")["digests"].as_array().map(Vec::len);
    api.harness.pass_ms(UPLOAD_GRACE_MS / 2);
    assert_eq!((listed(&mut api), api.collect()), (Some(2), (2, 3)));
    api.store("ccc");
    assert_eq!(listed(&mut api), Some(3));
    api.harness.pass_ms(UPLOAD_GRACE_MS);
    assert_eq!(api.collect(), (2, 2));
    api.apply("DELETE /services/a/web", Value::Null);
    assert_eq!(api.collect(), (1, 0));
}

#[test]
fn files_are_limited_and_validated() {
    let (mut api, half) = (Client::new(Api::Workloads), "x".repeat(8 << 20));
    api.set("one");
    api.store(&half);
    api.store("a");
    assert_eq!(api.send("PUT /services", service("a/web", &[&half, &half, "a"])).0, 422);
    api.apply("PUT /services", service("a/web", &[&half, &half]));
    assert!(api.operation("a/web").to_string().len() < 4096);
    let file = json!({"digest": digest("a"), "mode": 420});
    for mount in [
        json!({"path": "d", "source": {"directory": {"../a": file}}}),
        json!({"path": "d", "source": {"directory": {"a": file, "a/b": file}}}),
        json!({"path": "/", "source": {"directory": {}}}),
        json!({"path": "f", "source": {"file": digest("a")}, "mode": 0o4755}),
    ] {
        let mut definition = service("a/other", &[]);
        definition["services"][0]["template"]["containers"][0]["mounts"] = json!([mount]);
        assert_eq!(api.send("PUT /services?dryRun=true", definition).0, 422, "{mount}");
    }
}

#[test]
fn other_formats_lose_no_file() {
    let mut api = Client::new(Api::Workloads);
    api.set("one");
    api.store("a");
    api.apply("PUT /services", service("a/web", &["a"]));
    api.apply("PUT /jobs", json!({"jobs": [{"name": "report", "template": template(&["a"])}]}));
    let before = api.harness.state().services[&path("a/web")].current.spec.clone();
    api.api = Api::Marathon;
    let app = api.get("/apps/a/web")["app"].clone();
    api.apply("PUT /apps/a/web?partialUpdate=false", app);
    assert_eq!(api.send("PUT /apps/a/web", json!({"cmd": "other"})).0, 422);
    assert_eq!(api.harness.state().services[&path("a/web")].current.spec, before);

    api.api = Api::Workloads;
    let document = api.get("/jobs/report")["definition"].clone();
    api.apply("PUT /chronos/jobs", document);
    api.set("two");
    let (state, spec) = (api.harness.state(), &api.harness.state().jobs["report"].spec.task);
    assert_eq!(spec.template.files().collect::<Vec<_>>(), [digest("a")]);
    assert_eq!(spec.secrets[NAME], state.platform.secrets.secrets[NAME].current);
}

#[test]
fn files_with_metadata_must_form_a_tree() {
    let entry = |link: Option<&str>| json!({"mode": 493, "metadata": {"uid": 1, "gid": 2, "mtime": 3, "link": link}});
    let (directory, link) = (entry(None), entry(Some("/etc")));
    let valid = json!({"": directory, "a": directory, "a/b": link});
    for (files, cause) in [
        (valid, ""),
        (json!({"": link}), "the empty path"),
        (json!({"": directory, "a": link, "a/b": directory}), "listed directory"),
        (json!({"": directory, "..": directory}), "must be relative"),
    ] {
        let mut client = Client::new(Api::Workloads);
        let container = json!({
            "command": {"shell": "serve"}, "resources": {"cpus": 0.1, "mem": 32},
            "mounts": [{"path": "files", "source": {"directory": files}}],
        });
        let (status, body) = client.send(
            "PUT services",
            json!({"services": [{"id": "a", "template": {"containers": [container]}}]}),
        );
        assert!(
            (status < 300) == cause.is_empty() && body.to_string().contains(cause),
            "{status} {body}"
        );
    }
}

fn site(route: &Value) -> Value {
    let ports = json!([{"name": "http", "container": 80}]);
    let container = json!({"command": {"shell": "serve"}, "resources": {"cpus": 0.1, "mem": 32}, "ports": ports});
    let template = json!({"containers": [container], "network": {"named": [{"name": "own"}]}, "routes": [route]});
    json!({"services": [{"id": "a/web", "template": template}]})
}

#[test]
fn no_port_bypasses_the_guard_of_a_route() {
    let published = |port: Value| json!({"cluster": {"published": [port]}});
    let (inner, mapped) = (json!({"container": 80}), json!({"container": 80, "host": 0}));
    for (network, port, is_open) in [
        (published(json!({"port": 8888, "target": 80})), &inner, true),
        (published(json!({"port": 8888, "target": 80, "loopback": true})), &inner, false),
        (published(json!({"port": 8888, "target": 80, "protocol": "udp"})), &inner, false),
        (published(json!({"port": 2222, "target": 22})), &inner, false),
        (json!({"bridge": {}}), &mapped, true),
        (json!("host"), &json!({}), true),
    ] {
        for (key, value, is_guard) in [
            ("password", json!(NAME), true),
            ("allowFrom", json!(["10.0.0.1"]), true),
            ("denyFrom", json!(["10.0.0.1"]), true),
            ("compress", json!(true), false),
        ] {
            let (mut client, mut site) =
                (Client::new(Api::Workloads), site(&json!({"host": "a.test", key: value})));
            // Other machines cannot reach the loopback addresses of the usual agents.
            client.harness = scheduler_core::testing::Harness::new(&[]);
            client.options.network = crate::NetworkMode::On;
            client.set("one");
            let template = &mut site["services"][0]["template"];
            (template["network"], template["containers"][0]["ports"]) =
                (network.clone(), json!([port]));
            let (status, body) = client.send("PUT services", site);
            let is_bypass = is_open && is_guard;
            assert_eq!(
                (status >= 300, body.to_string().contains("would bypass")),
                (is_bypass, is_bypass),
                "{network} {key}: {body}"
            );
        }
    }
}

#[test]
fn a_routes_password_is_a_stored_secret_whose_change_restarts_nothing() {
    let (mut client, site) =
        (Client::new(Api::Workloads), site(&json!({"host": "a.test", "password": NAME})));
    let (status, body) = client.send("PUT services", site.clone());
    assert!(status >= 400 && body.to_string().contains("does not exist"), "{body}");
    client.set("one");
    assert!(client.send("PUT services", site).0 < 300);
    client.harness.run(8, |_| ());
    let spec =
        |client: &Client| client.harness.state().services[&path("a/web")].current.spec.clone();
    let before = spec(&client);
    assert!(client.set("two") < 300);
    let after = spec(&client);
    assert!(after.secrets[NAME] > before.secrets[NAME] && after.fingerprint == before.fingerprint);
}

#[test]
fn the_settings_of_a_site_are_validated() {
    for (mut route, cause) in [
        (json!({"allowFrom": ["10.0.0.1", "::/0"], "sticky": "address"}), ""),
        (json!({"redirect": "http://b.test:81/c/"}), ""),
        (json!({"denyFrom": ["10.0.0/8"]}), "networks such as"),
        (json!({"redirect": "a.test/"}), "the route itself"),
        (json!({"redirect": "b.test/c?d"}), "no query"),
        (json!({"redirect": "b.test", "compress": true}), "cannot be combined"),
        (json!({"redirect": "a.test/new"}), "forms a loop"),
        (json!({"path": "/a", "redirect": "a.test/a/b", "redirectExact": true}), "forms a loop"),
        (json!({"path": "/a", "redirect": "a.test/ab"}), ""),
        (json!({"path": "/a", "redirect": "a.test/?b", "redirectExact": true}), ""),
        (json!({"redirectExact": true}), "requires a redirect"),
        (json!({"hold": 0, "errorPage": "Soon"}), ""),
        (json!({"hold": 601}), "10 minutes"),
        (json!({"errorPage": "a".repeat(33 << 10)}), "32 KiB"),
        (json!({"allowHttp": true}), ""),
    ] {
        let mut client = Client::new(Api::Workloads);
        route["host"] = "a.test".into();
        let (status, body) = client.send("PUT services", site(&route));
        assert!(
            (status < 300) == cause.is_empty() && body.to_string().contains(cause),
            "{route}: {body}"
        );
    }
}
