//! Tests of the conversion of `ContainerInfo`.

use container_model::{HostPath, NamedVolume, Seccomp, Ulimit};
use protocol::v1::r_limit_info::{RLimit, r_limit};
use serde_json::{Value, json};

use super::*;
use crate::container::settings::Source;

fn converted(info: &Value) -> Result<Container, String> {
    let info = Some(protocol::json::from_slice(info.to_string().as_bytes()).expect("a container"));
    let resources = protocol::resource::parse("ports:[31001-31003]", "*").expect("resources");
    let mut container = Container { info, ..Container::default() };
    container.share.resources = resources;
    container.read_settings(Some(&["ignored".to_owned()])).map(|()| container)
}

fn translated(mut docker: Value, networks: &[&str]) -> Result<Container, String> {
    docker["image"] = json!("a");
    let networks: Vec<_> = networks.iter().map(|name| json!({ "name": name })).collect();
    converted(&json!({ "type": "DOCKER", "docker": docker, "network_infos": networks }))
}

fn parameters(text: &str) -> Value {
    let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
    json!({ "parameters": pairs.map(|(key, value)| json!({ "key": key, "value": value })).collect::<Value>() })
}

#[test]
fn harmless_parameters_change_nothing() {
    let given = parameters(
        "label=a=b log-driver=local rm= restart=no memory=0 security-opt=apparmor=docker-default ignored=1",
    );
    assert_eq!(
        translated(given, &[]).expect("accepted").settings,
        translated(json!({}), &[]).expect("accepted").settings
    );
}

#[test]
fn invalid_and_unsupported_parameters_are_rejected_by_name() {
    let cases = "label-file=a link=db log-driver=gelf restart=always tmpfs= tmpfs=/ tmpfs=run tmpfs=/a/.. tmpfs=/proc \
                 tmpfs=/mnt/mesos/sandbox/a tmpfs=/a:suid tmpfs=/a:size=0 tmpfs=/a:size=m tmpfs=/a:size=99999999999g \
                 memory=nan memory=-5 cpus=inf ulimit=nofile=2:1 ulimit=moon=1 cap-add=MOON device=null volume=a:b \
                 volume=/a:/b:moon mount=type=bind,src=a,dst=/b sysctl=net/../vm=1 sysctl=net..a=1 pid=container:a \
                 net=container:a publish=a publish=host:1:2 publish=1-3:1-2 gpus=all runtime=nvidia \
                 dns=a workdir=a stop-signal=MOON init=yes env==a \
                 security-opt=apparmor=custom ip=10.0.0.1 name=-a name=a/b stop-timeout=5s stop-timeout=";
    for case in cases.split(' ') {
        let error = translated(parameters(case), &[]).expect_err(case);
        let (key, _) = case.split_once('=').expect("a key");
        assert!(error.starts_with(&format!("Docker parameter '{key}' ")), "{error}");
    }
}

#[test]
fn capabilities_and_signals_have_the_kernels_numbers() {
    for capability in caps::all() {
        let container = translated(parameters(&format!("cap-add={capability}")), &[]);
        assert_eq!(container.expect("known").settings.security.cap_add, capability.bitmask());
    }
    for signal in nix::sys::signal::Signal::iterator() {
        assert_eq!(container_model::signal(signal.as_str()), Some(signal as i32));
    }
}

#[test]
fn parameters_and_the_fields_of_mesos_give_the_same_settings() {
    let given = parameters(
        "ulimit=core=1:-1 pid=host ipc=host security-opt=seccomp=own tty= hostname=h pull=always shm-size=2m \
         volume=/a:/b:ro,shared mount=src=v,dst=/c,volume-opt=k=w volume-driver=nfs",
    );
    let mut own = translated(given, &[]).expect("accepted").settings;
    let bind = json!({"path": "/a", "mount_propagation": {"mode": "BIDIRECTIONAL"}});
    let named = json!({"name": "v", "driver": "nfs", "driver_options": {"parameter": [{"key": "k", "value": "w"}]}});
    let info = json!({
        "type": "DOCKER", "hostname": "h", "tty_info": {}, "docker": {"image": "a", "force_pull_image": true},
        "rlimit_info": {"rlimits": [{"type": "RLMT_CORE", "soft": 1, "hard": u64::MAX}]},
        "linux_info": {
            "share_pid_namespace": true, "ipc_mode": "SHARE_PARENT", "shm_size": 2,
            "seccomp": {"profile_name": "own", "unconfined": false},
        },
        "volumes": [
            {"container_path": "/b", "mode": "RO", "source": {"type": "HOST_PATH", "host_path": bind}},
            {"container_path": "/c", "mode": "RW", "source": {"type": "DOCKER_VOLUME", "docker_volume": named}},
        ],
    });
    // These are resolved in the image, the terminal and the volumes.
    let options = &mut own.options;
    (options.force_pull, options.process.has_tty, options.mounts.default_driver) =
        (None, None, None);
    assert_eq!(own, converted(&info).expect("accepted").settings);
    assert!(own.security.shares_pids && own.security.shares_ipc && own.terminal.is_some());
    assert_eq!(own.security.seccomp, Some(Seccomp::Profile("own".into())));
    assert_eq!(
        own.volumes[0].source,
        Source::Host(HostPath { path: "/a".into(), is_shared: true })
    );
    assert!(!own.image.expect("an image").may_be_cached);
}

