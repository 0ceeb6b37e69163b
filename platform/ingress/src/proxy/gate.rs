//! Counts the client connections, in all and by address.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ipnet::IpNet;

/// Admits connections.
#[derive(Debug)]
pub(super) struct Gate {
    maximum: usize,
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    open: usize,
    by_source: HashMap<IpAddr, usize>,
    trusted: Vec<IpNet>,
}

/// One open connection.
#[derive(Debug)]
pub(super) struct Permit {
    gate: Arc<Gate>,
    pub(super) address: IpAddr,
}

/// Returns the address under which a client is counted. One IPv6 client has a whole /64.
pub(super) fn source(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(it) => Ipv6Addr::from_bits(it.to_bits() >> 64 << 64).into(),
    }
}

impl Gate {
    pub(super) fn new(maximum: usize) -> Self {
        Self { maximum, counts: Mutex::default() }
    }

    /// Exempts load balancers from the limit per address.
    pub(super) fn trust(&self, networks: Vec<IpNet>) {
        self.counts().trusted = networks;
    }

    pub(super) fn open(&self) -> usize {
        self.counts().open
    }

    pub(super) fn is_full(&self) -> bool {
        self.open() >= self.maximum
    }

    /// Counts a connection, unless its address has half of the maximum.
    pub(super) fn admit(self: &Arc<Self>, address: IpAddr) -> Option<Permit> {
        let mut counts = self.counts();
        let is_trusted = counts.trusted.iter().any(|it| it.contains(&address));
        let own = counts.by_source.entry(source(address)).or_default();
        if *own >= self.maximum.div_ceil(2) && !is_trusted {
            return None;
        }
        *own += 1;
        counts.open += 1;
        Some(Permit { gate: self.clone(), address })
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Permit {
    /// Counts the connection for the client that a load balancer has named, unless that has too many.
    pub(super) fn transfer(self, address: IpAddr) -> Option<Self> {
        self.gate.admit(address)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let (mut counts, source) = (self.gate.counts(), source(self.address));
        counts.open -= 1;
        match counts.by_source.get_mut(&source) {
            Some(own) if *own > 1 => *own -= 1,
            _ => drop(counts.by_source.remove(&source)),
        }
    }
}
