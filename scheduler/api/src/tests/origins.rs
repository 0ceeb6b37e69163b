//! The stored origin of a definition, across clients.

use scheduler_core::model::{Origin, Service, Spec};
use scheduler_core::testing::path;
use serde_json::{Value, json};

use super::Client;
use crate::Api;

const UP: &str = "PUT groups/shop?origin=compose";

/// With a grace period, it has everything that a Compose service has.
fn web(grace_period: Option<u32>) -> Value {
    json!({"services": [{"id": "/shop/web", "template": {"network": "host", "containers": [{
        "command": {"entrypoint": ["serve"]}, "image": {"name": "web", "runtime": "docker"},
        "resources": {"cpus": 1, "mem": 128}, "limits": {}, "killGracePeriod": grace_period,
    }]}}]})
}

fn stored(client: &Client) -> &Service {
    &client.harness.state().services[&path("shop/web")]
}

/// Runs a project whose definition is stored without an origin.
fn without_origin(body: Value) -> Client {
    let mut translator = Client::new(Api::Workloads);
    translator.apply(UP, body);
    let version = &stored(&translator).current;
    let mut client = Client::new(Api::Workloads);
    let mut spec = Spec { origin: None, ..Spec::clone(&version.spec) };
    scheduler_core::stored::imply_origin(&mut spec);
    client.harness.deploy("shop/web", spec, version.scale);
    client.harness.run(8, |_| ());
    client
}

#[test]
fn a_grace_period_does_not_turn_a_typed_service_into_one_of_compose() {
    for route in ["PUT services", "PUT groups/shop"] {
        for mut client in [Client::new(Api::Workloads), without_origin(web(None))] {
            client.apply(route, web(Some(5)));
            let spec = &stored(&client).current.spec;
            assert!(!spec.lifecycle.keeps_containers && !spec.is_compose(), "{route}");
        }
    }
}

#[test]
fn a_project_without_an_origin_keeps_its_containers() {
    let mut client = without_origin(web(Some(5)));
    client.apply("PUT groups/shop", web(Some(6)));
    assert!(stored(&client).needs_replicas() && stored(&client).current.spec.is_compose());
}

#[test]
fn no_client_makes_a_version_of_an_unchanged_definition() {
    let mut fresh = Client::new(Api::Workloads);
    fresh.apply(UP, web(Some(5)));
    for mut client in [fresh, without_origin(web(Some(5)))] {
        let before = (client.task_ids(), stored(&client).current.at);
        client.apply(UP, web(Some(5)));
        client.apply("PUT services", web(Some(5)));
        client.apply("PUT groups/shop", web(Some(5)));
        assert_eq!((client.task_ids(), stored(&client).current.at), before);
    }
}

#[test]
fn an_update_stores_the_origin_and_a_typed_edit_keeps_it() {
    let mut client = without_origin(web(Some(5)));
    for (route, seconds) in [(UP, 6), ("PUT services?force=true", 7)] {
        client.apply(route, web(Some(seconds)));
        assert_eq!(stored(&client).current.spec.origin, Some(Origin::Compose));
    }
    assert_eq!(client.send("PUT services?origin=helm", web(None)).0, 400);
}
