//! The records of a host's containers: one file per address, which the helper reads too.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::directory::Directory;
use crate::kernel::veth;
use crate::model::Workload;

const DIRECTORY: &str = "containers";

/// A container on the network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Container {
    /// The path at which its network namespace is mounted.
    pub namespace: PathBuf,
    /// The key of its workload. A task of another framework has none.
    pub workload: Option<String>,
    /// The number of an instance that keeps its address.
    #[serde(default)]
    pub slot: Option<u32>,
    /// The servers that resolve other names for it, instead of the host's.
    pub name_servers: Vec<IpAddr>,
    /// Its workload when it started, which applies while the directory lacks it.
    pub initial: Workload,
}

impl Container {
    /// Returns the workload whose names and policy apply.
    pub(super) fn identity<'a>(&'a self, directory: &'a Directory) -> &'a Workload {
        self.workload.as_ref().and_then(|it| directory.workloads.get(it)).unwrap_or(&self.initial)
    }
}

fn path(directory: &Path, address: Ipv4Addr) -> PathBuf {
    directory.join(DIRECTORY).join(address.to_string())
}

pub(super) fn read(directory: &Path, address: Ipv4Addr) -> Option<Container> {
    serde_json::from_slice(&fs::read(path(directory, address)).ok()?).ok()
}

/// Reads the records of the containers whose interface exists.
pub(super) fn read_all(directory: &Path) -> BTreeMap<Ipv4Addr, Container> {
    let entries = fs::read_dir(directory.join(DIRECTORY)).into_iter().flatten().flatten();
    let addresses = entries.filter_map(|it| it.file_name().to_str()?.parse::<Ipv4Addr>().ok());
    addresses
        .filter(|it| veth::exists(*it))
        .filter_map(|it| Some((it, read(directory, it)?)))
        .collect()
}

pub(super) fn write(directory: &Path, address: Ipv4Addr, container: &Container) -> io::Result<()> {
    fs::create_dir_all(directory.join(DIRECTORY))?;
    fs::write(path(directory, address), serde_json::to_vec(container)?)
}

/// Removes a record. One that remains is ignored, because its interface is gone.
pub(super) fn remove(directory: &Path, address: Ipv4Addr) {
    let _ = fs::remove_file(path(directory, address));
}