#[test]
fn a_variable_follows_those_of_the_command() {
    let container = translated(parameters("env=A=b"), &[]).expect("accepted");
    assert_eq!(container.command.environment.expect("variables").variables[0].value(), "b");
}

#[test]
fn a_relative_host_path_is_in_the_sandbox_unless_docker_has_a_volume_driver() {
    let source = |driver: &str, volume: Value| {
        let docker = json!({"image": "a", "volume_driver": driver});
        let info = json!({"type": "DOCKER", "docker": docker, "volumes": [volume]});
        converted(&info).expect("accepted").settings.volumes.remove(0).source
    };
    let of = |path: &str| json!({"container_path": "/a", "mode": "RW", "host_path": path});
    assert_eq!(source("", of("data")), Source::Sandbox("data".into()));
    let named =
        NamedVolume { name: "data".into(), driver: Some("nfs".into()), ..NamedVolume::default() };
    assert_eq!(source("nfs", of("data")), Source::Named(named));
    let host = HostPath { path: "/data".into(), is_shared: false };
    assert_eq!(source("nfs", of("/data")), Source::Host(host));
    let untyped = json!({"type": "SANDBOX_PATH", "sandbox_path": {"path": "data"}});
    let volume = json!({"container_path": "/a", "mode": "RW", "source": untyped});
    assert_eq!(source("", volume), Source::Unsupported);
}

#[test]
fn limits_need_a_type_and_both_values_or_neither() {
    let read = |soft, hard| {
        let limit = RLimit { r#type: Some(r_limit::Type::RlmtNofile.into()), soft, hard };
        linux::ulimit(&limit).ok()
    };
    let limit = |soft, hard| Some(Ulimit { name: "nofile".into(), soft, hard });
    assert_eq!([read(Some(1), Some(2)), read(None, None)], [limit(1, 2), limit(-1, -1)]);
    assert_eq!(
        [read(Some(3), Some(2)), read(Some(1), None), read(None, Some(1))],
        [None, None, None]
    );
    assert!(linux::ulimit(&RLimit::default()).is_err());
}

#[test]
fn only_a_confined_image_may_select_no_seccomp_profile() {
    let with = |seccomp: Value, docker: Value| {
        let kind = if docker.is_null() { "MESOS" } else { "DOCKER" };
        converted(&json!({"type": kind, "docker": docker, "linux_info": {"seccomp": seccomp}}))
    };
    let (image, confined) = (json!({"image": "a"}), json!({"unconfined": false}));
    assert!(with(confined.clone(), image.clone()).expect("accepted").is_confined());
    with(confined, Value::Null).expect_err("it has no image");
    with(json!({}), image.clone()).expect_err("no launch message confines it");
    with(json!({"profile_name": "own", "unconfined": true}), image).expect_err("it has both");
}

#[test]
fn network_modes_become_named_networks() {
    let ports = json!([{ "host_port": 31000, "container_port": 80 }]);
    for (docker, names, expected) in [
        (json!({ "network": "HOST" }), &["default"][..], ""),
        (json!({ "network": "NONE" }), &[], "none[]"),
        (json!({ "network": "BRIDGE", "port_mappings": ports }), &["blue"], "bridge[31000]"),
        (json!({ "network": "USER", "port_mappings": ports }), &["blue"], "blue[31000]"),
        (parameters("publish=31001:53/udp net=red"), &["blue"], "red[31001]"),
        (parameters("publish=127.0.0.1:31002-31003:80-81 net=red"), &[], "red[31002, 31003]"),
        (
            parameters("publish=31001:1 publish=80 publish=31000-32000:81 net=red"),
            &[],
            "red[31001, 31002, 31003]",
        ),
    ] {
        let container = translated(docker, names).expect("accepted");
        let found = container.networks().into_iter().flat_map(|(_, all)| all).map(|network| {
            let ports: Vec<_> = network.port_mappings.iter().map(|it| it.host_port).collect();
            format!("{}{ports:?}", network.name())
        });
        assert_eq!(found.collect::<Vec<_>>().join(" "), expected);
    }
}
