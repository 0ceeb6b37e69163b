//! Records the CA of a managed cluster in the journal, completes its rotations, and repeats the removals that a restore lost.

use std::sync::Arc;

use platform_state::nodes::{Authority, Command, Node, RETIREMENT_TIMEOUT_MS, Removals};
use scheduler_core::services;
use statemachine::cluster::FeatureLevel;

use crate::{Controller, Status};

const SEAL_TIMEOUT_MS: u64 = 60_000;
/// The pause between attempts, and between readings of a directory that is about to change.
const RETRY_MS: u64 = 500;
/// The number of consecutive failures after which one is logged. A new master lacks the keyring for a moment.
const SILENT_FAILURES: u32 = 20;

type Round<'a> = crate::Round<'a, Seal, Result<Installation, String>>;

/// The controller.
#[derive(Debug, Default)]
pub struct ClusterAuthority {
    failures: u32,
    paused_until_ms: u64,
}

/// What the leader has in its `--node-dir`.
#[derive(Clone, Debug, Default)]
pub struct Directory {
    /// The generation of its CA, or 0 without one.
    pub generation: u64,
    /// Whether it has yet to receive the committed CA.
    pub is_outdated: bool,
    /// The removed nodes.
    pub removals: Removals,
}

/// Seals the CA of the leader's directory.
#[derive(Debug)]
pub struct Seal;

/// A CA for the journal.
#[derive(Debug)]
pub struct Installation {
    pub authority: Authority,
    /// The name and the certificate of the leader's node.
    pub leader: Option<(Arc<str>, Node)>,
}

impl Controller for ClusterAuthority {
    /// `None` if the directory cannot be read.
    type Reports = Option<Directory>;
    type Order = Seal;
    type Outcome = Result<Installation, String>;
    /// A lasting failure to log.
    type Output = Option<String>;
    const NAME: &str = "authority";

    fn step(&mut self, round: &mut Round<'_>, directory: &Option<Directory>) -> Option<String> {
        let state = &round.state.platform.nodes;
        let Some(directory) = directory.as_ref().filter(|directory| !directory.is_outdated) else {
            round.wake_in(RETRY_MS);
            return None;
        };
        // The cluster is new, or was restored from before a rotation.
        if directory.generation > state.authority().map_or(0, |stored| stored.generation) {
            return self.install(round);
        }
        let keys = state.lost_removals(&directory.removals, round.view.now);
        let level = round.view.cluster.cluster.feature_level;
        if !keys.is_empty() && state.is_managed() && level >= FeatureLevel::SAFE_DEFAULTS {
            round.commit(Command::RecoverRemovals { keys });
        }
        let installed_at = state.installed_at().filter(|_| state.is_rotating())?;
        if state.can_retire(round.view.now)
            || round.is_due(installed_at.after_ms(RETIREMENT_TIMEOUT_MS))
        {
            round.commit(Command::RetireAuthorities {});
        }
        None
    }
}

