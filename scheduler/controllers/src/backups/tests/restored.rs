//! Backups after a restore of the masters, or of a host's disk.

use scheduler_core::testing::Records;

use super::*;

fn with_database() -> Harness {
    let mut harness = Harness::new(&["cpus:4;mem:1024;disk:64", "cpus:4;mem:1024"]);
    let mut database = spec(1);
    Arc::make_mut(&mut database.needs).volumes = vec![model::Volume {
        name: "data".into(),
        size: Scalar(10_000),
        max_size: None,
        disk: model::DiskType::Root,
        mount: "data".into(),
        roots: Vec::new(),
    }];
    harness.deploy("a/db", database, model::Scale::Count(1));
    harness.run(3, |_| ());
    harness
}

#[test]
fn a_restored_cluster_takes_no_backup_before_its_recovery() {
    let mut site = Site { is_recovering: true, ..Site::new() };
    let (certificate, chain, key) = ("ca".into(), "".into(), policy("/a").secrets.clone());
    let authority =
        nodes::Authority { generation: 1, certificate, chain, key, lifetime_ms: 24 * HOUR_MS };
    site.rig.request(nodes::Command::InstallAuthority { authority });
    let invalid = Arc::new(Policy { interval_ms: 1, ..Policy::clone(&policy("/b")) });
    for policy in [invalid, policy("/b")] {
        assert_eq!(site.agent_order(), None);
        site.rig.complete(
            |order| *order == Order::PrepareRecovery,
            Ok(Done::Recovery {
                policy,
                node_key: "key".into(),
                listing: None,
                until: Time(u64::MAX),
            }),
        );
        assert_eq!(site.agent_order(), None);
        site.rig.pass_ms(1_000);
    }
    assert_eq!(site.state().policy, Some(policy("/b")));
    site.rig.complete(|order| *order == Order::FinishRecovery, Ok(Done::Nothing));
    assert!(site.agent_order().is_some());
}

#[test]
fn restored_masters_save_no_idle_copy_while_an_absent_agent_may_have_a_newer_one() {
    for is_idle in [true, false] {
        let mut site = Site::of(with_database());
        site.work(|_| false);
        let (saved, task) = (site.rig.harness.backup(), site.rig.harness.instances("a/db"));
        let restore = site.rig.harness.restore(&saved, true);
        let reconnect = |site: &mut Site, agent| {
            let hello = restore.hello(&mut site.rig.harness.host.world, agent);
            site.rig.harness.call(hello);
        };
        reconnect(&mut site, AGENT);
        if is_idle {
            site.rig.harness.report(&task[0].tasks[0].id, TaskState::Failed, None);
        }
        let count_newer = |site: &mut Site| {
            site.rig.pass_ms(MINUTE_MS);
            let since = site.rig.harness.host.world.now;
            site.work(|_| false);
            site.state()
                .catalog
                .values()
                .filter(|it| it.at >= since && !it.volumes().is_empty())
                .count()
        };
        assert_eq!(count_newer(&mut site), usize::from(!is_idle));
        let is_explained = site.state().failures.values().any(|it| it.cause.contains("outdated"));
        assert_eq!(is_explained, is_idle);
        reconnect(&mut site, AgentId(1));
        assert_eq!(count_newer(&mut site), 1);
    }
}

#[test]
fn restored_masters_stop_listing_deleted_backups_and_miss_only_the_newest_of_a_volume() {
    for missing in 1..=6 {
        let mut site = Site::new();
        for _ in 0..2 {
            site.work(is_verification);
            site.rig.pass_ms(MINUTE_MS);
        }
        let saved = site.rig.harness.backup();
        site.rig.harness.restore(&saved, true);
        site.settle();
        let is_listing = |order: &Order| matches!(order, Order::Repository(_, Task::List));
        site.rig.complete(is_listing, Ok(listed((1..=6).filter(|id| *id != missing), Time(0))));
        site.settle();
        assert!(site.state().catalog.keys().copied().eq((1..=6).filter(|id| *id != missing)));
        assert_eq!(site.state().loss().is_some(), missing == 4, "{missing}");
        assert!(!site.rig.orders.values().any(is_listing));
    }
}

#[test]
fn a_running_backup_ends_when_its_disk_turns_out_to_be_reverted() {
    let (mut site, mut disk) = (Site::of(with_database()), Records::default());
    let exchange = |site: &mut Site, disk: &mut Records| {
        (0..2).for_each(|_| disk.exchange(&mut site.rig.harness, AGENT));
    };
    exchange(&mut site, &mut disk);
    let mut reverted = disk.clone();
    site.work(|_| false);
    exchange(&mut site, &mut disk);
    site.rig.pass_ms(MINUTE_MS);
    assert!(site.agent_order().is_some());
    exchange(&mut site, &mut reverted);
    assert_eq!(site.agent_order(), None);
}
