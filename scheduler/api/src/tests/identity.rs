//! Identities: which principals can define one, what its task gets, and when it ends.

use std::sync::Arc;

use platform_state::{Sealed, nodes};
use protocol::access::Rights;
use scheduler_core::services::Command;
use scheduler_core::services::identity::{namespace_of, of_task};
use serde_json::{Value, json};
use statemachine::cluster::FeatureLevel;
use statemachine::{TaskId, TaskState};
use task_launch::{CAPABILITY, LaunchMessage, Mount};
use task_preparation::SETS_OWNERS;

use super::namespaces::member;
use super::{Client, restrictions};

/// Acts as an operator of `shop`, on a cluster with one agent.
fn cluster(is_managed: bool, capabilities: &[i32]) -> Client {
    let mut client = restrictions::client(&[capabilities]);
    client.harness.join_network();
    if is_managed {
        let (certificate, chain, key) =
            ("ca".into(), "".into(), Sealed { key: 1, bytes: vec![0; 40].into() });
        let authority =
            nodes::Authority { generation: 1, certificate, chain, key, lifetime_ms: 86_400_000 };
        let command = Command::Platform(nodes::Command::InstallAuthority { authority }.into());
        client.harness.request(&command).expect("installed");
    }
    client.apply("PUT /namespaces/shop", json!({}));
    client.permissions = member("ann", "shop", true);
    client
}

fn shop() -> Client {
    cluster(true, &[CAPABILITY, SETS_OWNERS])
}

fn template(identity: bool) -> Value {
    let container = json!({"image": {"name": "a"}, "resources": {"cpus": 0.1, "mem": 32}, "identity": identity});
    json!({"containers": [container], "network": {"cluster": {}}})
}

fn service(id: &str, template: &Value) -> Value {
    json!({"services": [{"id": id, "template": template}]})
}

fn principal(client: &Client, task: &TaskId) -> Option<String> {
    of_task((client.harness.state(), client.harness.cluster()), task).map(|it| it.to_string())
}

fn task_of(client: &Client, id: &str) -> TaskId {
    client.harness.instances(id)[0].tasks[0].id.clone()
}

#[test]
fn only_a_running_task_whose_definition_requests_it_has_an_identity() {
    let mut client = shop();
    client.apply("PUT /services", service("shop/eu/scheduler", &template(true)));
    client.apply("PUT /services", service("shop/web", &template(false)));
    client.apply(
        "PUT /jobs",
        json!({"jobs": [{"name": "shop.nightly", "template": template(true)}]}),
    );
    client.apply("POST /jobs/shop.nightly/start", json!({}));
    assert_eq!(principal(&client, &task_of(&client, "shop/web")), None);
    let of_job = client.harness.job_tasks("shop.nightly").remove(0);
    for (task, name) in [
        (task_of(&client, "shop/eu/scheduler"), "service:shop/eu/scheduler"),
        (of_job, "job:shop.nightly"),
    ] {
        assert_eq!(principal(&client, &task).as_deref(), Some(name));
        assert_eq!(namespace_of(name), Some("shop"));
        client.harness.report(&task, TaskState::Failed, None);
        assert_eq!(principal(&client, &task), None);
    }
    for name in ["ann", "service:shop", "job:shop", "namespace:shop", "sso:service:shop/a"] {
        assert_eq!(namespace_of(name), None, "{name}");
    }
}

#[test]
fn an_identity_ends_when_its_host_is_lost() {
    let mut client = shop();
    client.apply("PUT /services", service("shop/scheduler", &template(true)));
    let (task, agent) =
        (task_of(&client, "shop/scheduler"), client.harness.instances("shop/scheduler")[0].agent);
    let session = client.harness.cluster().agents[&agent].session().expect("connected");
    client.harness.call(statemachine::agent::Disconnect {
        agent,
        session,
        cause: statemachine::agent::Cause::Closed,
    });
    assert!(principal(&client, &task).is_some(), "an agent may restart");
    client.harness.pass_ms(3_600_000);
    assert_eq!(principal(&client, &task), None);
}

#[test]
fn its_task_names_the_files_and_runs_only_on_an_agent_that_renews_them() {
    let mut client = shop();
    client.apply("PUT /services", service("shop/scheduler", &template(true)));
    let task = client.render("shop/scheduler").launch.expect("a launch").task_infos.remove(0);
    let message = LaunchMessage::of(&task, None).expect("a message");
    assert_eq!((message.identity, message.mounts.get(&0)), (Some(0), Some(&Mount::Stored)));
    let variables = task.command.and_then(|it| it.environment).expect("variables").variables;
    let value =
        |name: &str| variables.iter().find(|it| it.name == name).and_then(|it| it.value.as_deref());
    assert_eq!(value("MESOLITH_TOKEN"), Some("file:///run/mesolith/token"));
    assert_eq!(value("MESOLITH_NAMESPACE"), Some("shop"));

    let mut client = cluster(true, &[CAPABILITY]);
    client.apply("PUT /services", service("shop/scheduler", &template(true)));
    assert!(client.harness.instances("shop/scheduler").is_empty());
}

#[test]
fn only_an_operator_or_an_administrator_defines_one() {
    let acls = r#"{"change_quorum":[{"principals":{"type":"NONE"},"masters":{"type":"ANY"}}]}"#;
    let by_acls = Rights::new(Some(Arc::new(acls.parse().expect("valid ACLs"))), Some("ci".into()));
    let mut client = shop();
    client.permissions = by_acls.clone();
    client.apply("PUT /services", service("shop/web", &template(false)));
    let identity = member("service:shop/a", "other", false).with_identity_of("shop".into());
    for rights in [by_acls, identity, member("vic", "shop", false), member("bob", "blog", true)] {
        client.permissions = rights;
        assert_eq!(client.send("PUT /services", service("shop/web", &template(true))).0, 403);
        assert_eq!(
            client
                .send(
                    "PUT /jobs",
                    json!({"jobs": [{"name": "shop.a", "template": template(true)}]})
                )
                .0,
            403
        );
    }
    client.permissions = Rights::ALL;
    client.apply("PUT /services", service("shop/web", &template(true)));
}

#[test]
fn an_identity_that_could_not_work_is_rejected() {
    let check = |mut client: Client, id: &str, template: Value, cause: &str| {
        client.permissions = Rights::ALL;
        let (status, body) = client.send("PUT /services", service(id, &template));
        assert!(status == 422 && body.to_string().contains(cause), "{status} {body}");
    };
    check(shop(), "web", template(true), "requires a namespace");
    check(cluster(false, &[CAPABILITY]), "shop/web", template(true), "mesolith init");
    for network in [json!("host"), json!({"cluster": {"internal": true}})] {
        let mut other = template(true);
        other["network"] = network;
        check(shop(), "shop/web", other, "its own address");
    }
    let mut covered = template(true);
    covered["containers"][0]["mounts"] =
        json!([{"path": "/run/mesolith/token", "source": {"host": "/dev/null"}}]);
    check(shop(), "shop/web", covered, "mount nothing there");
    let mut early = shop();
    early.harness.host.world.state.cluster.feature_level = FeatureLevel::CONDITIONS;
    check(early, "shop/web", template(true), "feature level");
}
