//! A member's framework can do nothing that a member's service cannot.

use platform_state::Sealed;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::test_runner::RngSeed;
use protocol::json::{from_slice, to_vec};
use protocol::v1::offer::Operation;
use protocol::v1::offer::operation::LaunchGroup;
use protocol::v1::{ContainerInfo, TaskInfo};
use scheduler_admission::json::Fields;
use scheduler_core::services::Command;
use serde_json::{Value, json};
use statemachine::framework::Tenant;
use statemachine::{AgentId, FrameworkId};
use task_launch::{CAPABILITY, LaunchMessage};

use super::namespaces::member;
use super::restrictions::client;
use super::{Client, request};
use crate::frameworks::{Admission, check_conversion, claim};
use crate::{Api, Attachment, Call, Request};

/// A part of a `TaskInfo`, and the part of a service's container that asks for the same. `null` means that no service can.
type Feature = (Value, Value);

fn shop() -> (Client, FrameworkId) {
    let mut client = client(&[&[CAPABILITY]]);
    client.harness.join_network();
    for name in ["shop", "blog"] {
        client.apply(&format!("PUT /namespaces/{name}"), json!({}));
        let repository = format!("{name}/app").into();
        let id = format!("sha256:{:064x}", 1).into();
        let push = platform_state::images::Command::PushImage {
            repository,
            tag: "1".into(),
            id,
            layers: [].into(),
        };
        client.harness.request(&Command::Platform(push.into())).expect("an image");
        for secret in ["password", "registry-example.com"] {
            let value = Some(Sealed { key: 1, bytes: "x".into() });
            let attachment = Some(Attachment::Secret { bytes: 1, value, same_as: None });
            let request =
                Request { attachment, ..request(&format!("PUT /secrets/{name}/{secret}")) };
            let call = Call { api: Api::Workloads, request, body: &[], key: None };
            let prepared = crate::prepare(client.context(), call, &client.ports).expect("a secret");
            assert!(client.decide(*prepared).is_some_and(|response| response.status < 300));
        }
    }
    let mut subscribe = client.harness.host.world.subscription(None, &["shop"]);
    subscribe.description.tenant = client.harness.state().platform.namespaces.tenant("shop");
    let framework = FrameworkId(client.harness.cluster().cluster.frameworks);
    client.harness.call(subscribe);
    client.permissions = member("ann", "shop", true);
    (client, framework)
}

fn admission(client: &Client, framework: FrameworkId) -> Admission<'_> {
    let cluster = client.harness.cluster();
    let framework = &*cluster.frameworks[&framework];
    let (tenant, agent) = (framework.tenant().expect("a tenant"), &*cluster.agents[&AgentId(0)]);
    Admission { context: client.context(), framework, tenant, agent: Some(agent) }
}

/// Merges objects, and joins arrays.
fn merge(into: &mut Value, part: &Value) {
    match (into, part) {
        (Value::Object(into), Value::Object(part)) => {
            for (key, value) in part {
                merge(into.entry(key).or_insert(Value::Null), value);
            }
        }
        (Value::Array(into), Value::Array(part)) => into.extend(part.iter().cloned()),
        (into, part) => *into = part.clone(),
    }
}

fn scalar(name: &str, value: f64) -> Value {
    json!({"name": name, "type": "SCALAR", "scalar": {"value": value}})
}

fn reference(name: &str) -> Value {
    json!({"type": "REFERENCE", "reference": {"name": name}})
}

fn base(image: Option<&str>, is_docker: bool) -> Feature {
    let mut task = json!({
        "name": "t", "task_id": {"value": "t"}, "agent_id": {"value": "a"}, "command": {"value": "serve"},
        "resources": [scalar("cpus", 0.1), scalar("mem", 32.0)], "container": {"type": "MESOS"},
    });
    let mut container =
        json!({"command": {"shell": "serve"}, "resources": {"cpus": 0.1, "mem": 32}});
    if let Some(name) = image {
        container["image"] =
            json!({"name": name, "runtime": if is_docker { "docker" } else { "mesos" }});
        task["container"] = if is_docker {
            json!({"type": "DOCKER", "docker": {"image": name}})
        } else {
            json!({"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": name}}}})
        };
    }
    (task, container)
}

