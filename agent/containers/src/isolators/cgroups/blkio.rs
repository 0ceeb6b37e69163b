//! Isolator `cgroups/blkio`: reports block I/O statistics per device.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;

use agent_model::allocation::Allocation;
use agent_model::launch::IsolateError;
use agent_shim::cgroups::{Cgroups, Subsystem};
use agent_shim::container::spec::Spec;
use protocol::v1;
use protocol::v1::cgroup_info::blkio::throttling::Statistics;
use protocol::v1::cgroup_info::blkio::{self, Operation, Value};

use super::membership::CgroupMembership;
use crate::container::Container;
use crate::isolators::Isolator;

#[derive(Debug)]
pub(crate) struct Blkio {
    cgroups: Arc<Cgroups>,
    group: CgroupMembership,
}

impl Blkio {
    /// Fails if the controller is unavailable.
    pub(crate) fn new(cgroups: Arc<Cgroups>) -> Result<Self, String> {
        let group = CgroupMembership::new(Arc::clone(&cgroups), Subsystem::Blkio, "cgroups/blkio")?;
        Ok(Self { cgroups, group })
    }
}

impl Isolator for Blkio {
    fn name(&self) -> &'static str {
        self.group.name()
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        self.group.prepare(container, spec)
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.group.share(container_id, share)
    }

    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        let Some(directory) = self.cgroups.own(Subsystem::Blkio, container_id) else { return };
        // The cgroup may have been removed meanwhile.
        let read = |file: &str| fs::read_to_string(directory.join(file)).unwrap_or_default();
        let throttling = if self.cgroups.is_unified() {
            by_device(&read("io.stat"))
        } else {
            let [count, bytes] = ["io_serviced", "io_service_bytes"]
                .map(|name| read(&format!("blkio.throttle.{name}_recursive")));
            by_operation(&count, &bytes)
        };
        let entry = blkio::Statistics { throttling, ..blkio::Statistics::default() };
        statistics.blkio_statistics = Some(entry);
    }
}

fn device(text: &str) -> Option<v1::device::Number> {
    let (major, minor) = text.split_once(':')?;
    Some(v1::device::Number {
        major_number: major.parse().ok()?,
        minor_number: minor.parse().ok()?,
    })
}

fn value(operation: Operation, value: u64) -> Value {
    Value { op: Some(operation.into()), value: Some(value) }
}

/// Parses cgroups v2 lines: `8:0 rbytes=4096 wbytes=0 rios=1 wios=0 …`.
fn by_device(text: &str) -> Vec<Statistics> {
    let read = |line: &str| {
        let (number, rest) = line.split_once(' ')?;
        let get = |name: &str| {
            let found = rest.split(' ').find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
            found?.parse::<u64>().ok()
        };
        let (reads, writes) = (get("rios")?, get("wios")?);
        let (read, written) = (get("rbytes")?, get("wbytes")?);
        let values = |read, written| {
            let all = [(Operation::Read, read), (Operation::Write, written)];
            let total = value(Operation::Total, read + written);
            all.map(|(operation, count)| value(operation, count))
                .into_iter()
                .chain([total])
                .collect()
        };
        Some(Statistics {
            device: Some(device(number)?),
            io_serviced: values(reads, writes),
            io_service_bytes: values(read, written),
        })
    };
    text.lines().filter_map(read).collect()
}

/// Parses cgroups v1 lines such as `8:0 Read 4096`, from one file for counts and one for bytes.
fn by_operation(count: &str, bytes: &str) -> Vec<Statistics> {
    let mut found: BTreeMap<&str, Statistics> = BTreeMap::new();
    for (text, is_bytes) in [(count, false), (bytes, true)] {
        for line in text.lines() {
            let mut words = line.split(' ');
            let (Some(number), Some(name)) = (words.next(), words.next()) else { continue };
            let amount = words.next().and_then(|word| word.parse().ok());
            let operation = Operation::from_str_name(&name.to_uppercase());
            let (Some(device), Some(operation), Some(amount)) = (device(number), operation, amount)
            else {
                continue;
            };
            let entry = found.entry(number).or_default();
            entry.device = Some(device);
            let list = if is_bytes { &mut entry.io_service_bytes } else { &mut entry.io_serviced };
            list.push(value(operation, amount));
        }
    }
    found.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cgroups_v1_and_v2_report_the_same_statistics() {
        let count = "8:0 Read 1\n8:0 Write 2\n8:0 Total 3\nTotal 3\n";
        let bytes = "8:0 Read 4096\n8:0 Write 8192\n8:0 Total 12288\nTotal 12288\n";
        let old = by_operation(count, bytes);
        let new = by_device("8:0 rbytes=4096 wbytes=8192 rios=1 wios=2 dbytes=0 dios=0\n");
        assert_eq!(old, new);
        let [entry] = &new[..] else { panic!("one device") };
        assert_eq!(entry.io_service_bytes[2], value(Operation::Total, 12288));
    }

    #[test]
    fn malformed_lines_are_skipped() {
        assert_eq!(by_device("8:0\nx rbytes=1 wbytes=1 rios=1 wios=1\n\n"), []);
        assert_eq!(by_operation("8:0 Read\nx Read 1\n8:0 Moon 1\n", ""), []);
    }
}
