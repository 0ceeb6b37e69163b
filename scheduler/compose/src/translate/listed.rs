//! Reads what a project has from the masters' responses, for the CLI and for the masters' own translation.

use std::collections::BTreeMap;

use routes::types::{HostPaths, ProjectRecords, Volume, VolumeState};

use super::existing::{Existing, Home};
use super::identity::ANCHOR_PREFIX;
use super::names::Names;

impl Existing {
    /// Selects the volumes of a group.
    pub fn of_volumes(all: &[Volume], group: &str) -> Self {
        let own = all
            .iter()
            .filter(|it| it.shared && it.service == group && it.state != VolumeState::Destroying);
        let located = own.clone().filter(|it| !it.host.is_empty());
        Self {
            volumes: own.clone().map(|it| (it.name.clone(), it.origin.clone())).collect(),
            kinds: own.filter_map(|it| Some((it.name.clone(), it.kind?))).collect(),
            hosts: located.map(|it| (it.name.clone(), it.host.clone())).collect(),
            ..Self::default()
        }
    }

    /// Adds the hosts of removed services, from the project's records and from the anchors of their instances. The hosts of
    /// deployed services must have been added, because they take precedence.
    pub fn add_removed(&mut self, names: &Names, records: ProjectRecords, volumes: &[Volume]) {
        for (name, HostPaths { paths, hosts }) in records.homes {
            let service = format!("{}/{name}", names.group());
            self.homes.push(Home { service, paths, hosts, declared: None });
        }
        let mut anchored = BTreeMap::<&str, Vec<String>>::new();
        for it in volumes {
            let is_kept = it.retained && it.state != VolumeState::Destroying && !it.host.is_empty();
            if is_kept && it.name == ANCHOR_PREFIX && names.of_service(&it.service).is_some() {
                anchored.entry(&it.service).or_default().push(it.host.clone());
            }
        }
        let home = |(id, hosts): (&str, _)| Home { service: id.into(), hosts, ..Home::default() };
        self.homes.extend(anchored.into_iter().map(home));
    }
}
