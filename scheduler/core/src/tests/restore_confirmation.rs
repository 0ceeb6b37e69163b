//! Restored masters create no empty volume until an operator confirms that all agents have reconnected.

use statemachine::testing::Restore;

use super::AGENT;
use super::data::{assert_reason, ids};
use super::group_volumes::mounting;
use super::restore::reconnect;
use super::stateful::{database, running};
use crate::model::{Scale, Spec};
use crate::services::Command;
use crate::testing::{Harness, spec};

/// Returns a definition with a volume of its own, and one with a group volume.
fn databases() -> [Spec; 2] {
    [database(1, 100), mounting(1, &["data"], true)]
}

/// Restores a backup that lacks agent 0, which has the database's volume. Another agent is available.
fn without_its_agent(harness: &mut Harness, database: Spec) -> Restore {
    harness.deploy("a/db", database, Scale::Count(1));
    let backup = harness.backup();
    harness.add_agent(AGENT, &[]);
    harness.run(3, |_| ());
    assert_eq!(harness.serving("a/db"), 1);
    let restore = harness.restore(&backup, true);
    harness.add_agent(AGENT, &[]);
    restore
}

#[test]
fn an_instance_waits_for_an_agent_that_the_backup_lacks() {
    for database in databases() {
        let mut harness = Harness::new(&[]);
        let restore = without_its_agent(&mut harness, database);
        harness.restart_scheduler();
        harness.pass_ms(86_400_000);
        harness.run(3, |harness| assert_eq!(ids(harness), []));
        assert_reason(&harness, "a/db", "mesolith backup confirm-restore");
        reconnect(&mut harness, &restore, [0]);
        harness.run(15, |_| ());
        assert_eq!((harness.serving("a/db"), ids(&harness).len()), (1, 1));
    }
}

#[test]
fn a_confirmation_or_a_restore_of_the_whole_cluster_ends_the_wait() {
    let abandon = Command::Platform(platform_state::backups::Command::AbandonAgents {}.into());
    for command in [Command::ConfirmRestore, abandon] {
        for database in databases() {
            let mut harness = Harness::new(&[]);
            without_its_agent(&mut harness, database);
            harness.run(15, |harness| assert_eq!(ids(harness), []));
            harness.request(&command).expect("accepted");
            harness.restart_scheduler();
            harness.run(3, |_| ());
            assert_eq!(harness.serving("a/db"), 1);
        }
    }
}

#[test]
fn deployments_without_a_new_volume_need_no_confirmation() {
    let mut harness = running(1);
    let restore = harness.restore(&harness.backup(), true);
    reconnect(&mut harness, &restore, 0..3);
    harness.deploy("db", database(2, 100), Scale::Count(1));
    harness.deploy("web", spec(1), Scale::Count(1));
    harness.deploy("external", Spec { is_exclusive: true, ..spec(1) }, Scale::Count(1));
    harness.run(20, |harness| assert!(harness.state().is_restore_unconfirmed));
    assert_eq!(["db", "web", "external"].map(|id| harness.serving(id)), [1; 3]);
    assert!(harness.state().deployments.is_empty());
}
