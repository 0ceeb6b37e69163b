//! Pushed images in definitions: permissions, collection, and the logins to registries.

use platform_state::images::{Command, Reference, SUPERSEDED_MS};
use protocol::access::Rights;
use scheduler_core::services::{self, pushed};
use scheduler_core::testing::path;
use serde_json::{Value, json};

use super::Client;
use super::namespaces::{member, shop};

fn id(number: u8) -> String {
    format!("sha256:{number:064x}")
}

fn service(image: &str) -> Value {
    let container = json!({"image": {"name": image, "runtime": "docker"}, "resources": {"cpus": 0.1, "mem": 32}});
    json!({"services": [{"id": "shop/web", "template": {"containers": [container], "network": {"bridge": {}}}}]})
}

impl Client {
    fn platform(&mut self, command: impl Into<platform_state::Command>) -> bool {
        self.harness.request(&services::Command::Platform(command.into())).is_ok()
    }

    fn push(&mut self, repository: &str, number: u8) {
        let (repository, tag, id) = (repository.into(), "latest".into(), id(number).into());
        assert!(self.platform(Command::PushImage { repository, tag, id, layers: [].into() }));
    }

    /// Requests the collection of all images, and returns those of the first three that remain.
    fn collect_images(&mut self) -> Vec<u8> {
        self.harness.pass_ms(SUPERSEDED_MS);
        let all = self
            .harness
            .state()
            .platform
            .images
            .all()
            .map(|(name, id, _)| (name.clone(), id.clone()));
        let images = all.collect();
        assert!(self.platform(Command::CollectImages { images }));
        let state = self.harness.state();
        assert!(pushed::collection(state, self.harness.host.world.now).is_none());
        let exists = |it: &u8| {
            state
                .platform
                .images
                .resolve(Reference::split(&format!("shop/web@{}", id(*it))))
                .is_some()
        };
        (1..=3).filter(exists).collect()
    }
}

#[test]
fn a_member_runs_only_the_images_of_the_namespace() {
    let mut client = shop();
    for repository in ["shop/web", "blog/web", "web"] {
        client.push(repository, 1);
    }
    let by_id = format!("blog/web@{}", id(1));
    for name in ["blog/web", "blog/absent", &by_id, "web", "shop/../blog/web"] {
        let status = client.send("PUT /services", service(&format!("mesolith.internal/{name}"))).0;
        assert_eq!(status, if name.contains("..") { 422 } else { 403 }, "{name}");
    }
    assert_eq!(client.send("PUT /services", service("mesolith.internal/shop/absent")).0, 422);
    assert_eq!(
        client.send("PUT /services?dryRun=true", service("mesolith.internal/shop/absent")).0,
        200
    );
    client.apply("PUT /services", service("mesolith.internal/shop/web"));
    assert!(crate::images::check_use(&member("vic", "shop", false), "shop").is_err());
    client.permissions = Rights::ALL;
    assert_eq!(client.send("DELETE /namespaces/blog", Value::Null).0, 409);
}

#[test]
fn an_image_stays_while_a_rollback_can_restore_it() {
    let mut client = shop();
    for number in 1..=3 {
        client.push("shop/web", number);
        if number != 2 {
            client.apply(
                "PUT /services",
                service(&format!("mesolith.internal/shop/web@{}", id(number))),
            );
        }
    }
    assert_eq!(client.collect_images(), [1, 3]);
    let remove = Command::RemoveImage { repository: "shop/web".into(), tag: "latest".into() };
    assert!(!client.platform(remove.clone()));
    client.apply("PUT /services", service("nginx"));
    assert!(client.platform(remove));
    assert_eq!(client.collect_images(), [1, 3]);
}

#[test]
fn a_lack_of_space_deletes_only_the_images_before_the_previous_release() {
    let mut client = shop();
    let release = |number| service(&format!("mesolith.internal/shop/web@{}", id(number)));
    for number in 1..=5 {
        client.harness.pass_ms(1000);
        client.push("shop/web", number);
        if number <= 3 {
            client.apply("PUT /services", release(number));
        }
    }
    assert!(pushed::reclamation(client.harness.state(), "blog").is_none());
    for number in 2..=5 {
        assert!(client.platform(Command::ReclaimImage {
            repository: "shop/web".into(),
            id: id(number).into()
        }));
    }
    assert_eq!(client.harness.state().platform.images.all().count(), 5);
    let command = pushed::reclamation(client.harness.state(), "shop").expect("an old release");
    assert!(client.platform(command));
    assert_eq!(client.collect_images(), [2, 3]);
}

#[test]
fn a_new_login_restarts_no_instance() {
    use platform_state::secrets::Command::SetSecret;
    let mut client = shop();
    let mut body = service("r.example/web");
    body["services"][0]["template"]["containers"][0]["image"]["pullSecret"] = "shop/login".into();
    let mut seen = Vec::new();
    for (number, deploys) in [(1, false), (2, false), (3, true)] {
        let value = platform_state::Sealed { key: 1, bytes: vec![number; 32].into() };
        assert!(client.platform(SetSecret {
            name: "shop/login".into(),
            value,
            same_as: None,
            deploys,
            force: true
        }));
        client.apply("PUT /services?force=true", body.clone());
        let current = &client.harness.state().services[&path("shop/web")].current.spec;
        assert_eq!(current.secrets["shop/login"], client.harness.state().platform.secrets.version);
        seen.push(client.task_ids());
    }
    assert!(seen[0].len() == 1 && seen.iter().all(|it| *it == seen[0]), "{seen:?}");
    let container = &client.operation("shop/web")["launch"]["task_infos"][0]["container"];
    assert_eq!(container["type"], "DOCKER");
    assert_eq!(
        container["mesos"]["image"]["docker"]["config"]["reference"]["name"],
        "mesolith:secret/shop/login"
    );
}

#[test]
fn no_task_receives_a_pull_secret() {
    use platform_state::secrets::Command::SetSecret;
    let mut client = shop();
    let names = [
        ("shop/login", false),
        ("shop/app/registry.ghcr.io", false),
        ("shop/app/registry.host-5000", false),
        ("shop/app/registry.htpasswd", true),
    ];
    for (name, _) in names {
        let (name, value) = (name.into(), platform_state::Sealed { key: 1, bytes: "v".into() });
        let set = SetSecret { name, value, same_as: None, deploys: false, force: true };
        assert!(client.platform(set));
    }
    let mut body = service("r.example/web");
    body["services"][0]["template"]["containers"][0]["image"]["pullSecret"] = "shop/login".into();
    client.apply("PUT /services", body);
    for (name, is_accepted) in names {
        for (field, value) in [
            ("environment", json!({"LOGIN": {"secret": name}})),
            ("mounts", json!([{"path": "/login", "source": {"secret": name}}])),
        ] {
            let mut body = service("nginx");
            body["services"][0]["id"] = "shop/reader".into();
            body["services"][0]["template"]["containers"][0][field] = value;
            let (status, response) = client.send("PUT /services?dryRun=true", body);
            let is_rejected = response.to_string().contains("is a login to a registry");
            assert_eq!((status < 300, is_rejected), (is_accepted, !is_accepted), "{response}");
        }
    }
}
