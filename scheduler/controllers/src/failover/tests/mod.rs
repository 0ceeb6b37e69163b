//! A failover loses writes only when it must, and protection is shown only when it is proven.

mod site;

use platform_state::failover::Absence;
use platform_state::nodes::{self, Authority, Node, Role};
use platform_state::{Sealed, backups};
use scheduler_core::Host;
use scheduler_core::model::Scale;
use scheduler_core::services::status;
use scheduler_core::testing::path;
use statemachine::{AgentId, Time};

use self::site::{BACKUP_BYTES, DB, Site, stateful};
use crate::backups::{AgentOrder, AgentStatus};

/// See [`site::Host::fault`].
type Fault = fn(&AgentOrder) -> Option<AgentStatus>;
type Impairment = fn(&mut Site, AgentId);

#[track_caller]
fn assert_blocked(site: &Site, part: &str) {
    let outlook = site.outlook();
    assert!(outlook.as_ref().is_err_and(|cause| cause.contains(part)), "{outlook:?}");
}

fn unreadable(order: &AgentOrder) -> Option<AgentStatus> {
    matches!(order, AgentOrder::Probe { .. } | AgentOrder::Restore { .. })
        .then(|| AgentStatus::Failed("403 Forbidden".into()))
}

fn hanging(order: &AgentOrder) -> Option<AgentStatus> {
    matches!(order, AgentOrder::Probe { .. } | AgentOrder::Restore { .. })
        .then(|| AgentStatus::Running("extracted 0 of 7MB".into()))
}

#[test]
fn a_holder_that_any_host_reaches_keeps_its_lease() {
    for (is_relayed, changes_leader) in [(false, false), (true, false), (true, true)] {
        let mut site = Site::new();
        let [holder, successor, third] = site.roles();
        site.cut_from_leader(holder);
        site.host(holder).cut.insert(if is_relayed { successor } else { third });
        if changes_leader {
            site.change_leader();
        }
        for second in 0..200 {
            site.pass(1);
            assert!(site.may_write(holder), "after {second} s, relayed: {is_relayed}");
        }
        assert!(!site.has_failed_over());
        assert_blocked(&site, "keeps running there");
    }
}

#[test]
fn the_reported_period_includes_the_grants_of_relays() {
    let mut site = Site::new();
    let [holder, successor, third] = site.roles();
    site.cut_from_leader(holder);
    site.host(holder).cut.insert(successor);
    site.pass(40);
    site.host(holder).cut.insert(third);
    let mut last_write = Time(0);
    for _ in 0..40 {
        site.pass(1);
        if site.may_write(holder) {
            assert!(!site.has_failed_over());
            last_write = site.harness.host.view().now;
        }
    }
    let failover = site.harness.state().platform.failover.failovers.values().next();
    assert!(failover.expect("a failover").stopped_at > last_write && site.may_write(successor));
}

#[test]
fn a_service_waits_for_a_host_that_has_shut_down() {
    // The announcement reaches the leader, only the successor, or only a relay.
    for cut_links in 0..3 {
        let mut site = Site::new();
        let [holder, successor, _] = site.roles();
        if cut_links > 0 {
            site.cut_from_leader(holder);
        }
        if cut_links > 1 {
            site.host(holder).cut.insert(successor);
        }
        site.host(holder).keeper.leave();
        site.pass(12);
        assert_eq!(site.host(holder).keeper.has_left(), cut_links == 0);
        site.power_off(holder);
        site.pass(30);
        site.change_leader();
        site.pass(60);
        assert_eq!(site.lease().absence, Some(Absence::ShutDown), "{cut_links}");
        assert_blocked(&site, "has shut down in order");
        site.host(holder).cut.clear();
        site.power_on(holder);
        site.pass(30);
        assert!(!site.has_failed_over() && site.may_write(holder));
        assert_eq!(site.outlook(), Ok(site.roles()[1]));
    }
}

#[test]
fn a_cluster_that_has_shut_down_waits_for_a_holder_that_boots_last() {
    let mut site = Site::new();
    let [holder, successor, _] = site.roles();
    site.host(successor).keeper.leave();
    site.pass(1);
    site.power_off(successor);
    site.power_off(holder);
    site.change_leader();
    site.power_on(successor);
    site.pass(60);
    assert!(!site.has_failed_over());
    assert_blocked(&site, "has shut down in order");
}

