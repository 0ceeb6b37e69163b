//! Every API rejects what no agent can launch, unless it is stored already.

use std::sync::Arc;

use scheduler_core::model::{Scale, Spec};
use scheduler_core::testing::path;
use serde_json::{Value, json};

use super::{Client, error_paths};
use crate::Api;

fn parameters(text: &str) -> Value {
    let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| json!({"key": key, "value": value})).collect()
}

fn image(text: &str) -> Value {
    json!({"name": "a", "runtime": "docker", "parameters": parameters(text)})
}

fn service(field: &str, value: Value) -> Value {
    let mut container = json!({"image": {"name": "a"}, "resources": {"cpus": 1, "mem": 64}});
    container[field] = value;
    json!({"services": [{"id": "web", "template": {"containers": [container], "network": "host"}}]})
}

#[track_caller]
fn assert_rejected(api: Api, line: &str, body: &Value, field: &str) {
    let (_, response) = Client::new(api).send(line, body.clone());
    assert_eq!(error_paths(&response), [field], "{body}: {response}");
}

#[test]
fn every_api_names_the_wrong_parameter() {
    let cases = "cap-add=NET_ADMN|stop-signal=SIGTREM|ulimit=nofiles=1024|dns=nonsense|cap-ad=CHOWN|\
        sysctl=vm.max_map_count=262144|sysctl=kernel.core_pattern=x|sysctl=net.core.somaxconn=1|mount=type=bind|\
        sysctl=kernel.shmmax=1 ipc=host|domainname=a uts=host|ip=10.0.0.1|gpus=all|memory-swap=1m|volume=./a:/a|\
        log-opt=syslog-facility=moon log-driver=syslog";
    for case in cases.split('|') {
        let field = "/services(0)/template/containers(0)/image/parameters(0)";
        assert_rejected(
            Api::Workloads,
            "PUT /services?dryRun=true",
            &service("image", image(case)),
            field,
        );
        let mut docker = json!({"image": "a", "parameters": parameters(case)});
        let app = json!({"id": "web", "container": {"type": "DOCKER", "docker": docker}});
        assert_rejected(Api::Marathon, "POST /apps", &app, "/container/docker/parameters(0)");
        docker["type"] = "DOCKER".into();
        let job =
            json!({"name": "a", "command": "true", "schedule": "R//PT1H", "container": docker});
        assert_rejected(Api::Chronos, "POST /iso8601", &job, "/container/parameters(0)");
    }
}

#[test]
fn other_values_that_fail_every_launch_are_rejected() {
    let mount = |path: &str, source: Value| json!([{"path": path, "source": source}]);
    for (field, value, below) in [
        ("image", json!({"name": "nginx:"}), "/name"),
        ("image", image("entrypoint="), "/parameters(0)"),
        ("mounts", mount("/", json!({"host": "/a"})), "(0)"),
        ("mounts", mount("../a", json!({"host": "/a"})), "(0)"),
        ("mounts", mount("/a", json!({"host": "data/../.."})), "(0)"),
        (
            "mounts",
            mount("/a", json!({"external": {"name": "a", "driver": "local", "size": 1}})),
            "(0)",
        ),
        ("artifacts", json!([{"uri": "https://example.org/"}]), "(0)"),
        ("artifacts", json!([{"uri": "/a", "destination": "../a"}]), "(0)"),
        ("linux", json!({"ipc": {"mode": "shareParent", "shmSize": 1}}), "/ipc"),
    ] {
        let expected = format!("/services(0)/template/containers(0)/{field}{below}");
        assert_rejected(Api::Workloads, "PUT /services", &service(field, value), &expected);
    }
}

#[test]
fn what_some_agent_can_launch_is_accepted() {
    let given = "link=db log-driver=gelf sysctl=net.core.somaxconn=1 ip=10.0.0.1 net=blue memory-swap=64m \
        volume=a/b:/a volume-driver=nfs";
    Client::new(Api::Workloads).apply("PUT /services", service("image", image(given)));
}

#[test]
fn a_stored_definition_can_be_scaled_and_removed() {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT /services", service("image", image("dns=10.0.0.1")));
    let current = |client: &Client| {
        client.harness.state().service(&path("/web")).map(|service| service.current.clone())
    };
    let mut spec = Spec::clone(&current(&client).expect("stored").spec);
    Arc::make_mut(&mut spec.template).containers[0].image =
        serde_json::from_value(image("dns=nonsense")).expect("an image");
    client.harness.deploy("/web", spec, Scale::Count(1));
    let mut scaled = service("image", image("dns=nonsense"));
    scaled["services"][0]["instances"] = 2.into();
    client.apply("PUT /services?force=true", scaled);
    assert_eq!(
        client.send("PUT /services?force=true", service("image", image("dns=other"))).0,
        422
    );
    client.api = Api::Marathon;
    client.apply("PUT /apps/web?force=true", json!({"instances": 3}));
    assert_eq!(current(&client).expect("stored").scale, Scale::Count(3));
    client.apply("DELETE /apps/web?force=true", Value::Null);
    assert!(current(&client).is_none());
}
