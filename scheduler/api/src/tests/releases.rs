//! Who may view and start releases, what a rollback restores, and which files an upload displaces.

use platform_state::secrets::{Command, UPLOADER_BYTES_MAX};
use scheduler_admission::json::Fields;
use scheduler_core::services;
use serde_json::{Value, json};

use super::Client;
use super::namespaces::{member, shop};

const UP: &str = "PUT releases/shop/site?force=true";
const ROLL_BACK: &str = "POST releases/shop/site/rollback";

fn release(version: usize) -> Value {
    let container = json!({
        "image": {"name": format!("web:{version}"), "runtime": "docker"}, "command": {"entrypoint": ["serve"]},
        "resources": {"cpus": 0.1, "mem": 32}, "limits": {}, "killGracePeriod": 1,
    });
    let template = json!({"containers": [container], "network": {"bridge": {}}});
    json!({
        "services": [{"id": "web", "instances": 1, "template": template}],
        "jobs": [{"name": "shop.site.report", "schedule": {"expression": "0 0 1 1 *"}, "template": template}],
    })
}

/// Returns the images of the service and of the job.
fn images(client: &mut Client) -> [Value; 2] {
    ["services/shop/site/web", "jobs/shop.site.report"]
        .map(|path| client.get(path)["template"]["containers"][0]["image"]["name"].take())
}

#[test]
fn members_view_releases_and_only_operators_start_them() {
    let mut client = shop();
    client.apply(UP, release(1));
    client.apply(UP, release(2));
    for (pointer, name) in [
        ("/services/0/id", "/blog/web"),
        ("/services/0/id", "/shop/web"),
        ("/jobs/0/name", "blog.report"),
    ] {
        let mut outside = release(3);
        *outside.pointer_mut(pointer).expect("a name") = name.into();
        assert!(matches!(client.send(UP, outside).0, 403 | 422), "{name}");
    }
    for list in ["services", "jobs"] {
        let mut privileged = release(3);
        privileged[list][0]["template"]["containers"][0]["image"]["privileged"] = true.into();
        assert_eq!(client.send(UP, privileged).0, 403, "{list}");
    }
    for (rights, visible) in [(member("bob", "blog", true), 0), (member("eve", "shop", false), 2)] {
        client.permissions = rights;
        assert_eq!(client.get("releases/shop/site")["releases"].items().len(), visible);
        assert_eq!([client.send(UP, release(3)).0, client.send(ROLL_BACK, json!({})).0], [403; 2]);
    }
}

#[test]
fn each_rollback_goes_one_release_back_and_scaling_is_none() {
    let mut client = shop();
    client.apply(UP, release(1));
    client.send(UP, release(2));
    assert_eq!(images(&mut client), ["web:2", "web:1"], "the job follows the deployment");
    client.harness.run(20, |_| ());
    let mut scaled = release(2);
    scaled["services"][0]["instances"] = 2.into();
    assert_eq!(client.apply(UP, scaled)["isNew"], false);
    client
        .apply("PUT groups/shop/site?origin=compose", json!({"services": release(3)["services"]}));
    client.apply("POST services/shop/site/web/scale?force=true", json!({"instances": 2}));
    for image in ["web:2", "web:1"] {
        client.apply(ROLL_BACK, json!({}));
        client.harness.run(20, |_| ());
        assert_eq!(
            (images(&mut client), client.harness.serving("shop/site/web")),
            ([json!(image), json!(image)], 2)
        );
    }
    assert_eq!(client.send(ROLL_BACK, json!({})).0, 409);
}

#[test]
fn a_rollback_restores_the_job_that_was_defined_without_an_origin() {
    let mut client = shop();
    client
        .apply("PUT groups/shop/site?origin=compose", json!({"services": release(1)["services"]}));
    client.apply("PUT jobs", json!({"jobs": release(1)["jobs"]}));
    for (line, body) in [(UP, release(2)), (ROLL_BACK, json!({}))] {
        client.apply(line, body);
        client.harness.run(20, |_| ());
    }
    assert_eq!(images(&mut client), ["web:1"; 2]);
}

#[test]
fn restarting_or_scaling_a_stopped_service_starts_it() {
    let mut client = shop();
    client.apply(UP, release(1));
    for (action, body) in [("restart", Value::Null), ("scale", json!({"instances": 1}))] {
        client.apply(
            "POST groups/shop/site/control?force=true",
            json!({"services": ["web"], "action": "stop"}),
        );
        assert_eq!(client.harness.serving("shop/site/web"), 0);
        client.apply(&format!("POST services/shop/site/web/{action}"), body);
        assert_eq!(client.harness.serving("shop/site/web"), 1, "{action}");
    }
}

#[test]
fn an_upload_without_space_displaces_the_files_of_old_releases() {
    let (mut client, digest) = (shop(), |version: usize| format!("{version:064x}"));
    let upload = |version, content| {
        services::Command::Platform(
            Command::StoreFile { digest: digest(version).into(), content, uploader: "ann".into() }
                .into(),
        )
    };
    for version in 1..=4 {
        client.harness.request(&upload(version, "small".into())).expect("stored");
        let mut body = release(version);
        body["services"][0]["template"]["containers"][0]["mounts"] =
            json!([{"path": "/page", "source": {"file": digest(version)}, "readOnly": true}]);
        client.apply(UP, body);
        client.harness.run(10, |_| ());
    }
    let (mut state, now) = (client.harness.state().clone(), client.context().view.now);
    let quarter = vec![0; UPLOADER_BYTES_MAX / 4].into();
    for version in 5..=7 {
        for digest in state.platform.secrets.files.clone().keys() {
            state.platform.secrets.files[digest].content.clone_from(&quarter);
        }
        let decision = services::decide(&state, now, 0, &upload(version, "small".into()));
        assert_eq!(
            decision.is_ok(),
            version < 7,
            "the current and the previous release keep theirs, and so do new uploads"
        );
        decision
            .iter()
            .flat_map(|decision| &decision.events)
            .for_each(|event| scheduler_core::apply(&mut state, now, event));
        let kept = state.platform.secrets.files.keys().map(ToString::to_string);
        assert!(kept.eq((version.min(6) - 3..=version.min(6)).map(digest)));
    }
}
