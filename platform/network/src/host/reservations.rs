//! Keeps the address of each member of a set on this host through restarts: one file per address, with the member's name.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::{fs, io};

use durable_file::Writer;
use ipnet::Ipv4Net;

use crate::model::gateway;

const DIRECTORY: &str = "reservations";

/// The workload and the slot that each reserved address belongs to.
#[derive(Debug, Default)]
pub(super) struct Reservations(BTreeMap<Ipv4Addr, (String, u32)>);

impl Reservations {
    pub(super) fn read(directory: &Path) -> Self {
        let entries = fs::read_dir(directory.join(DIRECTORY)).into_iter().flatten().flatten();
        let read = |entry: fs::DirEntry| {
            let owner = serde_json::from_slice(&fs::read(entry.path()).ok()?).ok()?;
            Some((entry.file_name().to_str()?.parse().ok()?, owner))
        };
        Self(entries.filter_map(read).collect())
    }

    /// Returns the address that is reserved for a member.
    pub(super) fn of(&self, member: Option<&(String, u32)>) -> Option<Ipv4Addr> {
        self.0.iter().find(|(_, owner)| Some(*owner) == member).map(|(address, _)| *address)
    }

    /// Lists the workloads that have reservations.
    pub(super) fn workloads(&self) -> Vec<String> {
        self.0.values().map(|(workload, _)| workload.clone()).collect()
    }

    /// Lists the addresses to try for a container: its own, the others from `last` on, and finally the reserved ones.
    pub(super) fn candidates(
        &self,
        subnet: Ipv4Net,
        last: Option<Ipv4Addr>,
        member: Option<&(String, u32)>,
        exists: impl Fn(&str) -> bool,
    ) -> Vec<Ipv4Addr> {
        let mut all: Vec<_> = subnet.hosts().filter(|it| *it != gateway(subnet)).collect();
        all.sort_by_cached_key(|address| {
            let owner = self.0.get(address);
            let is_own = member.is_some() && owner == member;
            let taken = owner.map(|(workload, _)| exists(workload));
            (!is_own, taken, Some(*address) <= last)
        });
        all
    }

    /// Records that a container has an address. Only a member keeps it.
    pub(super) fn assign(
        &mut self,
        directory: &Path,
        address: Ipv4Addr,
        member: Option<&(String, u32)>,
    ) -> io::Result<()> {
        if self.0.get(&address) == member {
            return Ok(());
        }
        let path = |address: Ipv4Addr| directory.join(DIRECTORY).join(address.to_string());
        for former in self.of(member).into_iter().chain([address]) {
            if self.0.remove(&former).is_some() {
                fs::remove_file(path(former))?;
            }
        }
        let Some(member) = member else { return Ok(()) };
        fs::create_dir_all(directory.join(DIRECTORY))?;
        Writer::durable().replace(&path(address), &serde_json::to_vec(member)?)?;
        self.0.insert(address, member.clone());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_gets_its_address_again_and_others_get_it_last() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let subnet: Ipv4Net = "10.0.0.0/29".parse().map_err(io::Error::other)?;
        let (first, second) = (("/db".to_owned(), 1), ("/gone".to_owned(), 1));
        let mut known = Reservations::default();
        for (address, member) in [(5, &first), (2, &first), (3, &second)] {
            known.assign(directory.path(), [10, 0, 0, address].into(), Some(member))?;
        }
        let known = Reservations::read(directory.path());
        let order = |member| -> Vec<u8> {
            let all =
                known.candidates(subnet, Some([10, 0, 0, 4].into()), member, |it| it == "/db");
            all.iter().map(|address| address.octets()[3]).collect()
        };
        assert_eq!(order(Some(&first)), [2, 5, 6, 4, 3]);
        assert_eq!(order(None), [5, 6, 4, 3, 2]);
        Ok(())
    }
}
