//! A definition of Marathon launches what it would launch there.

use std::collections::BTreeMap;
use std::sync::Arc;

use scheduler_admission::json::Fields;
use scheduler_core::model::Spec;
use scheduler_core::testing::path;
use serde_json::{Value, json};
use statemachine::resources::{Disk, DiskKind, DiskSource, Resource};

use super::{Client, error_paths};
use crate::Api;

fn variables(task: &Value) -> BTreeMap<&str, &str> {
    let all = task["command"]["environment"]["variables"].items().iter();
    all.map(|it| (it["name"].text(), it["value"].text())).collect()
}

fn bridged_pod() -> Value {
    json!({
        "id": "pod", "networks": [{"mode": "container/bridge"}], "environment": {"HOST": "x", "ENDPOINT_WEB": "1"},
        "containers": [{
            "name": "a", "resources": {"cpus": 0.1, "mem": 32}, "exec": {"command": {"shell": "a"}},
            "endpoints": [{"name": "web", "containerPort": 8080, "protocol": ["http"]}],
        }],
    })
}

fn routed_app() -> Value {
    json!({
        "id": "web", "cmd": "a", "networks": [{"mode": "container", "name": "n"}],
        "uris": ["http://example.invalid/a.tar?version=2"],
    })
}

#[test]
fn a_bridged_pod_listens_on_its_container_port_behind_a_host_port() {
    let mut api = Client::new(Api::Marathon);
    api.apply("POST /pods", bridged_pod());
    let (group, port) =
        (&api.operation("pod")["launch_group"], api.harness.instances("pod")[0].ports[0]);
    let variables = variables(&group["task_group"]["tasks"][0]);
    assert_eq!((variables["ENDPOINT_WEB"], variables["EP_HOST_WEB"]), ("8080", &*port.to_string()));
    assert!(variables["HOST"].starts_with("node-"));
    assert_eq!(
        group["executor"]["container"]["network_infos"][0]["port_mappings"],
        json!([{"host_port": port, "container_port": 8080, "protocol": "tcp"}])
    );
}

#[test]
fn port_and_label_variables_have_marathons_names_and_order() {
    let mut api = Client::new(Api::Marathon);
    let mappings =
        json!([{"containerPort": 80, "name": "a-b"}, {"containerPort": 0}, {"hostPort": 31001}]);
    let mut app = routed_app();
    app.set("container", json!({"docker": {"image": "nginx"}, "portMappings": mappings}));
    app.set("labels", json!({"a.-b__c": "d"}));
    api.apply("POST /apps", app);
    let task = &api.operation("web")["launch"]["task_infos"][0];
    let variables = variables(task);
    let names = [
        "PORT",
        "PORTS",
        "PORT0",
        "PORT1",
        "PORT_A-B",
        "PORT_A_B",
        "PORT_31001",
        "MARATHON_APP_LABEL_A_B__C",
    ];
    assert_eq!(
        names.map(|it| variables[it]),
        ["31001", "31001,10000", "80", "10000", "80", "80", "31001", "d"]
    );
    let label = format!("MESOS_TASK_ID={}", task["task_id"]["value"].text());
    assert_eq!(
        task["container"]["docker"]["parameters"],
        json!([{"key": "label", "value": label}])
    );
}

#[test]
fn corrected_defaults_apply_to_new_services_and_restart_no_existing_one() {
    let apply = |api: &mut Client| {
        api.apply("PUT /apps/web?partialUpdate=false", routed_app());
        api.apply("PUT /pods/pod", bridged_pod());
        api.task_ids()
    };
    let (mut translator, mut api) = (Client::new(Api::Marathon), Client::new(Api::Marathon));
    apply(&mut translator);
    // The stored definitions have the former defaults: no port mapping, no extraction and no host port.
    for id in ["web", "pod"] {
        let version = &translator.harness.state().services[&path(id)].current;
        let mut spec = Spec::clone(&version.spec);
        let container = &mut Arc::make_mut(&mut spec.template).containers[0];
        if id == "web" {
            container.ports.clear();
            container.artifacts[0].extract = false;
        } else {
            container.ports[0].host = None;
            Arc::make_mut(&mut spec.needs).ports.clear();
        }
        api.harness.deploy(id, spec, version.scale);
    }
    api.harness.run(8, |_| ());
    let tasks = api.task_ids();
    assert_eq!((tasks.len(), apply(&mut api)), (2, tasks));
    assert_eq!(api.get("/apps/web")["app"]["container"]["portMappings"], json!([]));

    api.apply("PUT /apps/new", routed_app());
    let app = &api.get("/apps/new")["app"];
    let mapping = &app["container"]["portMappings"][0];
    assert_eq!((mapping["name"].text(), mapping.get("hostPort")), ("default", None));
    assert_eq!(app["fetch"][0]["extract"], true);
    assert_eq!(variables(&api.operation("new")["launch"]["task_infos"][0])["PORT0"], "10000");
}

