//! Bounds the data that short references expand to, such as port ranges and files that many services share.

use crate::limits::Limits;
use crate::node::{Node, Place, Result, Value};
use crate::yaml;

/// The approximate memory that expansions have added to a project.
pub(crate) struct Growth {
    pub(crate) limits: Limits,
    bytes: usize,
    ports: usize,
}

impl Growth {
    pub(crate) fn new(limits: Limits) -> Self {
        Self { limits, bytes: 0, ports: 0 }
    }

    /// Counts ports before their ranges are expanded.
    pub(crate) fn add_ports(&mut self, count: usize, place: &Place) -> Result<()> {
        self.ports = self.ports.saturating_add(count);
        if self.ports > self.limits.ports {
            let limit = self.limits.ports;
            return Err(place.report(format!(
                "the project expands to more than {limit} ports; use `network_mode: host`"
            )));
        }
        Ok(())
    }

    /// Fails if a list in a value has too many items.
    pub(crate) fn check_lists(&self, node: &Node) -> Result<()> {
        match &node.value {
            Value::List(items) if items.len() > self.limits.items => {
                Err(node.error(format!("it has more than {} items", self.limits.items)))
            }
            Value::List(items) => items.iter().try_for_each(|item| self.check_lists(item)),
            Value::Map(entries) => entries.values().try_for_each(|entry| self.check_lists(entry)),
            Value::Null | Value::Plain(_) | Value::Text(_) => Ok(()),
        }
    }

    /// Counts the expansion at `place`, and fails once the total exceeds the limit.
    pub(crate) fn add(&mut self, bytes: usize, place: &Place) -> Result<()> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > self.limits.bytes {
            let limit = self.limits.bytes >> 20;
            return Err(place.report(format!("the project expands to more than {limit} MiB")));
        }
        Ok(())
    }

    /// Counts a new or copied value.
    pub(crate) fn add_node(&mut self, node: &Node) -> Result<()> {
        self.add(yaml::memory(node, 0).map_err(|cause| node.error(cause))?, &node.place)
    }
}
