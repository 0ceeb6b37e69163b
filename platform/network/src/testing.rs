//! Builds workloads and directories for tests.

use crate::directory::Directory;
use crate::feed::Table;
use crate::model::{Instance, WORKLOADS, Workload};

pub(crate) fn texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(ToString::to_string).collect()
}

pub(crate) fn workload(path: &str, namespace: Option<&str>) -> Workload {
    Workload { path: path.into(), namespace: namespace.map(Into::into), ..Workload::default() }
}

/// Returns a service with the address 10.0.0.`number`, and a ready instance at 10.1.0.`number`.
pub(crate) fn service(path: &str, namespace: Option<&str>, number: u8) -> Workload {
    let instance = Instance { address: [10, 1, 0, number].into(), is_ready: true, index: Some(0) };
    let address = Some([10, 0, 0, number].into());
    Workload { address, instances: vec![instance], ..workload(path, namespace) }
}

pub(crate) fn directory(workloads: &[Workload]) -> Directory {
    let (mut table, mut directory) = (Table::default(), Directory::default());
    for workload in workloads {
        table.set(&format!("{WORKLOADS}{}", workload.path), workload);
    }
    directory.update(&table);
    directory
}
