//! The decoded form of the feed's network keys.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};

use crate::feed::Table;
use crate::model::{
    API, FRAMEWORK_USERS, HOSTS, Host, MASTERS, PREFIX, SETTINGS, Settings, TRIAL, WORKLOADS,
    Workload,
};

/// The hosts and workloads of the network.
#[derive(Debug, Default)]
pub struct Directory {
    /// `None` while the network is off.
    pub settings: Option<Settings>,
    /// Whether the hosts test encrypted links.
    pub is_on_trial: bool,
    /// The addresses of the masters, and of the agents that have not joined.
    pub masters: Vec<Ipv4Addr>,
    /// See [`FRAMEWORK_USERS`].
    pub framework_users: Vec<String>,
    /// Where the masters serve their API.
    pub api: Vec<SocketAddrV4>,
    /// By the numbers of their agents.
    pub hosts: BTreeMap<String, Host>,
    /// By the id of a service, `job:NAME`, or `framework:/NAMESPACE/ID`.
    pub workloads: BTreeMap<String, Workload>,
    /// Pairs of the path that an alias stands for, and the service that has it.
    aliases: BTreeSet<(String, String)>,
    table: Table,
}

impl Directory {
    /// Decodes the keys that changed since the last call. Returns whether any did.
    pub fn update(&mut self, table: &Table) -> bool {
        let old = std::mem::replace(&mut self.table, table.clone());
        let mut has_changed = false;
        for key in table.changed_since(&old).filter(|it| it.starts_with(PREFIX)) {
            has_changed = true;
            if let Some(id) = key.strip_prefix(WORKLOADS) {
                self.replace_workload(id, table.get(key));
            } else if let Some(agent) = key.strip_prefix(HOSTS) {
                replace(&mut self.hosts, agent, table.get(key));
            } else if key == SETTINGS {
                self.settings = table.get(key);
            } else if key == FRAMEWORK_USERS {
                self.framework_users = table.get(key).unwrap_or_default();
            } else if key == TRIAL {
                self.is_on_trial = table.get(key).unwrap_or_default();
            } else if key == API {
                self.api = table.get(key).unwrap_or_default();
            } else if key == MASTERS {
                self.masters = table.get(key).unwrap_or_default();
            }
        }
        has_changed
    }

    fn replace_workload(&mut self, id: &str, workload: Option<Workload>) {
        let pairs = |of: &Workload| -> Vec<_> {
            let path = |alias: &String| format!("{}/{}", of.group(), alias.to_ascii_lowercase());
            of.aliases.iter().map(|it| (path(it), id.to_owned())).collect()
        };
        for pair in self.workloads.get(id).map_or_default(pairs) {
            self.aliases.remove(&pair);
        }
        self.aliases.extend(workload.iter().flat_map(pairs));
        replace(&mut self.workloads, id, workload);
    }

    /// Returns the service that has this path as an alias, or else as its id.
    pub fn service(&self, path: &str) -> Option<&Workload> {
        let alias = self.aliases.range((path.to_owned(), String::new())..).next();
        self.workloads.get(alias.filter(|(it, _)| it == path).map_or(path, |(_, id)| id.as_str()))
    }

    /// Returns the instance or the task in a group that has this name, with its workload.
    pub(crate) fn instance(&self, group: &str, name: &str) -> Option<(&Workload, Ipv4Addr)> {
        let of_jobs = format!("{}.", group.replace('/', "."));
        let prefixes =
            [format!("{group}/"), format!("job:{}", &of_jobs[1..]), format!("framework:{group}/")];
        let below = prefixes.iter().flat_map(|prefix| {
            self.workloads.range(prefix.clone()..).take_while(move |(id, _)| id.starts_with(prefix))
        });
        let mut members = below.map(|(_, it)| it).filter(|it| it.group() == group);
        members.find_map(|it| Some((it, *it.instance_names.get(name)?)))
    }

    /// Returns the host whose subnet contains an address.
    pub fn host_of(&self, address: Ipv4Addr) -> Option<&Host> {
        self.hosts.values().find(|it| it.subnet.contains(&address))
    }
}

fn replace<T>(map: &mut BTreeMap<String, T>, key: &str, value: Option<T>) {
    match value {
        Some(value) => map.insert(key.to_owned(), value),
        None => map.remove(key),
    };
}
