//! Pairs the ports of a template with the numbers that one instance has.

use scheduler_core::template::{Port, Template};

/// A port without any number gets the first unused one from here. Its container has an address of its own.
const FIRST_CHOSEN_PORT: u16 = 10_000;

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
    let taken = |number: &u16| {
        host_ports.contains(number) || template.ports().any(|(_, it)| it.container == Some(*number))
    };
    let mut free = (FIRST_CHOSEN_PORT..=u16::MAX).filter(|it| !taken(it));
    let bind = |(task, declared): (usize, &'a Port)| {
        let host = declared.host.and_then(|_| allocated.next());
        let container = declared.container.or(host).or_else(|| free.next()).unwrap_or(0);
        BoundPort { declared, task, host, container }
    };
    template.ports().map(bind).collect()
}

impl BoundPort<'_> {
    /// Returns the host port if there is one, and otherwise the container port.
    pub(crate) fn outer(&self) -> u16 {
        self.host.unwrap_or(self.container)
    }
}
