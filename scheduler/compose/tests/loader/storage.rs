//! Which existing volume a mount gets, and which ones `down -v` destroys.

use compose::{Definition, Existing, Home, Project, Target};
use scheduler_core::template::{MountSource, Template, VolumeKind};

use crate::translation::translate;

pub(crate) fn having(name: &str, origin: Option<&str>) -> Target {
    let volumes = [(name.to_owned(), origin.map(str::to_owned))].into();
    Target { existing: Existing::new(volumes), ..Target::default() }
}

fn file(source: &str, volumes: &str) -> String {
    format!("services: {{web: {{image: a, volumes: ['{source}:/a']}}}}\nvolumes: {{{volumes}}}")
}

fn volume(text: &str, target: &Target) -> Result<String, String> {
    let workload = translate(text, target)?.workloads.remove(0);
    Ok(workload.template().group_volumes().map(|it| it.name.as_str()).collect())
}

#[test]
fn a_named_volume_gets_no_name_of_another_kind() {
    for key in ["data.anonymous", "data.bind", "data--file.bind", "host-paths.bind"] {
        let (text, origin) = (file(key, &format!("{key}: ")), format!("shop_{key}"));
        let name = volume(&text, &Target::default()).expect(key);
        assert_eq!(VolumeKind::of_unrecorded(&name, None), VolumeKind::Named, "{name}");
        for existing in [&name, key] {
            for origin in [Some(&*origin), None] {
                assert_eq!(volume(&text, &having(existing, origin)).as_deref(), Ok(existing));
            }
        }
    }
}

#[test]
fn a_name_identifies_a_volume() {
    for (origin, key, entry, mounted, is_destroyed) in [
        (Some("live"), "data", "{name: live}", "data", true),
        (Some("live"), "other", "{name: live}", "data", true),
        (Some("live"), "data", "{name: scratch}", "data.scratch", false),
        (Some("live"), "data", "{}", "data.shop_data", false),
        (Some("shop_data"), "data", "{external: true}", "data", false),
        (Some("external:live"), "live", "{external: true}", "data", false),
        (None, "data", "{}", "data", true),
        (None, "data", "{name: scratch}", "data", false),
        (None, "other", "{name: shop_data, external: true}", "data", false),
    ] {
        let (text, target) = (file(key, &format!("{key}: {entry}")), having("data", origin));
        assert_eq!(volume(&text, &target), Ok(mounted.to_owned()), "{origin:?} {text}");
        let project = Project::from_text(&text, Some("shop".into()), "").expect("it loads");
        assert_eq!(
            target.existing.is_declared(&project, "data"),
            is_destroyed,
            "{origin:?} {text}"
        );
    }
}

#[test]
fn a_volume_without_an_origin_stays_behind_its_mount() {
    let mut target = having("state.bind", None);
    let error = volume(&file("../state", ""), &target).expect_err("ambiguous");
    assert!(error.contains("`volume: state.bind` to keep it"), "{error}");
    let deployed = translate(&file("./state", ""), &target).expect("valid").workloads.remove(0);
    for mount in &deployed.template().containers[0].mounts {
        let MountSource::Group(volume) = &mount.source else { continue };
        assert_eq!((&volume.origin, &volume.host, &volume.checkout), (&None, &None, &None));
    }
    target.existing.add(&deployed.id, deployed.template(), None);
    for (source, name) in [("../state", "state.bind"), ("/first/shop/state", "state.bind")] {
        assert_eq!(volume(&file(source, ""), &target), Ok(name.to_owned()), "{source}");
    }
}

#[test]
fn a_pasted_file_keeps_the_volume_of_an_absolute_path() {
    for (source, name) in [("/first/state", "state.bind"), ("/srv/state", "host-paths.bind")] {
        let project =
            Project::from_text(&file(source, ""), Some("shop".into()), "").expect("it loads");
        let web = project
            .translate(&having("state.bind", Some("/first/state")))
            .expect("valid")
            .workloads
            .remove(0);
        assert!(
            web.seeds.is_empty() && web.template().group_volumes().any(|it| it.name == name),
            "{source}"
        );
    }
}

#[test]
fn the_local_driver_mounts_only_network_and_memory_filesystems() {
    for (options, is_valid) in [
        ("type: nfs, o: 'addr=a,rw', device: ':/b'", true),
        ("type: tmpfs, device: tmpfs", true),
        ("type: none, o: bind, device: /srv", true),
        ("size: 1", false),
        ("type: nfs", false),
        ("type: overlay, device: a", false),
    ] {
        let text = file("data", &format!("data: {{driver_opts: {{{options}}}}}"));
        assert_eq!(volume(&text, &Target::default()).is_ok(), is_valid, "{options}");
    }
}

#[test]
fn a_host_path_keeps_its_agent_after_a_rename_or_a_new_constraint() {
    let text = "services: {web: {image: a, volumes: ['/srv/db:/a'], deploy: {placement: {constraints: [node.labels.a == b]}}}}";
    for (existing, origin, expected) in [
        ("host-paths.bind", "/srv/a:/srv/db", "host-paths.bind"),
        ("host-paths.former.bind", "/srv/db", "host-paths.former.bind"),
        ("host-paths.bind", "/srv/a", "host-paths.web.bind"),
    ] {
        assert_eq!(volume(text, &having(existing, Some(origin))), Ok(expected.to_owned()));
    }
}

#[test]
fn a_moved_project_keeps_its_volume_when_the_file_moves_too() {
    let text = file("../state", "");
    assert_eq!(
        volume(&text, &having("state.bind", Some("/absent/state"))),
        Ok("state.bind".into())
    );
    assert!(volume(&text, &having("state.bind", Some("/"))).is_err());
}

#[test]
fn several_instances_return_to_the_hosts_of_their_paths() {
    let text = "services: {web: {image: a, volumes: ['/srv/db:/a'], deploy: {replicas: 2, placement: {max_replicas_per_node: 1}}}}";
    let hosts = vec!["one".to_owned(), "two".to_owned()];
    for (service, is_deployed) in
        [("/shop/web", false), ("/shop/former", false), ("/shop/web", true)]
    {
        let mut target = having("other", None);
        let (service, paths) = (service.to_owned(), vec!["/srv/db".to_owned()]);
        target.existing.homes.push(Home { service, paths, hosts: hosts.clone(), declared: None });
        if is_deployed {
            target.existing.add("/shop/web", &Template::default(), Some("one"));
        }
        let workload = translate(text, &target).expect("valid").workloads.remove(0);
        let Definition::Service(web) = workload.definition else { panic!("it is a job") };
        assert_eq!(web.lifecycle.homes.as_ref(), Some(&hosts));
        assert_eq!(web.template.volumes.is_empty(), is_deployed);
    }
}

#[test]
fn a_scheduled_job_keeps_what_it_writes_to_an_upload() {
    let kept = "report.site.anonymous";
    for (read_only, existing, expected) in
        [(false, "other", kept), (true, "other", ""), (true, kept, kept)]
    {
        let mount = format!(
            "type: bind, source: ./site, target: /a, read_only: {read_only}, x-mesolith: {{upload: true}}"
        );
        let text = format!(
            "services: {{report: {{image: a, volumes: [{{{mount}}}], x-mesolith: {{schedule: '0 0 * * *'}}}}}}"
        );
        assert_eq!(volume(&text, &having(existing, None)), Ok(expected.to_owned()));
    }
}
