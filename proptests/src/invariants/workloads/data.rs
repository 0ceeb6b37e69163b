//! A volume has one writer at a time, and its data outlives everything but a request to destroy it.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::AgentId;

use super::process::Process;
use crate::client::compose_file::{DATA, volume_of};
use crate::invariants::{Violation, require};

/// The contents of a persistent volume, from the first process that mounted it.
#[derive(Debug)]
struct Contents {
    /// The id of its service, or the name of a group volume.
    service: String,
    /// When the user wrote the definition of that process.
    written_at: u64,
    /// The host and the volume's id. `None` once the data is deleted or lost.
    place: Option<(u8, String)>,
    /// The id under which the host last registered with the data.
    agent: String,
    /// The volume's id, which names its instance.
    id: String,
    /// Whether it is newer than a restored backup, and its host has not registered since.
    is_unknown: bool,
}

/// All data that services have written, and the requests that give it up.
#[derive(Debug, Default)]
pub struct Data {
    contents: Vec<Contents>,
    /// When a user last asked to destroy each service's volumes.
    destroyed_at: BTreeMap<String, u64>,
    /// The agents that an operator has declared gone, with their data.
    gone: BTreeSet<String>,
    /// The agents whose machines an operator has declared down.
    down: BTreeSet<String>,
    written_replicas: BTreeSet<String>,
}

impl Data {
    pub(super) fn destroy_requested(&mut self, service: &str, now: u64) {
        self.destroyed_at.insert(service.to_owned(), now);
    }

    pub(super) fn declared_gone(&mut self, cluster: &statemachine::State, id: AgentId) {
        let agent = cluster.agent_text(id);
        // A host can register with its volumes, and lose its disk before it has received its new id.
        let resources = cluster.agents.get(&id).into_iter().flat_map(|it| it.total.iter());
        for (_, volume) in resources.filter_map(|it| it.volume_id()) {
            for lost in
                self.contents.iter_mut().filter(|it| it.place.is_none() && *it.id == **volume)
            {
                lost.agent.clone_from(&agent);
            }
        }
        self.gone.insert(agent);
    }

    pub(super) fn declared_down(&mut self, agent: String) {
        self.down.insert(agent);
    }

    /// Records that a user accepts the loss of a service's data that no longer exists.
    pub fn write_off_missing(&mut self, service: &str) {
        self.contents.retain(|it| it.service != service || it.place.is_some());
    }

    /// Records that a user gives up the volumes of one instance.
    pub fn write_off_instance(&mut self, instance: &str) {
        self.contents.retain(|it| !it.id.contains(instance));
    }

    /// Records that a host has registered. Declaring its earlier id gone no longer gives up its data.
    pub fn registered(&mut self, host: u8, agent: &str) {
        for contents in &mut self.contents {
            contents.is_unknown &= !contents.is_on(host);
            if contents.is_on(host) && !self.gone.contains(&contents.agent) {
                agent.clone_into(&mut contents.agent);
            }
        }
    }

    /// Notes the data that a restored backup lacks. If its disk is lost too, the masters can never learn of it.
    pub(crate) fn restored(&mut self, backup: &scheduler_core::State) {
        for contents in &mut self.contents {
            let mut instances = backup.stateful.keys().chain(backup.retained.keys());
            contents.is_unknown = !instances.any(|it| contents.id.contains(&it.to_string()));
        }
    }

    /// Records that a process has written to the anonymous volumes of a replica.
    pub fn wrote_to_replica(&mut self, id: &str) {
        self.written_replicas.insert(id.to_owned());
    }

    pub(super) fn is_replica_written(&self, id: &str) -> bool {
        self.written_replicas.contains(id)
    }

    /// Records that a host has lost all its volumes.
    pub fn disk_lost(&mut self, host: u8) {
        for contents in self.contents.iter_mut().filter(|it| it.is_on(host)) {
            contents.place = None;
        }
    }

    /// Returns whether no user has given up these contents.
    fn is_wanted(&self, contents: &Contents) -> bool {
        !self.gone.contains(&contents.agent)
            && self.destroyed_at.get(&contents.service).is_none_or(|at| *at < contents.written_at)
    }

    fn find(&self, host: u8, id: &str) -> Option<usize> {
        let is_it = |place: &(u8, String)| place.0 == host && place.1 == id;
        self.contents.iter().position(|it| it.place.as_ref().is_some_and(is_it))
    }

    pub(super) fn deleted(&mut self, host: u8, id: &str) -> Result<(), Violation> {
        if let Some(name) =
            id.split('#').nth(1).filter(|_| task_preparation::replica::is_anonymous(id))
        {
            return require(
                self.destroyed_at.contains_key(name),
                "data is destroyed only on request",
                || format!("volume {id} on agent {host}"),
            );
        }
        let Some(index) = self.find(host, id) else { return Ok(()) };
        let contents = self.contents.remove(index);
        require(!self.is_wanted(&contents), "data is destroyed only on request", || {
            format!("volume {id} on agent {host}")
        })
    }

