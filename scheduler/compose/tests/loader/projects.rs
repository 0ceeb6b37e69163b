//! What keeps projects and their data apart: private networks, the kinds of volumes, and renamed or missing paths.

use compose::{Project, Target, Workload};
use scheduler_core::template::{ClusterNetwork, MountSource, Network, VolumeKind};

use crate::project;
use crate::storage::having;
use crate::translation::translate;

fn first(text: &str, target: &Target) -> Workload {
    translate(text, target).expect(text).workloads.remove(0)
}

#[test]
fn a_service_is_closed_except_on_its_named_networks() {
    let networks = [
        ("default", "{}", None),
        ("back", "{}", None),
        ("inner", "{internal: true}", None),
        ("proxy", "{external: true}", Some("proxy")),
        ("queue", "{name: jobs}", Some("jobs")),
        ("vault", "{name: keys, internal: true}", Some("keys")),
    ];
    let declared = networks.map(|(key, entry, ..)| format!("{key}: {entry}")).join(", ");
    for subset in 1..1_u32 << networks.len() {
        let own: Vec<_> = (0..)
            .zip(networks)
            .filter(|(bit, _)| subset & (1 << bit) != 0)
            .map(|(_, network)| network)
            .collect();
        let keys = own.iter().map(|network| network.0).collect::<Vec<_>>().join(", ");
        let (text, target) = (
            format!("services: {{a: {{image: a, networks: [{keys}]}}}}\nnetworks: {{{declared}}}"),
            Target::default(),
        );
        let network = first(&text, &target)
            .template()
            .network
            .cluster()
            .cloned()
            .expect("the cluster network");
        assert!(network.private, "{keys}");
        assert_eq!(
            network.shared,
            own.iter().filter_map(|network| network.2).collect::<Vec<_>>(),
            "{keys}"
        );
    }
}

#[test]
fn an_open_service_stays_open_until_its_networks_change() {
    let (text, mut target) = ("services: {a: {image: a}}", Target::default());
    let closed = first(text, &target);
    let mut open = closed.template().clone();
    open.network = Network::Cluster(ClusterNetwork {
        segments: vec!["default".into()],
        ..ClusterNetwork::default()
    });
    target.existing.add(&closed.id, &open, None);
    assert_eq!(first(text, &target).template(), &open);
    let moved = first("services: {a: {image: a, networks: [b]}}\nnetworks: {b: }", &target);
    assert!(moved.template().network.cluster().is_some_and(|network| network.private));
}

#[test]
fn a_networks_protective_options_are_honored_or_rejected() {
    for (option, sends_plaintext, warnings) in [
        ("encrypted: 'true'", false, Some(0)),
        ("encrypted: 'true'", true, None),
        ("encrypted: ''", true, None),
        ("encrypted: 'false'", true, Some(0)),
        ("com.docker.network.bridge.enable_icc: 'false'", false, None),
        ("com.docker.network.bridge.enable_icc: 'true'", false, Some(1)),
        ("com.docker.network.bridge.enable_ip_masquerade: 'false'", false, None),
        ("com.docker.network.bridge.host_binding_ipv4: 127.0.0.1", false, None),
        ("com.docker.network.driver.mtu: 1400", true, Some(1)),
    ] {
        let mut target = Target::default();
        target.existing.sends_plaintext = sends_plaintext;
        let text = format!(
            "services: {{a: {{image: a}}}}\nnetworks: {{default: {{driver_opts: {{{option}}}}}}}"
        );
        assert_eq!(
            translate(&text, &target).ok().map(|it| it.warnings.len()),
            warnings,
            "{option}"
        );
    }
}

#[test]
fn single_tcp_ports_of_expose_are_probed() {
    let text = "services: {a: {image: a, expose: [80, 81/udp, 82/tcp, 90-91]}}";
    let probed = first(text, &Target::default()).template().probed_ports();
    assert_eq!(probed.into_iter().map(|own| own.port).collect::<Vec<_>>(), ["80", "82"]);
}

#[test]
fn a_new_volume_states_its_kind_and_an_older_one_stays_as_it_is() {
    for (source, kind) in [
        ("data", VolumeKind::Named),
        ("kept", VolumeKind::External),
        ("./site", VolumeKind::Directory),
        ("./site/index.html", VolumeKind::File),
        ("/srv", VolumeKind::Anchor),
    ] {
        let text = format!(
            "services: {{a: {{image: a, volumes: ['{source}:/a']}}}}\nvolumes: {{data: , kept: {{external: true}}}}"
        );
        let workload = first(&text, &Target { creates_external: true, ..Target::default() });
        let volume = workload.template().group_volumes().next().expect(source);
        assert_eq!(
            (volume.kind, VolumeKind::of_unrecorded(&volume.name, volume.origin.as_deref())),
            (Some(kind), kind)
        );
        let older = first(&text, &having(&volume.name, volume.origin.as_deref()));
        assert!(older.template().group_volumes().all(|it| it.kind.is_none()), "{source}");
    }
}