fn mounts() -> Vec<Feature> {
    let mut sources = Vec::new();
    for path in ["/", "/etc/shadow", "/etc/localtime", "/var/run/docker.sock", "../other", "data"] {
        sources.push((json!({"host_path": path}), json!({"host": path})));
        sources.push((
            json!({"source": {"type": "HOST_PATH", "host_path": {"path": path}}}),
            json!({"host": path}),
        ));
    }
    for name in
        ["shop/password", "blog/password", "shop/../blog/password", "shop/registry-example.com"]
    {
        sources.push((
            json!({"source": {"type": "SECRET", "secret": reference(name)}}),
            json!({"secret": name}),
        ));
    }
    for (name, driver) in [("shop_cache", "local"), ("blog_cache", "local"), ("shop_cache", "nfs")]
    {
        let volume = json!({"source": {"type": "DOCKER_VOLUME", "docker_volume": {"name": name, "driver": driver}}});
        sources
            .push((volume, json!({"external": {"name": name, "driver": driver, "shared": true}})));
    }
    let shared = json!({"path": "/etc/localtime", "mount_propagation": {"mode": "BIDIRECTIONAL"}});
    sources.push((json!({"source": {"type": "HOST_PATH", "host_path": shared}}), Value::Null));
    sources.push((json!({"image": {"type": "DOCKER", "docker": {"name": "a"}}}), Value::Null));
    let feature = |(index, (mut volume, source)): (usize, Feature)| {
        let path = format!("/mnt/{index}");
        merge(&mut volume, &json!({"container_path": path, "mode": "RW"}));
        let own = if source.is_null() {
            source
        } else {
            json!({"mounts": [{"path": path, "source": source}]})
        };
        (json!({"container": {"volumes": [volume]}}), own)
    };
    sources.into_iter().enumerate().map(feature).collect()
}

fn docker_features() -> Vec<Feature> {
    let parameters = "cap-add=SYS_ADMIN cap-add=CHOWN pid=host network=host volume=/:/host device=/dev/sda user=7 env=HOME \
                      security-opt=seccomp=unconfined ulimit=nofile=64 sysctl=kernel.shmmax=1 publish=80:80 init=true";
    let parameter = |(key, value): (&str, &str)| {
        let list = json!({"parameters": [{"key": key, "value": value}]});
        (json!({"container": {"docker": list}}), json!({"image": list}))
    };
    let mut all: Vec<Feature> =
        parameters.split_whitespace().filter_map(|it| it.split_once('=')).map(parameter).collect();
    all.push((
        json!({"container": {"docker": {"privileged": true}}}),
        json!({"image": {"privileged": true}}),
    ));
    let named =
        json!({"network": "USER", "parameters": [{"key": "net", "value": "mesolith-cluster"}]});
    all.push((json!({"container": {"docker": named}}), json!({})));
    for docker in [
        json!({"network": "HOST"}),
        json!({"network": "BRIDGE"}),
        json!({"volume_driver": "nfs"}),
        json!({"port_mappings": [{"host_port": 22, "container_port": 22}]}),
    ] {
        all.push((json!({"container": {"docker": docker}}), Value::Null));
    }
    all
}