    /// Checks that a process gets an empty volume only while its service has fewer with data than `largest`.
    /// `is_concluded` is whether its task has already ended for the masters.
    pub(super) fn mounted(
        &mut self,
        process: &Process,
        largest: usize,
        is_concluded: bool,
    ) -> Result<(), Violation> {
        let start = &process.start;
        let shared = volume_of(&start.program.workload);
        let name = start.shared.as_ref().and_then(|id| id.split('#').nth(1));
        require(name == shared, "a process mounts the volume of its definition", || {
            format!("{} has {:?}", process.task, start.shared)
        })?;
        let mut ids = start.volumes.iter().chain(&start.shared);
        let Some(id) = ids.find(|id| self.find(start.host, id).is_none()) else {
            return Ok(());
        };
        // All users of a group volume have the same one, whatever their names.
        let service = shared.unwrap_or(&start.program.workload).to_owned();
        let largest = if shared.is_some() { 1 } else { largest };
        let traceable = self.contents.iter().filter(|it| it.place.is_some() || !it.is_unknown);
        let wanted = traceable.filter(|it| it.service == service && self.is_wanted(it)).count();
        self.contents.push(Contents {
            service,
            written_at: start.program.written_at,
            place: Some((start.host, id.clone())),
            agent: start.agent.clone(),
            id: id.clone(),
            is_unknown: false,
        });
        // A launch can reach a gone agent after its replacement has started. Its volume is then the replaced one.
        let is_replaced = is_concluded && self.gone.contains(&start.agent);
        require(is_replaced || wanted < largest, "no empty volume replaces one with data", || {
            format!("{} starts empty, although {wanted} volumes have data", process.task)
        })
    }

    /// Checks that no running process has one of the new one's volumes. An operator who declares an agent gone or its
    /// machine down vouches that its processes have ended, and so does one who wipes an instance that is out of contact.
    /// `is_concluded` is whether the new one's task has already ended for the masters.
    pub(super) fn alone<'a>(
        &self,
        process: &Process,
        is_concluded: bool,
        all: impl Iterator<Item = &'a Process>,
    ) -> Result<(), Violation> {
        let new = &process.start;
        let is_exclusive = volume_of(&new.program.workload) == Some(DATA);
        let mut running = all.filter(|it| it.end.is_none());
        let writer = running.find(|Process { start: old, is_fenced, .. }| {
            // A launch that is on its way to such an agent can arrive after its replacement's.
            let is_declared = |it: &String| self.gone.contains(it) || self.down.contains(it);
            let is_fenced =
                *is_fenced || is_declared(&old.agent) || is_concluded && is_declared(&new.agent);
            !is_fenced && old.external.iter().any(|it| new.external.contains(it))
                || is_exclusive && old.host == new.host && old.shared == new.shared
                || old.host == new.host && old.volumes.iter().any(|it| new.volumes.contains(it))
        });
        require(writer.is_none(), "a volume has at most one writer", || {
            format!(
                "{} starts beside {:?}",
                process.task,
                writer.map(|it| (&it.task, it.start.host))
            )
        })
    }
}

impl Contents {
    fn is_on(&self, host: u8) -> bool {
        self.place.as_ref().is_some_and(|it| it.0 == host)
    }
}

#[cfg(test)]
mod tests {
    use super::super::Start;
    use super::*;
    use crate::client::Program;
    use crate::plan::Release;

    /// Starts the only instance of a service on a host's own volume. Returns whether that is allowed.
    fn mounts(data: &mut Data, host: u8, is_concluded: bool) -> bool {
        let start = Start {
            framework: String::new(),
            host,
            agent: format!("S{host}"),
            program: Program {
                workload: "/db".into(),
                written_at: 0,
                release: Release::Good,
                request: None,
            },
            digest: None,
            volumes: vec![format!("volume{host}")],
            shared: None,
            external: Vec::new(),
            is_root: false,
            is_checked: false,
            will_fail: false,
        };
        data.mounted(&Process::new("db", start), 1, is_concluded).is_ok()
    }

    #[test]
    fn only_an_ended_task_on_a_gone_agent_may_start_after_its_replacement() {
        for (host, is_concluded, is_allowed) in
            [(0, true, true), (0, false, false), (2, true, false)]
        {
            let mut data = Data { gone: ["S0".to_owned()].into(), ..Data::default() };
            assert!(mounts(&mut data, 1, false));
            assert_eq!(mounts(&mut data, host, is_concluded), is_allowed);
            assert!(data.deleted(1, "volume1").is_err(), "the replacement's data stays protected");
        }
    }
}
