//! What hosts report about their disks, and disks that are reverted to a snapshot or removed.

use std::collections::BTreeMap;

use scheduler_core::model::operations::{Effect, Inventory, Plan};
use scheduler_core::services::Command;
use scheduler_core::testing::{Harness, Records};
use statemachine::AgentId;

use crate::invariants::Violation;
use crate::volumes::hosts::Host;
use crate::volumes::ledger::{Contents, title};
use crate::volumes::site::Site;
use crate::volumes::writes::Writes;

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
            report_copies(&mut site.harness, host, &site.ledger.acknowledged, agent);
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

/// Records the kept copies of a host that a restore or a conflict names, as the controller of retirements does.
fn report_copies(harness: &mut Harness, host: &Host, writes: &Writes, agent: AgentId) {
    let named = host.kept.iter().enumerate().filter(|(_, copy)| writes.is_named(copy));
    let copies = named.map(|(number, copy)| (number.to_string().into(), title(&copy.id).into()));
    let inventory = Inventory { copies: copies.collect(), ..Inventory::default() };
    if harness.state().inventories.get(&agent).map_or_default(|it| (**it).clone()) != inventory {
        harness
            .request(&Command::RecordInventory { agent, inventory })
            .expect("an inventory is recorded");
    }
}

/// Replaces the host of an agent that an operation has removed. Unless it was out of contact, only what the plan names may be lost.
pub(super) fn discard(site: &mut Site, agent: AgentId, plan: &Plan) -> Result<(), Violation> {
    let Some(number) = site.hosts.iter().position(|it| it.agent == Some(agent)) else {
        return Ok(());
    };
    let host = &mut site.hosts[number];
    host.reboot(&mut site.ledger);
    let lost = || {
        plan.effects
            .iter()
            .filter_map(|it| if let Effect::DataLost(data) = it { Some(data.name()) } else { None })
    };
    let is_spared = |name: &str| host.is_connected && lost().all(|it| it != name);
    host.volumes.retain(|id, _| is_spared(&title(id)));
    let mut numbers = 0_usize..;
    host.kept.retain(|_| is_spared(&numbers.next().unwrap_or_default().to_string()));
    site.ledger.acknowledged.forget_lost(&site.hosts);
    site.hosts[number] = Host::new(number);
    site.hosts[number].returns_at = site.ticks + site.rng.between(1, 10);
    site.note(format_args!("host {number} with {agent:?} is replaced"));
    site.ledger.acknowledged.check(&site.hosts)
}

/// Returns whether a snapshot has the host's volumes, each in an earlier generation. Nothing distinguishes two copies of one.
fn is_older((volumes, older): &(Contents, Records), host: &Host, records: &Records) -> bool {
    volumes.keys().eq(host.volumes.keys())
        && volumes.keys().all(|id| older.generation(id) < records.generation(id))
}
