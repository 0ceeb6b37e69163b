//! The records of volumes on the hosts' disks, and hosts that boot from a snapshot of those.

use std::collections::BTreeMap;

use scheduler_core::testing::Records;
use statemachine::AgentId;

use crate::volumes::hosts::Host;
use crate::volumes::ledger::Contents;
use crate::volumes::site::Site;

#[derive(Default)]
pub(super) struct Disks {
    records: BTreeMap<AgentId, Records>,
    snapshots: BTreeMap<AgentId, (Contents, Records)>,
    /// The reverted hosts that have not reported their records yet.
    unreported: Vec<AgentId>,
}

impl Disks {
    /// Lets the connected hosts advance and report their records, and the tasks that ended while they were away.
    pub(super) fn exchange(&mut self, site: &mut Site) {
        for host in site.hosts.iter_mut().filter(|it| it.is_connected) {
            let Some(agent) = host.agent else { continue };
            if self.unreported.contains(&agent) {
                // Each launch states the generations that it requires, and the agent rejects it if its own are older.
                host.skip_launches(&site.harness);
                self.unreported.retain(|it| *it != agent);
            }
            site.harness.report_ended_tasks(agent);
            self.records.entry(agent).or_default().exchange(&mut site.harness, agent);
        }
    }

    /// Takes a snapshot of a host's disk, or boots the host from one.
    pub(super) fn disturb(&mut self, site: &mut Site) {
        let is_idle = site.harness.state().platform.backups.active().next().is_none();
        let number = site.rng.below(site.hosts.len() as u64) as usize;
        let host = &mut site.hosts[number];
        let Some(agent) = host.agent.filter(|_| is_idle && host.is_connected) else { return };
        let records = self.records.entry(agent).or_default();
        let snapshot = self.snapshots.remove(&agent);
        let Some((volumes, older)) = snapshot.filter(|it| is_older(it, host, records)) else {
            self.snapshots.insert(agent, (host.volumes.clone(), records.clone()));
            return;
        };
        host.disconnect(&mut site.harness);
        host.reboot(&mut site.ledger);
        let changed = volumes.iter().filter(|(id, content)| host.volumes[*id] != **content);
        site.ledger.reverted.extend(changed.map(|(id, _)| id.clone()));
        (host.volumes, *records) = (volumes, older);
        host.returns_at = site.ticks + site.rng.between(1, 5);
        self.unreported.push(agent);
        site.note(format_args!("host {number} with {agent:?} is reverted"));
        site.ledger.acknowledged.forget_lost(&site.hosts);
    }
}

/// Returns whether a snapshot has the host's volumes, each in an earlier generation. Nothing distinguishes two copies of one.
fn is_older((volumes, older): &(Contents, Records), host: &Host, records: &Records) -> bool {
    volumes.keys().eq(host.volumes.keys())
        && volumes.keys().all(|id| older.generation(id) < records.generation(id))
}
