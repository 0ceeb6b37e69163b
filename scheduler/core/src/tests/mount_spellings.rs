//! A host path or a Docker volume counts as data, whether a mount or a Docker parameter requests it.

use std::sync::Arc;

use platform_state::backups::Command;
use statemachine::agent::{self, Disconnect};

use super::data::assert_reason;
use super::transfers::{add_host, request, running, serving_on};
use crate::model::Spec;
use crate::services::monitor::writes_data;
use crate::template::{
    Backing, Container, ExternalVolume, Image, Medium, Mount, MountSource, Parameter, Runtime,
    Template,
};
use crate::testing::spec;
use crate::volumes::unprotected::{Cause, unprotected};

fn docker(parameters: &str, mounts: Vec<Mount>) -> Spec {
    let pairs = parameters.split(' ').filter_map(|pair| pair.split_once('='));
    let parameters = pairs.map(|(key, value)| Parameter::new(key, value)).collect();
    let image =
        Image { name: "db".into(), runtime: Runtime::Docker, parameters, ..Image::default() };
    let containers =
        vec![Container { image: Some(Box::new(image)), mounts, ..Container::default() }];
    Spec { template: Arc::new(Template { containers, ..Template::default() }), ..spec(1) }
}

fn mounting(source: MountSource) -> Spec {
    docker(
        "",
        vec![Mount { path: "/data".into(), source, read_only: false, mode: None, owner: None }],
    )
}

fn external(name: &str, driver: &str) -> Spec {
    mounting(MountSource::External(ExternalVolume {
        name: name.into(),
        driver: driver.into(),
        options: std::collections::BTreeMap::new(),
        size: None,
        shared: true,
    }))
}

fn with(parameters: &str) -> Spec {
    docker(parameters, Vec::new())
}

fn host_paths() -> [Spec; 5] {
    [
        mounting(MountSource::Host("/srv/b".into())),
        external("/srv/b", "local"),
        with("volume=/srv/b:/data"),
        with("mount=type=bind,source=/srv/b,target=/data"),
        with("mount=type=bind,source=/srv/b,target=/data,bind-nonrecursive"),
    ]
}

fn causes(spec: Spec) -> Vec<Cause> {
    let listed = unprotected(running(spec).state());
    assert!(listed.iter().all(|mount| mount.path == "/data"), "{listed:?}");
    listed.into_iter().map(|mount| mount.cause).collect()
}

#[test]
fn every_spelling_is_listed_as_unprotected() {
    for spec in host_paths() {
        assert_eq!(spec.template.written_host_paths().collect::<Vec<_>>(), ["/srv/b"]);
        assert_eq!(causes(spec), [Cause::HostPath("/srv/b".into())]);
    }
    let local = Cause::AgentVolume("db".into());
    let remote = Cause::External("db".into());
    for (spec, expected) in [
        (external("db", "local"), Some(&local)),
        (with("volume=db:/data"), Some(&local)),
        (with("mount=src=db,dst=/data"), Some(&local)),
        (external("db", "rexray"), Some(&remote)),
        (with("volume=db:/data volume-driver=rexray"), Some(&remote)),
        (with("mount=src=db,dst=/data,volume-opt=type=nfs,volume-opt=device=:/a"), Some(&remote)),
        (with("tmpfs=/data:suid"), Some(&Cause::Memory)),
        (with("mount=type=tmpfs,dst=/data"), Some(&Cause::Memory)),
        (Spec { definition: "{}".into(), ..with("mount=dst=/data") }, Some(&Cause::Temporary)),
        (with("mount=dst=/data"), None),
        (with("mount=type=bind,src=/srv/b,dst=/data,readonly"), None),
        (with("mount=type=bind,src=/run/a,dst=/data"), None),
    ] {
        assert_eq!(causes(spec).first(), expected);
    }
}

#[test]
fn every_spelling_of_a_host_path_waits_after_a_restore() {
    for spec in host_paths() {
        let mut harness = running(spec);
        let agents = harness.cluster().agents.values();
        for (agent, session) in agents.map(|own| (own.id, own.session())).collect::<Vec<_>>() {
            let session = session.expect("connected");
            harness.call(Disconnect { agent, session, cause: agent::Cause::Closed });
        }
        request(&mut harness, Command::AbandonAgents {}).expect("accepted");
        add_host(&mut harness, "new");
        assert_eq!(serving_on(&mut harness), []);
        assert_reason(&harness, "a/db", "mesolith service restart");
    }
}

#[test]
fn every_spelling_is_data_that_a_failed_update_may_have_changed() {
    let volumes =
        [external("db", "local"), with("volume=db:/data"), with("mount=src=db,dst=/data")];
    for spec in host_paths().into_iter().chain(volumes) {
        assert!(writes_data(&spec.template), "{:?}", spec.template);
    }
    assert!(!writes_data(&with("volume=db:/data:ro").template));
}

#[test]
fn a_mount_keeps_its_own_driver() {
    let spec = with("mount=src=db,dst=/data,volume-driver=local volume-driver=rexray");
    let written: Vec<_> = spec.template.written_storage().collect();
    assert_eq!(written, [Backing::DockerVolume("db", Medium::AgentDisk)]);
}
