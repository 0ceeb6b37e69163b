//! The launch message of a service's tasks, and the choice of its form.

use protocol::v1::TaskInfo;
use scheduler_core::testing::Harness;
use serde_json::json;
use task_launch::{CAPABILITY, Form, LaunchMessage};

use super::{AGENT, Client};
use crate::Api;

/// Returns the client of a cluster with one agent, which has a further capability.
fn client(api: Api, capability: i32) -> Client {
    let mut harness = Harness::new(&[]);
    let mut register = harness.host.world.hello(None, AGENT);
    register.description.capabilities = register.description.capabilities.with(capability);
    harness.call(register);
    Client { harness, ..Client::new(api) }
}

fn launched(client: &Client, id: &str) -> (TaskInfo, LaunchMessage) {
    let task = client.render(id).launch.expect("a launch").task_infos.remove(0);
    let message = LaunchMessage::of(&task, None).expect("a message");
    (task, message)
}

#[test]
fn the_typed_form_needs_the_capability() {
    for (capability, form) in [(CAPABILITY, Form::Typed), (1, Form::Mesos)] {
        let mut client = client(Api::Workloads, capability);
        client.apply("PUT /namespaces/shop", json!({}));
        let container = json!({"image": {"name": "nginx"}, "resources": {"cpus": 0.1, "mem": 32}});
        let template = json!({"containers": [container], "network": {"bridge": {}}});
        client.apply(
            "PUT /services",
            json!({"services": [{"id": "shop/web", "template": template}]}),
        );
        let (task, message) = launched(&client, "shop/web");
        assert_eq!((Form::of(&task), message.principal.as_deref()), (form, Some("namespace:shop")));
        assert_eq!(json!(task.labels)["labels"][0]["key"], "mesolith.principal");
        assert!(scheduler_render::is_confined(&protocol::pb::to_vec(&task)));
    }
}

#[test]
fn marathons_variables_yield_to_the_image_only_in_a_typed_definition() {
    let mut client = client(Api::Workloads, CAPABILITY);
    let container = json!({
        "image": {"name": "nginx"}, "resources": {"cpus": 0.1, "mem": 32}, "environment": {"MARATHON_APP_ID": "own"},
    });
    let service = json!({"id": "typed", "template": {"containers": [container]}});
    client.apply("PUT /services", json!({"services": [service]}));
    let defaults = launched(&client, "typed").1.default_variables;
    let names = ["HOST", "MARATHON_APP_VERSION", "MARATHON_APP_ID", "MESOS_TASK_ID"];
    assert_eq!(names.map(|name| defaults.contains(name)), [true, true, false, false]);

    client.api = Api::Marathon;
    client.apply("POST /apps", json!({"id": "app", "container": {"docker": {"image": "nginx"}}}));
    let (task, message) = launched(&client, "app");
    assert_eq!((Form::of(&task), message.default_variables.len()), (Form::Typed, 0));
}
