//! What the CLI of release 0.3.0 can read and replace.

use serde_json::{Value, json};

use super::{Client, request};
use crate::{Api, Call, Request};

fn released(line: &str) -> Request {
    Request { headers: vec![("content-type", "application/json".into())], ..request(line) }
}

/// A definition that has only keys of that release. Its variables are named like the objects that are pruned.
fn plain() -> Value {
    let volume = json!({"group": "/shop", "name": "data", "size": 10, "exclusive": true});
    json!({"id": "/shop/db", "template": {"network": "host", "containers": [{
        "command": {"entrypoint": ["serve"]},
        "image": {"name": "db", "runtime": "docker"},
        "resources": {"cpus": 1, "mem": 128},
        "environment": {"group": "a", "seed": "b"},
        "mounts": [{"path": "/data", "source": {"group": volume}}],
        "healthChecks": [{
            "probe": {"image": {"retries": 2}}, "interval": 1, "timeout": 1, "gracePeriod": 1, "maxFailures": 2,
        }],
    }]}})
}

fn with(pointer: &str, key: &str, value: Value) -> Value {
    let mut definition = plain();
    definition.pointer_mut(pointer).expect("it exists")[key] = value;
    definition
}

fn deployed(definition: &Value) -> Client {
    let mut client = Client::new(Api::Workloads);
    client.apply("PUT services", json!({"services": [definition]}));
    client
}

fn read(client: &Client) -> [Value; 2] {
    let response = crate::read(client.context(), client.api, released("GET services/shop/db"));
    let body: Value = serde_json::from_slice(&response.body).expect("JSON");
    [body["template"].clone(), body["spec"].clone()]
}

fn replace(client: &Client, definition: &Value) -> Result<(), String> {
    let body = json!({"services": [definition]}).to_string();
    let request = released("PUT services?force=true");
    let call = Call { api: client.api, request, body: body.as_bytes(), key: None };
    let prepared = crate::prepare(client.context(), call, &client.ports);
    prepared.map(drop).map_err(|response| String::from_utf8_lossy(&response.body).into_owned())
}

const CONTAINER: &str = "/template/containers/0";
const VOLUME: &str = "/template/containers/0/mounts/0/source/group";

#[test]
fn later_keys_are_hidden_only_from_that_cli() {
    let whole = deployed(&plain()).get("services/shop/db");
    let expected = [whole["template"].clone(), whole["spec"].clone()];
    assert_eq!(read(&deployed(&plain())), expected);
    for (pointer, key, value) in [
        (CONTAINER, "preStop", json!([{"command": ["save"]}])),
        (VOLUME, "origin", json!("/home/data")),
        ("/template/containers/0/healthChecks/0", "retries", json!(2)),
    ] {
        let mut client = deployed(&with(pointer, key, value.clone()));
        assert_eq!(read(&client), expected, "{key}");
        assert_eq!(client.get("services/shop/db").pointer(pointer).expect("it exists")[key], value);
    }
}

#[test]
fn that_cli_cannot_drop_a_setting_that_it_cannot_see() {
    let hooked = deployed(&with(CONTAINER, "preStop", json!([{"command": ["save"]}])));
    assert!(replace(&hooked, &plain()).is_err_and(|error| error.contains("'preStop'")));
    let local = deployed(&with(VOLUME, "origin", json!("/home/data")));
    assert_eq!(replace(&local, &plain()), Ok(()));
    let elsewhere = with(VOLUME, "name", json!("other"));
    assert!(replace(&local, &elsewhere).is_err_and(|error| error.contains("'origin'")));
    assert_eq!(replace(&deployed(&plain()), &elsewhere), Ok(()));
}
