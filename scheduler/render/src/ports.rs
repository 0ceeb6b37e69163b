//! Pairs the ports of a template with the numbers that one instance has.

use scheduler_core::template::{Port, Template};

/// A declared port with the numbers that one instance has.
#[derive(Clone, Copy, Debug)]
pub struct BoundPort<'a> {
    pub declared: &'a Port,
    /// The position of its container.
    pub task: usize,
    pub host: Option<u16>,
    /// The port that the task listens on.
    pub container: u16,
}

/// Distributes an instance's host ports over the ports that declare one.
pub fn bind<'a>(template: &'a Template, host_ports: &[u16]) -> Vec<BoundPort<'a>> {
    let mut allocated = host_ports.iter().copied();
    let bind = |(task, declared): (usize, &'a Port)| {
        let host = declared.host.and_then(|_| allocated.next());
        BoundPort { declared, task, host, container: declared.container.or(host).unwrap_or(0) }
    };
    template.ports().map(bind).collect()
}

impl BoundPort<'_> {
    /// Returns the host port if there is one, and otherwise the container port.
    pub(crate) fn outer(&self) -> u16 {
        self.host.unwrap_or(self.container)
    }
}