fn features() -> Vec<Feature> {
    let linux = |given: Value| json!({"container": {"linux_info": given}});
    let mut all = mounts();
    for (index, name) in
        ["shop/password", "blog/password", "shop/absent", "password"].into_iter().enumerate()
    {
        let key = format!("V{index}");
        let variable = json!({"name": key, "type": "SECRET", "secret": reference(name)});
        all.push((
            json!({"command": {"environment": {"variables": [variable]}}}),
            json!({"environment": {key: {"secret": name}}}),
        ));
    }
    all.extend([
        (json!({"command": {"user": "nobody"}}), json!({"user": "nobody"})),
        (
            json!({"command": {"uris": [{"value": "/etc/shadow"}]}}),
            json!({"artifacts": [{"uri": "/etc/shadow"}]}),
        ),
        (json!({"container": {"tty_info": {}}}), json!({"tty": true})),
        (json!({"limits": {"mem": {"value": 64}}}), json!({"limits": {"mem": {"atMost": 64}}})),
        (
            linux(json!({"seccomp": {"unconfined": true}})),
            json!({"linux": {"seccomp": {"unconfined": true}}}),
        ),
        (
            linux(json!({"ipc_mode": "SHARE_PARENT"})),
            json!({"linux": {"ipc": {"mode": "shareParent"}}}),
        ),
    ]);
    let value = json!({"name": "S", "type": "SECRET", "secret": {"type": "VALUE", "value": {"data": "eA=="}}});
    let others = [
        linux(json!({"share_pid_namespace": true})),
        linux(json!({"effective_capabilities": {"capabilities": ["SYS_ADMIN"]}})),
        linux(json!({"bounding_capabilities": {"capabilities": ["SYS_ADMIN"]}})),
        json!({"container": {"rlimit_info": {"rlimits": [{"type": "RLMT_RTPRIO"}]}}}),
        json!({"container": {"network_infos": [{"name": "backbone"}]}}),
        json!({"container": {"network_infos": [{"name": "mesolith-cluster", "labels": {"labels": [{"key": "a"}]}}]}}),
        json!({"command": {"environment": {"variables": [value]}}}),
        json!({"health_check": {"type": "COMMAND", "command": {"value": "a", "user": "root"}}}),
        json!({"resources": [{"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 22, "end": 22}]}}]}),
        json!({"resources": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}, "revocable": {}}]}),
        json!({"executor": {"executor_id": {"value": "e"}, "command": {"value": "a"}}}),
        json!({"task_id": {"value": "blog_web.instance-0199c1f2-7a10-7000-8000-1c2d3e3f2a91._app.1"}}),
        json!({"data": "eA=="}),
    ];
    all.extend(others.map(|part| (part, Value::Null)));
    all
}

/// Generates a task, and the container that asks for the same.
fn tasks(is_docker: bool) -> impl Strategy<Value = Feature> {
    let pushed = [
        "mesolith.internal/shop/app:1",
        "mesolith.internal/blog/app:1",
        "mesolith.internal/shop/app:2",
    ];
    let images = [None, Some("nginx"), Some("nginx"), Some("nginx"), Some("nginx")];
    let images: Vec<_> = images.into_iter().chain(pushed.map(Some)).collect();
    let own = if is_docker { docker_features() } else { Vec::new() };
    let all: Vec<Feature> = features().into_iter().chain(own).collect();
    let images = select(images)
        .prop_filter("a DOCKER container has an image", move |it| it.is_some() || !is_docker);
    (images, subsequence(all, 0..=2)).prop_map(move |(image, chosen)| {
        let (mut task, mut container) = base(image, is_docker);
        for (of_task, of_container) in &chosen {
            merge(&mut task, of_task);
            merge(&mut container, of_container);
        }
        (task, if chosen.iter().any(|(_, own)| own.is_null()) { Value::Null } else { container })
    })
}

/// Returns the launch of a member's service with this template, if that is admitted.
fn service(client: &mut Client, framework: FrameworkId, template: &Value) -> Option<Operation> {
    // It would hold the only offer.
    client.harness.call(statemachine::framework::Teardown { framework });
    let containers = template["containers"].as_array()?;
    if containers.iter().any(Value::is_null) {
        return None;
    }
    let (status, _) = client
        .send("PUT /services", json!({"services": [{"id": "shop/web", "template": template}]}));
    (status < 300).then(|| {
        for _ in 0..20 {
            if client.harness.instances("shop/web").is_empty() {
                client.harness.run(1, |_| ());
            }
        }
        client.render("shop/web")
    })
}

/// Returns everything that decides what a task can reach, without what only names it.
fn reach(task: &TaskInfo) -> (ContainerInfo, Option<String>, LaunchMessage) {
    let mut container = task.container.clone().expect("a container");
    container.hostname = None;
    let of_mesos =
        container.mesos.iter_mut().flat_map(|it| &mut it.image).flat_map(|it| &mut it.docker);
    let mut images: Vec<&mut String> = of_mesos.map(|it| &mut it.name).collect();
    if let Some(docker) = &mut container.docker {
        docker.parameters.retain(|it| !it.value.starts_with("MESOS_TASK_ID="));
        images.push(&mut docker.image);
    }
    for image in images {
        image.truncate(image.find('@').unwrap_or(image.len()));
    }
    let command = task.command.as_ref().expect("a command");
    assert!(command.uris.is_empty() && task.executor.is_none());
    let own = LaunchMessage::of(task, None).expect("a message");
    assert!(own.is_confined && own.workload.is_some());
    let LaunchMessage { principal, secret_variables, pull_secret, mounts, .. } = own;
    let message = LaunchMessage {
        principal,
        secret_variables,
        pull_secret,
        mounts,
        ..LaunchMessage::default()
    };
    (container, command.user.clone(), message)
}

fn task_info(task: &Value) -> TaskInfo {
    from_slice(task.to_string().as_bytes()).expect("a task")
}

fn resources() -> impl Strategy<Value = (Value, bool)> {
    let names = select(vec![("disk", true), ("disk", true), ("cpus", true), ("licenses", false)]);
    let labels = select(vec![("purpose", true), ("purpose", true), ("marathon_task_id", false)]);
    let ids = select(vec![("data-0", true), ("blog_web#data#0199c1f2#0", false), ("..", false)]);
    (names, labels, ids, select(vec!["ann", "namespace:shop", "namespace:blog@1"])).prop_map(|(name, label, id, principal)| {
        let mut resource = scalar(name.0, 8.0);
        let labels = json!({"labels": [{"key": label.0, "value": "x"}]});
        resource["reservations"] = json!([{"type": "DYNAMIC", "role": "shop", "principal": principal, "labels": labels}]);
        let volume = json!({"container_path": "data", "mode": "RW"});
        resource["disk"] = json!({"persistence": {"id": id.0, "principal": principal}, "volume": volume});
        (resource, name.1 && label.1 && id.1)
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_task_is_admitted_and_rendered_like_a_service((task, container) in any::<bool>().prop_flat_map(tasks)) {
        let (mut client, framework) = shop();
        let admitted = admission(&client, framework).task(task_info(&task));
        let expected = service(&mut client, framework, &json!({"containers": [container], "network": {"cluster": {}}}));
        let expected = expected.map(|operation| reach(&operation.launch.expect("a LAUNCH").task_infos[0]));
        prop_assert_eq!(admitted.as_ref().ok().map(reach), expected, "{:?}", admitted);
    }

    #[test]
    fn a_custom_executor_is_admitted_and_rendered_like_a_service((mut task, container) in any::<bool>().prop_flat_map(tasks)) {
        // These belong to the task, whose executor alone acts on them.
        prop_assume!(["executor", "data", "limits"].iter().all(|field| task[field].is_null()));
        let (mut client, framework) = shop();
        let (command, own) = (task.extract("command"), task.extract("container"));
        task["executor"] = json!({"executor_id": {"value": "e"}, "command": command, "container": own, "resources": task["resources"]});
        let admitted = admission(&client, framework).task(task_info(&task)).map(|task| {
            let executor = task.executor.expect("an executor");
            let message = task_launch::executor::message(&executor).expect("a message");
            let mut process = TaskInfo { command: executor.command, ..TaskInfo::default() };
            message.attach(task_launch::Form::Typed, &mut process, None);
            reach(&TaskInfo { container: executor.container, ..process })
        });
        let expected = service(&mut client, framework, &json!({"containers": [container], "network": {"cluster": {}}}));
        let expected = expected.map(|operation| reach(&operation.launch.expect("a LAUNCH").task_infos[0]));
        prop_assert_eq!(admitted.as_ref().ok(), expected.as_ref(), "{:?}", admitted);
    }

    #[test]
    fn a_task_group_is_admitted_and_rendered_like_a_pod(
        (task, mut container) in tasks(false),
        (part, is_plain) in select(vec![
            (json!({}), true),
            (json!({}), true),
            (json!({"container": {"type": "MESOS", "network_infos": [{"name": "mesolith-cluster"}]}}), true),
            (json!({"container": {"type": "MESOS", "network_infos": [{"name": "backbone"}]}}), false),
            (json!({"container": {"type": "MESOS", "linux_info": {"ipc_mode": "SHARE_PARENT"}}}), false),
            (json!({"container": {"type": "MESOS", "volumes": [{"container_path": "/a", "host_path": "/", "mode": "RW"}]}}), false),
            (json!({"type": "CUSTOM", "command": {"value": "a"}}), false),
        ]),
    ) {
        // The validation of Mesos has rejected a task whose executor is not that of its group.
        prop_assume!(task["executor"].is_null());
        let (mut client, framework) = shop();
        let own = [scalar("cpus", 0.1), scalar("mem", 32.0), scalar("disk", 1.0)];
        let mut executor = json!({"type": "DEFAULT", "executor_id": {"value": "e"}, "resources": own});
        merge(&mut executor, &part);
        let group = json!({"executor": executor, "task_group": {"tasks": [task]}});
        let admitted = admission(&client, framework).group(from_slice(group.to_string().as_bytes()).expect("a group"));
        if !container.is_null() {
            container["name"] = "main".into();
        }
        let pod = json!({"containers": [container], "pod": {"resources": {"cpus": 0.1, "mem": 32}}, "network": {"cluster": {}}});
        let expected = service(&mut client, framework, &pod).filter(|_| is_plain).and_then(|operation| operation.launch_group);
        let reach = |group: &LaunchGroup| (group.executor.container.clone(), reach(&group.task_group.tasks[0]));
        prop_assert_eq!(admitted.as_ref().ok().map(reach), expected.as_ref().map(reach), "{:?}", admitted);
    }

    #[test]
    fn an_operation_converts_only_what_a_service_can_in_the_name_of_its_namespace(
        (resource, is_allowed) in resources(),
        kind in 0..6_usize,
    ) {
        let operations = [
            json!({"type": "RESERVE", "reserve": {"resources": [resource]}}),
            json!({"type": "UNRESERVE", "unreserve": {"resources": [resource]}}),
            json!({"type": "CREATE", "create": {"volumes": [resource]}}),
            json!({"type": "DESTROY", "destroy": {"volumes": [resource]}}),
            json!({"type": "GROW_VOLUME", "grow_volume": {"volume": resource, "addition": resource}}),
            json!({"type": "SHRINK_VOLUME", "shrink_volume": {"volume": resource, "subtract": {"value": 1}}}),
        ];
        let mut operation: Operation = from_slice(operations[kind].to_string().as_bytes()).expect("an operation");
        claim(&Tenant { namespace: "shop".into(), created_at: statemachine::Time(7) }, &mut operation);
        prop_assert_eq!(check_conversion(&mut operation).is_ok(), is_allowed);
        let text = String::from_utf8_lossy(&to_vec(&operation)).into_owned();
        prop_assert_eq!(text.matches("\"principal\"").count(), text.matches("\"namespace:shop@7\"").count());
    }
}

#[test]
fn a_refusal_names_each_field_with_its_remedy() {
    let (client, framework) = shop();
    let (mut task, _) = base(Some("nginx"), true);
    assert!(admission(&client, framework).task(task_info(&task)).is_ok());
    let volume = json!({"container_path": "/host", "host_path": "/", "mode": "RW"});
    merge(
        &mut task,
        &json!({"container": {"volumes": [volume], "docker": {"privileged": true}, "hostname": "a"}}),
    );
    let message = admission(&client, framework).task(task_info(&task)).expect_err("a refusal");
    let fields: Vec<_> =
        message.lines().filter_map(|line| Some(line.split_once(": ")?.0)).collect();
    assert_eq!(
        fields,
        ["container.hostname", "container.docker.privileged", "container.volumes[0]"]
    );
    assert!(message.contains("mesolith namespace share shop"), "{message}");
}

#[test]
fn a_namespace_with_a_framework_cannot_be_removed() {
    let mut client = client(&[&[CAPABILITY]]);
    client.apply("PUT /namespaces/shop", json!({}));
    let mut subscribe = client.harness.host.world.subscription(None, &["shop"]);
    subscribe.description.tenant = client.harness.state().platform.namespaces.tenant("shop");
    let framework = FrameworkId(client.harness.cluster().cluster.frameworks);
    client.harness.call(subscribe.clone());
    assert_eq!(client.send("DELETE /namespaces/shop", Value::Null).0, 409);
    client.harness.call(statemachine::framework::Teardown { framework });
    client.apply("DELETE /namespaces/shop", Value::Null);
    client.apply("PUT /namespaces/shop", json!({}));
    assert!(client.harness.scheduler.protect(client.harness.cluster(), &subscribe.into()).is_err());
}