#[test]
fn a_stored_kind_overrides_the_name() {
    let text = "services: {a: {image: a, volumes: ['./site:/a']}}";
    let files = Project::from_text(text, Some("shop".into()), "").expect("it loads");
    for name in ["site.bind", "site.anonymous"] {
        let mut target = having(name, Some("shop_site"));
        target.existing.kinds.insert(name.into(), VolumeKind::Named);
        assert!(
            target.existing.kind(name) == Some(scheduler_core::template::VolumeKind::Named)
                && !target.existing.is_declared(&files, name)
        );
        assert_eq!(translate(text, &target).is_err(), name == "site.bind");
    }
}

#[test]
fn a_renamed_directory_keeps_its_volume_or_is_refused() {
    for case in 0..32 {
        let [is_down, renames_service, moves_target, is_clone, is_missing] =
            [1, 2, 4, 8, 16].map(|bit| case & bit != 0);
        let (root, options) = project(&[
            ("compose.yaml", "services: {db: {image: a, volumes: ['./db:/a']}}"),
            ("db/rows", ""),
        ]);
        let before = Project::load(&options)
            .expect("it loads")
            .translate(&Target::default())
            .expect("valid")
            .workloads
            .remove(0);
        let mut target = having(
            "db.bind",
            before.template().group_volumes().next().and_then(|volume| volume.origin.as_deref()),
        );
        if !is_down {
            target.existing.add(&before.id, before.template(), None);
        }
        let clone = project(&[("db/rows", "")]);
        let (root, options) = if is_clone { (&clone.0, &clone.1) } else { (&root, &options) };
        let directory = root.path().join("shop");
        std::fs::rename(
            directory.join("db"),
            directory.join(if is_missing { "other" } else { "database" }),
        )
        .expect("renamed");
        let (service, path) =
            (if renames_service { "sql" } else { "db" }, if moves_target { "/b" } else { "/a" });
        let deploy = |setting: &str| {
            let mount = format!("{{type: bind, source: ./database, target: {path}, {setting}}}");
            let text = format!("services: {{{service}: {{image: a, volumes: [{mount}]}}}}");
            std::fs::write(directory.join("compose.yaml"), text).expect("written");
            Project::load(options).expect("it loads").translate(&target)
        };
        let error = deploy("").expect_err("it would start empty")[0].to_string();
        for name in ["db.bind", "database.bind"] {
            assert!(error.contains(&format!("`volume: {name}`")), "case {case}: {error}");
            let chosen = deploy(&format!("x-mesolith: {{volume: {name}}}")).expect("valid");
            assert!(
                chosen.workloads[0]
                    .template()
                    .group_volumes()
                    .map(|volume| &*volume.name)
                    .eq([name]),
                "case {case}"
            );
        }
    }
}

#[test]
fn a_missing_directory_is_empty_unless_it_has_deployed_files() {
    let (text, mut target) =
        ("services: {a: {image: a, volumes: ['./theme:/a:ro']}}", Target::default());
    let mut workload = first(text, &target);
    target.existing.add(&workload.id, workload.template(), None);
    assert_eq!(first(text, &target).definition, workload.definition);
    let mount = &mut workload.container_mut().mounts[0];
    assert!(mount.read_only && mount.has_metadata() && mount.files().next().is_none());
    mount.source = MountSource::File("digest".into());
    target.existing.add(&workload.id, workload.template(), None);
    assert!(
        translate(text, &target)
            .expect_err("refused")
            .contains("the deployed service has files there")
    );
}

#[test]
fn a_secret_in_an_upload_comes_from_the_store() {
    let text = "services: {a: {image: a, volumes: ['./site:/run/secrets:ro'], secrets: [index.html]}}\n\
                secrets: {index.html: {file: site/index.html}}";
    for text in [text, &text.replace(", secrets: [index.html]", "")] {
        let workload = first(text, &Target::default());
        assert!(workload.template().secrets().eq(["shop/index.html"]));
        assert!(workload.uploads[0].secrets[0].ends_with("/site/index.html"));
    }
}