#[test]
fn constraints_have_javas_syntax_and_compare_numbers() {
    let mut api = Client::new(Api::Marathon);
    let agent = api.harness.add_agent("cpus:8;mem:8192;ports:[1-9]", &[("level", "1")]);
    for (id, constraint) in
        [("a", ["hostname", "LIKE", "^(?!node-[01]).*"]), ("b", ["level", "IS", "1.0"])]
    {
        api.apply(
            "POST /apps",
            json!({"id": id, "cmd": "a", "instances": 2, "constraints": [constraint]}),
        );
        let agents: Vec<_> = api.harness.instances(id).iter().map(|it| it.agent).collect();
        assert_eq!(agents, [agent; 2]);
    }
}

#[test]
fn volume_constraints_select_the_disk() {
    let mut api = Client::new(Api::Marathon);
    let mut register = api.harness.host.world.hello(None, "cpus:8;mem:8192");
    for (root, size) in [("/mnt/hdd", "disk:100"), ("/mnt/ssd", "disk:200")] {
        let source = Some(DiskSource { kind: DiskKind::Mount, payload: root.into() });
        let disk = Some(Arc::new(Disk { source, persistence: None, volume: Vec::new().into() }));
        let plain = statemachine::testing::resources(size);
        register
            .description
            .resources
            .add(&Resource { disk, ..plain.iter().next().expect("a disk").clone() });
    }
    api.harness.call(register);
    let app = |kind: &str, constraint: [&str; 3]| {
        let persistent = json!({"type": kind, "size": 10, "constraints": [constraint]});
        json!({"id": "db", "cmd": "a", "ports": [], "container": {"volumes": [{"containerPath": "d", "persistent": persistent}]}})
    };
    for (kind, constraint) in [
        ("root", ["path", "LIKE", "a"]),
        ("mount", ["rack", "LIKE", "a"]),
        ("mount", ["path", "LIKE", "("]),
    ] {
        let (_, body) = api.send("POST /apps", app(kind, constraint));
        assert_eq!(error_paths(&body), ["/container/volumes(0)/persistent/constraints(0)"]);
    }
    api.apply("POST /apps", app("mount", ["path", "LIKE", ".*ssd"]));
    let agent = &api.harness.cluster().agents[&api.harness.instances("db")[0].agent];
    let volume = agent.total.iter().find(|it| it.volume_id().is_some()).expect("a volume");
    let source = volume.disk.as_ref().and_then(|it| it.source.as_ref()).expect("a source");
    assert_eq!(source.payload, "/mnt/ssd");
}

#[test]
fn numbers_and_text_are_converted_to_the_type_of_their_field() {
    let mut api = Client::new(Api::Marathon);
    let app = json!({
        "id": 123, "cmd": true, "user": 1000, "cpus": "0.50", "mem": "0x40", "requirePorts": "False",
        "env": {"PYTHON": "3.10"}, "resourceLimits": {"cpus": "1.50"},
        "unreachableStrategy": {"expungeAfterSeconds": i64::MAX},
        "healthChecks": [{"maxConsecutiveFailures": i32::MAX}],
    });
    api.apply("PUT /apps", json!([app]));
    let app = &api.get("/apps/123")["app"];
    let fields = [
        "/cmd",
        "/user",
        "/cpus",
        "/mem",
        "/env/PYTHON",
        "/resourceLimits/cpus",
        "/healthChecks/0/maxConsecutiveFailures",
    ];
    assert_eq!(
        json!(fields.map(|it| app.pointer(it))),
        json!(["true", "1000", 0.5, 64.0, "3.10", 1.5, i32::MAX])
    );
}