impl ClusterAuthority {
    fn install(&mut self, round: &mut Round<'_>) -> Option<String> {
        if !round.has_uptime(self.paused_until_ms) {
            return None;
        }
        let outcome = match round.order("seal", SEAL_TIMEOUT_MS, || Seal) {
            Status::Running => return None,
            Status::Done(outcome) => outcome,
            Status::TimedOut => Err("its key was not sealed in time".to_owned()),
        };
        self.paused_until_ms = round.uptime_ms + RETRY_MS;
        match outcome {
            Ok(Installation { authority, leader }) => {
                let record = leader.map(|(name, node)| Command::RecordCertificate { name, node });
                let commands = [Command::InstallAuthority { authority }].into_iter().chain(record);
                round.commit_together(
                    commands.map(|command| services::Command::Platform(command.into())),
                );
                None
            }
            Err(cause) => {
                self.failures = self.failures.saturating_add(1);
                (self.failures == SILENT_FAILURES).then_some(cause)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use platform_state::Sealed;
    use platform_state::nodes::Role;
    use scheduler_core::testing::Harness;
    use statemachine::Time;

    use super::*;
    use crate::testing::Rig;

    fn authority(generation: u64) -> Authority {
        let key = Sealed { key: 1, bytes: "key".into() };
        Authority {
            generation,
            certificate: generation.to_string().into(),
            chain: "".into(),
            key,
            lifetime_ms: 1,
        }
    }

    fn node(generation: u64) -> Node {
        let (ip, expires) = ([192, 0, 2, 1].into(), Time(u64::MAX / 2));
        Node {
            role: Role::Master,
            key: "key".into(),
            ip,
            alt_names: Vec::new(),
            generation,
            expires,
        }
    }

    #[test]
    fn a_newer_local_authority_is_recorded_with_its_node_despite_a_failure() {
        let mut rig = Rig::<ClusterAuthority>::new(Harness::new(&[]));
        let directory = Some(Directory { generation: 1, ..Directory::default() });
        rig.settle(&directory);
        rig.complete(|_| true, Err("no majority".into()));
        rig.settle(&directory);
        assert_eq!((rig.orders.len(), rig.wake_in_ms), (0, Some(RETRY_MS)));
        rig.pass_ms(RETRY_MS);
        rig.settle(&directory);
        rig.complete(
            |_| true,
            Ok(Installation { authority: authority(1), leader: Some(("a".into(), node(1))) }),
        );
        rig.settle(&directory);
        let nodes = &rig.harness.state().platform.nodes;
        assert_eq!((nodes.authority(), nodes.node("a")), (Some(&authority(1)), Some(&node(1))));
        assert_eq!((rig.orders.len(), rig.wake_in_ms), (0, None));
    }

    #[test]
    fn a_node_that_was_removed_after_the_backup_does_not_return() {
        let agent = |key: &str, ip| Node {
            role: Role::Agent,
            key: key.into(),
            ip: [192, 0, 2, ip].into(),
            ..node(1)
        };
        let record = |name: &str, node| Command::RecordCertificate { name: name.into(), node };
        let [mut original, mut restored] = [(); 2].map(|()| {
            let mut rig = Rig::<ClusterAuthority>::new(Harness::new(&[]));
            rig.request(Command::InstallAuthority { authority: authority(1) });
            rig.request(record("kept", agent("k", 2)));
            rig.request(record("early", agent("e", 3)));
            rig
        });
        original.request(record("late", agent("l", 4)));
        for name in ["early", "late"] {
            original.request(Command::RemoveNode { name: name.into(), next: None });
        }
        let expired = Removals::from([("k".into(), Time(0))]);
        let now = original.harness.host.world.now.after_ms(1);
        let removals = original.harness.state().platform.nodes.removals_with(&expired, now);
        restored.settle(&Some(Directory { generation: 1, is_outdated: false, removals }));
        let nodes = &restored.harness.state().platform.nodes;
        assert_eq!(nodes.nodes().map(|(name, _)| &**name).collect::<Vec<_>>(), ["kept"]);
        assert_eq!(["k", "e", "l"].map(|key| nodes.is_removed(key)), [false, true, true]);
    }

    #[test]
    fn a_rotation_ends_after_all_renewals_or_its_timeout_but_not_before_the_leader_has_switched() {
        for renews in [true, false] {
            let mut rig = Rig::<ClusterAuthority>::new(Harness::new(&[]));
            rig.request(Command::InstallAuthority { authority: authority(1) });
            rig.request(Command::RecordCertificate { name: "a".into(), node: node(1) });
            rig.request(Command::InstallAuthority { authority: authority(2) });
            let switched = Some(Directory { generation: 2, ..Directory::default() });
            rig.settle(&switched);
            assert!(rig.wake_in_ms.is_some());
            if renews {
                rig.request(Command::RecordCertificate { name: "a".into(), node: node(2) });
            } else {
                rig.pass_ms(RETIREMENT_TIMEOUT_MS);
            }
            rig.settle(&Some(Directory {
                generation: 1,
                is_outdated: true,
                ..Directory::default()
            }));
            assert!(rig.harness.state().platform.nodes.is_rotating());
            rig.settle(&switched);
            assert!(!rig.harness.state().platform.nodes.is_rotating());
        }
    }
}
