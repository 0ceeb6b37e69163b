//! Assigns service ports, without giving one to two requests that are in progress.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use scheduler_core::State;
use scheduler_core::model::Path;

use super::Reader;

/// The range from which a service port of 0 is replaced, as in Marathon.
const SERVICE_PORTS: RangeInclusive<u16> = 10_000..=20_000;

/// The service ports of the requests that are not committed yet. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct HeldPorts(Arc<Mutex<BTreeSet<u16>>>);

/// The service ports of one request.
#[derive(Debug)]
pub(super) struct ServicePorts {
    held: HeldPorts,
    /// Those that it took from the range.
    assigned: Vec<u16>,
    /// Those that its definitions name.
    named: BTreeSet<u16>,
}

impl HeldPorts {
    fn lock(&self) -> MutexGuard<'_, BTreeSet<u16>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ServicePorts {
    pub(super) fn new(held: &HeldPorts) -> Self {
        Self { held: held.clone(), assigned: Vec::new(), named: BTreeSet::new() }
    }

    /// Continues after the highest port in use, so that a port is not reused while another is available.
    fn take(&mut self, state: &State) -> Option<u16> {
        let mut held = self.held.lock();
        let stored = state.service_ports.get_prev(SERVICE_PORTS.end()).map(|(port, _)| port);
        let highest = stored.max(self.named.range(SERVICE_PORTS).next_back()).max(held.last());
        let later =
            highest.map_or(0, |it| it + 1).max(*SERVICE_PORTS.start())..=*SERVICE_PORTS.end();
        let port = later.chain(SERVICE_PORTS).find(|it| {
            !state.service_ports.contains_key(it) && !self.named.contains(it) && !held.contains(it)
        })?;
        held.insert(port);
        self.assigned.push(port);
        Some(port)
    }
}

impl AsRef<[u16]> for ServicePorts {
    fn as_ref(&self) -> &[u16] {
        &self.assigned
    }
}

impl Drop for ServicePorts {
    fn drop(&mut self) {
        let mut held = self.held.lock();
        for port in &self.assigned {
            held.remove(port);
        }
    }
}

impl Reader<'_> {
    /// Replaces each 0 among the service ports of a definition, with the service's previous port at that position if
    /// it had one. An exhausted range is reported for the field at `path`.
    pub fn assign_ports(&mut self, id: &Path, ports: &mut [u16], path: &str) {
        let state = self.context.state;
        let previous = state.services.get(id).map_or(&[][..], |it| &it.current.spec.service_ports);
        let named: BTreeSet<u16> = ports.iter().copied().filter(|it| *it != 0).collect();
        self.ports.named.extend(&named);
        for (index, port) in ports.iter_mut().enumerate().filter(|(_, it)| **it == 0) {
            let kept = previous.get(index).copied().filter(|it| !named.contains(it));
            let Some(number) = kept.or_else(|| self.ports.take(state)) else {
                let cause = "all service ports are in use; name one, or declare no port";
                return self.report.error(path, cause);
            };
            *port = number;
        }
    }
}
