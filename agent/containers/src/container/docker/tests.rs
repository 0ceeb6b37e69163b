//! Tests of the translation of `DockerInfo`.

use serde_json::{Value, json};

use super::*;

fn translated(mut docker: Value, networks: &[&str]) -> Result<Container, String> {
    docker["image"] = json!("a");
    let networks: Vec<_> = networks.iter().map(|name| json!({ "name": name })).collect();
    let info = json!({ "type": "DOCKER", "docker": docker, "network_infos": networks });
    let info = Some(protocol::json::from_slice(info.to_string().as_bytes()).expect("a container"));
    let resources = protocol::resource::parse("ports:[31001-31003]", "*").expect("resources");
    let mut container = Container { info, ..Container::default() };
    container.share.resources = resources;
    translate(&mut container, &["ignored".to_owned()]).map(|()| container)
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
    assert_eq!(translated(given, &[]).expect("accepted").docker, DockerOptions::default());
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
        assert_eq!(container.expect("known").docker.security.cap_add, capability.bitmask());
    }
    for signal in nix::sys::signal::Signal::iterator() {
        assert_eq!(docker_options::signal(signal.as_str()), Some(signal as i32));
    }
}

#[test]
fn parameters_become_the_fields_that_mesos_has() {
    let given = parameters(
        "env=A=b ulimit=core=1:-1 pid=host ipc=host security-opt=seccomp=own tty= hostname=h pull=always \
         volume=/a:/b:ro,shared mount=src=v,dst=/c,volume-opt=k=w volume-driver=nfs",
    );
    let Container { info, command, .. } = translated(given, &[]).expect("accepted");
    let mut info = info.expect("a container");
    assert!(info.docker.take().expect("Docker").force_pull_image());
    assert_eq!(command.environment.expect("variables").variables[0].value(), "b");
    let bind = json!({"path": "/a", "mount_propagation": {"mode": "BIDIRECTIONAL"}});
    let named = json!({"name": "v", "driver": "nfs", "driver_options": {"parameter": [{"key": "k", "value": "w"}]}});
    let expected = json!({
        "type": "DOCKER", "hostname": "h", "tty_info": {},
        "rlimit_info": {"rlimits": [{"type": "RLMT_CORE", "soft": 1, "hard": u64::MAX}]},
        "linux_info": {
            "share_pid_namespace": true, "ipc_mode": "SHARE_PARENT",
            "seccomp": {"profile_name": "own", "unconfined": false},
        },
        "volumes": [
            {"container_path": "/b", "mode": "RO", "source": {"type": "HOST_PATH", "host_path": bind}},
            {"container_path": "/c", "mode": "RW", "source": {"type": "DOCKER_VOLUME", "docker_volume": named}},
        ],
    });
    assert_eq!(info, protocol::json::from_slice(expected.to_string().as_bytes()).expect("valid"));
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