#[test]
fn a_successor_that_cannot_restore_is_reported_and_replaced() {
    let cases: [(Fault, _, _); 3] = [
        (unreadable, u64::MAX, "403 Forbidden"),
        (hanging, u64::MAX, "does not respond"),
        (|_| None, BACKUP_BYTES, "too little free disk space"),
    ];
    for (fault, free_bytes, cause) in cases {
        let mut site = Site::new();
        let [_, successor, third] = site.roles();
        for (agent, expected) in [(successor, Some(third)), (third, None)] {
            let host = site.host(agent);
            (host.fault, host.free_bytes) = (fault, free_bytes);
            site.pass(130);
            assert_eq!(site.outlook().ok(), expected, "{cause}");
        }
        assert_blocked(&site, cause);
    }
}

#[test]
fn the_next_host_takes_over_from_a_restore_that_fails_or_stalls() {
    let cases: [(Fault, _); 2] = [(unreadable, 40), (hanging, 100)];
    for (fault, seconds) in cases {
        let mut site = Site::new();
        let [holder, successor, third] = site.roles();
        site.host(successor).fault = fault;
        site.power_off(holder);
        site.pass(seconds);
        assert!(site.may_write(third) && !site.may_write(successor), "{:?}", site.outlook());
    }
}

/// Returns a site whose holder is off, and whose successor is installing the backup.
fn installing() -> (Site, [AgentId; 3]) {
    let mut site = Site::new();
    let roles @ [holder, successor, _] = site.roles();
    site.host(successor).fault = |order| {
        matches!(order, AgentOrder::Install { .. }).then(|| AgentStatus::Running("renaming".into()))
    };
    site.power_off(holder);
    site.pass(40);
    let mut transfers = site.harness.state().platform.backups.active();
    assert!(transfers.any(|(_, it)| it.phase == backups::Phase::Installing(successor)));
    drop(transfers);
    (site, roles)
}

#[test]
fn the_next_host_takes_over_from_a_target_that_is_lost_or_stuck_while_it_installs() {
    let cases: [Impairment; 3] = [
        Site::power_off,
        |site, target| {
            site.host(target).fault = |order| {
                matches!(order, AgentOrder::Install { .. })
                    .then(|| AgentStatus::Failed("I/O error".into()))
            };
        },
        |_, _| (),
    ];
    for (number, impair) in cases.into_iter().enumerate() {
        let (mut site, [_, successor, third]) = installing();
        impair(&mut site, successor);
        site.pass(80);
        assert!(
            site.may_write(third) && !site.may_write(successor),
            "{number} {:?}",
            site.outlook()
        );
        let failovers = site.harness.state().platform.failover.failovers.values();
        let periods: Vec<_> = failovers.map(|it| (it.saved_at, it.stopped_at)).collect();
        assert!(periods.iter().all(|it| *it == periods[0]), "{periods:?}");
    }
}

#[test]
fn a_holder_that_returns_after_a_failed_installation_keeps_its_writes() {
    let (mut site, [holder, successor, third]) = installing();
    site.host(third).fault = unreadable;
    site.power_off(successor);
    site.pass(45);
    site.power_on(holder);
    site.pass(20);
    assert!(site.may_write(holder), "{:?}", site.outlook());
    assert!(site.harness.instances(DB).iter().any(|it| it.agent == holder && it.accepts_traffic()));
}

#[test]
fn restores_that_fail_everywhere_are_reported_and_repeated_each_minute() {
    let mut site = Site::new();
    let [holder, successor, third] = site.roles();
    (site.host(successor).fault, site.host(third).fault) = (unreadable, unreadable);
    site.power_off(holder);
    site.pass(60);
    assert_blocked(&site, "403 Forbidden");
    assert_eq!(site.harness.state().platform.backups.transfers.len(), 2);
    site.host(third).fault = |_| None;
    site.pass(120);
    assert!(site.may_write(third));
}

