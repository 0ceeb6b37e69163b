//! What counts as saved, and what a restored cluster may reach or accept.

use std::sync::Arc;

use platform_state::backups::{self, Content, Details, Policy};
use platform_state::grants::grants;
use platform_state::{namespaces, nodes, people};

use super::data::assert_reason;
use super::group_volumes::mounting;
use super::transfers::{request, running, unit};
use crate::model::{Scale, Spec};
use crate::services::Command;
use crate::template::{ClusterNetwork, Mount, MountSource, Network};
use crate::testing::{Harness, spec};
use crate::volumes::exposure::{Gap, exposed};
use crate::volumes::rehearsal::is_withheld;
use crate::volumes::units::{Part, units};

fn enable_backups(harness: &mut Harness, is_rehearsal: bool) {
    let policy = Arc::new(Policy {
        repository: "/r".into(),
        secrets: platform_state::Sealed { key: 1, bytes: "sealed".into() },
        interval_ms: 60_000,
        retention_ms: 86_400_000,
        is_paused: false,
        is_rehearsal,
        storage: backups::Storage::default(),
    });
    request(harness, backups::Command::ConfigureBackups { policy, is_copy: false })
        .expect("enabled");
}

fn record(harness: &mut Harness, content: Content, is_on_own_disk: bool) {
    harness.pass_ms(10);
    let (at, details) = (harness.host.world.now, Details { is_on_own_disk, ..Details::default() });
    let backup = Arc::new(backups::Backup {
        at,
        snapshot: format!("s{}", at.0).into(),
        bytes: 1,
        content,
        details,
    });
    request(harness, backups::Command::RecordBackup { backup }).expect("recorded");
}

fn gaps(harness: &Harness) -> Vec<Gap> {
    let all = exposed(harness.state(), &units(harness.state(), harness.cluster()));
    all.into_iter().map(|(_, gap)| gap).collect()
}

fn run(harness: &mut Harness, command: impl Into<platform_state::Command>) {
    harness.request(&Command::Platform(command.into())).expect("accepted");
}

#[test]
fn a_volume_is_exposed_until_it_has_a_backup_on_another_disk() {
    let mut harness = running(mounting(1, &["data"], true));
    let volumes = Content::Volumes(unit(&harness).parts.iter().flat_map(Part::volumes).collect());
    assert_eq!(gaps(&harness), [Gap::BackupsOff]);
    enable_backups(&mut harness, false);
    record(&mut harness, Content::Journal, true);
    assert_eq!(gaps(&harness), [Gap::OwnDisk]);
    record(&mut harness, volumes.clone(), false);
    assert_eq!(gaps(&harness), []);
    record(&mut harness, volumes, true);
    assert_eq!(gaps(&harness), [Gap::OwnDisk]);
}

#[test]
fn each_mount_opts_out_by_its_path() {
    for (skipped, count) in [("", 2), ("/a", 1), ("/b/, /a", 0), ("/", 2)] {
        let mut spec = mounting(1, &[], false);
        let container = &mut Arc::make_mut(&mut spec.template).containers[0];
        container.labels.insert("mesolith.backup.skip".into(), skipped.into());
        container.mounts.extend(["/a", "/b"].map(|path| Mount {
            path: path.into(),
            source: MountSource::Host(format!("/srv{path}")),
            read_only: false,
            mode: None,
            owner: None,
        }));
        let mut harness = running(spec);
        assert_eq!(gaps(&harness), vec![Gap::BackupsOff; count], "{skipped}");
        enable_backups(&mut harness, false);
        assert_eq!(gaps(&harness), vec![Gap::Unprotected; count], "{skipped}");
    }
}

#[test]
fn a_rehearsal_starts_only_what_the_cluster_network_confines() {
    let mut harness = Harness::new(&[]);
    harness.deploy("a/worker", spec(1), Scale::Count(1));
    let defined_at = harness.host.world.now;
    harness.pass_ms(1000);
    harness.restore(&harness.backup(), true);
    enable_backups(&mut harness, true);
    run(&mut harness, backups::Command::AbandonAgents {});
    harness.add_agent(super::AGENT, &[]);
    harness.run(20, |harness| assert_eq!(harness.serving("a/worker"), 0));
    assert_reason(&harness, "a/worker", "this cluster is a rehearsal");

    let Spec { mut template, .. } = spec(1);
    Arc::make_mut(&mut template).network = Network::Cluster(ClusterNetwork::default());
    assert!(!is_withheld(harness.state(), &template, defined_at));
}

#[test]
fn restored_masters_suspend_access_and_revoke_join_tokens() {
    let mut harness = Harness::new(&[]);
    let key = platform_state::Sealed { key: 1, bytes: "sealed".into() };
    let authority = nodes::Authority {
        generation: 1,
        certificate: "".into(),
        chain: "".into(),
        key,
        lifetime_ms: 1 << 30,
    };
    run(&mut harness, nodes::Command::InstallAuthority { authority });
    let expires = harness.host.world.now.after_ms(3_600_000);
    let token = nodes::JoinToken {
        hash: "h".into(),
        role: nodes::Role::Agent,
        expires,
        is_revoked: false,
        creator: None,
    };
    let (mut backup, now) = (harness.backup(), harness.host.world.now);
    backup.1.platform.apply(now, &nodes::Event::JoinTokenCreated { id: "t".into(), token }.into());
    assert!(
        backup.1.platform.nodes.check_token(now, "t", "h").is_ok()
            && !backup.1.is_access_suspended()
    );

    harness.restore(&backup, true);
    assert!(harness.state().is_access_suspended());
    assert!(harness.state().platform.nodes.check_token(now, "t", "h").is_err());
    harness.request(&Command::ConfirmRestore).expect("accepted");
    assert!(!harness.state().is_access_suspended());
}

#[test]
fn the_restore_of_a_whole_cluster_needs_a_confirmation_of_its_access() {
    let mut harness = Harness::new(&[]);
    let members = vec![("ann".into(), namespaces::Level::Operator)];
    run(&mut harness, namespaces::Command::CreateNamespace { name: "shop".into(), members });
    harness.restore(&harness.backup(), true);
    run(&mut harness, backups::Command::AbandonAgents {});
    run(&mut harness, people::Command::SuspendAccess {});
    assert!(harness.state().is_access_suspended() && !harness.state().is_restore_unconfirmed);
    let listed = grants(&harness.state().platform, harness.host.world.now);
    let commands: Vec<_> = listed.iter().map(platform_state::grants::Grant::revocation).collect();
    assert_eq!(commands, ["mesolith namespace revoke shop ann"]);
    harness.request(&Command::ConfirmRestore).expect("accepted");
    assert!(!harness.state().is_access_suspended());
}