#[test]
fn an_instance_with_a_lease_is_not_said_to_write_on() {
    let mut site = Site::new();
    let mut exclusive = stateful(2, true);
    exclusive.is_exclusive = true;
    site.harness.deploy(DB, exclusive, Scale::Count(1));
    site.pass(20);
    let [holder, successor, third] = site.roles();
    (site.host(successor).fault, site.host(third).fault) = (unreadable, unreadable);
    site.power_off(holder);
    site.pass(200);
    let (state, view) = (site.harness.state(), site.harness.host.view());
    let reason = status(state, view, &state.services[&path(DB)]).reason(state, view);
    assert!(
        reason.as_ref().is_some_and(|it| it.contains("fails over once its lease")),
        "{reason:?}"
    );
}

#[test]
fn a_deployment_outdates_the_backup_and_is_followed_by_another() {
    let mut site = Site::new();
    let [holder, successor, _] = site.roles();
    site.host(holder).fault = |order| {
        matches!(order, AgentOrder::Backup { .. }).then(|| AgentStatus::Running("x".into()))
    };
    for (fingerprint, is_outdated) in [(2, true), (1, false), (3, true)] {
        site.harness.deploy(DB, stateful(fingerprint, true), Scale::Count(1));
        site.pass(3);
        assert_eq!(site.outlook().is_err(), is_outdated, "{fingerprint}");
    }
    assert_blocked(&site, "deployment of /shop/db");
    site.host(holder).fault = |_| None;
    site.pass(15);
    assert_eq!(site.outlook(), Ok(successor));
}

#[test]
fn a_slow_backup_of_another_volume_ends_no_protection() {
    let mut site = Site::new();
    site.harness.deploy("/shop/uploads", stateful(1, false), Scale::Count(6));
    for host in site.hosts.values_mut() {
        host.fault = |order| match order {
            AgentOrder::Backup { description, .. } if &*description.volumes[0].owner != DB => {
                Some(AgentStatus::Running("uploading".into()))
            }
            _ => None,
        };
    }
    site.pass(5);
    let holder = site.lease().holder;
    assert!(site.harness.instances("/shop/uploads").iter().any(|it| it.agent == holder));
    for _ in 0..200 {
        site.pass(1);
        assert_eq!(site.outlook().err(), None);
    }
}

/// Makes the cluster a managed one, whose first hosts have masters.
fn manage(site: &mut Site, masters: u8) {
    let authority = Authority {
        generation: 1,
        certificate: "certificate".into(),
        chain: "".into(),
        key: Sealed { key: 1, bytes: vec![1].into() },
        lifetime_ms: 86_400_000,
    };
    site.request(nodes::Command::InstallAuthority { authority });
    for number in 0..masters {
        let node = Node {
            role: Role::Master,
            key: format!("{number:064}").into(),
            ip: [127, 0, 1, number].into(),
            alt_names: Vec::new(),
            generation: 1,
            expires: Time(u64::MAX / 2),
        };
        site.request(nodes::Command::RecordCertificate {
            name: format!("host{number}").into(),
            node,
        });
    }
}

#[test]
fn a_lease_stops_no_writer_where_no_failover_could_follow() {
    let cases: [(Impairment, _); 3] = [
        (|site, _| manage(site, 2), "requires 3 masters"),
        (
            |site, third| {
                manage(site, 3);
                site.power_off(third);
            },
            "no majority of the masters",
        ),
        (
            |site, _| {
                let policy =
                    site.harness.state().platform.backups.policy.clone().expect("a policy");
                let policy = backups::Policy { is_paused: true, ..backups::Policy::clone(&policy) };
                let policy = policy.into();
                site.request(backups::Command::ConfigureBackups { policy, is_copy: false });
            },
            "older than `max_loss`",
        ),
    ];
    for (impair, cause) in cases {
        let mut site = Site::new();
        let [holder, successor, third] = site.roles();
        impair(&mut site, third);
        site.pass(120);
        assert_blocked(&site, cause);
        site.cut_from_leader(holder);
        site.host(holder).cut.extend([successor, third]);
        site.pass(60);
        assert!(site.may_write(holder) && !site.has_failed_over(), "{cause}");
    }
}
