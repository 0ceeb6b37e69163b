//! The tag in a packet's header that names the workload for which the sender's table has the destination address.
//!
//! Addresses are reused, and a table can be arbitrarily old. The receiving host knows its own containers, so it delivers a
//! tagged packet only to a container of that workload. Hosts of all releases must derive the same tag.

use std::ops::RangeInclusive;

use crate::model::Workload;

/// The TTLs of tags. No system starts with one of them, and 255 is 47 hops away.
pub(super) const TTLS: RangeInclusive<u8> = 129..=208;
/// The numbers of those that services have, and jobs after them.
const SERVICE_TTLS: u32 = 64;
const JOB_TTLS: u32 = 16;
const DSCPS: u32 = 64;
/// Matches the packet that opens a TCP connection.
pub(super) const SYN: &str = "tcp flags & (syn | ack) == syn";

/// The fields of the IP header that both kinds of tunnel carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tag {
    pub(super) ttl: u8,
    pub(super) dscp: u8,
    /// Only a SYN has it, because fragments and offloaded segments need their own ids.
    pub(super) id: u16,
}

impl Tag {
    /// Derives a workload's tag. That of a service follows from its address, which no definition can choose.
    pub(super) fn of(workload: &Workload) -> Self {
        // FNV-1a.
        let mix = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        let hash = workload.path.bytes().fold(0x811c_9dc5, mix);
        let (number, first, count) = match workload.address {
            Some(address) => (address.to_bits(), 0, SERVICE_TTLS),
            None => (hash, SERVICE_TTLS, JOB_TTLS),
        };
        Self {
            ttl: TTLS.start() + (first + number / DSCPS % count) as u8,
            dscp: (number % DSCPS) as u8,
            id: (hash >> 16) as u16,
        }
    }

    /// Returns the rules that refuse a forwarded packet with another tag. Forwarding has decremented its TTL.
    pub(super) fn check(self) -> String {
        let Self { ttl, dscp, id } = self;
        format!(
            "ip ttl != {} goto refuse\nip dscp != {dscp} goto refuse\n{SYN} ip id != {id} goto refuse",
            ttl - 1
        )
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::testing::{service, workload};

    #[test]
    fn tags_never_change() {
        let tags = [service("/shop/web", None, 70), workload("/shop/web", None)];
        let [service, job] = tags.map(|it| Tag::of(&it));
        assert_eq!(service, Tag { ttl: 130, dscp: 6, id: 15_271 });
        assert_eq!(job, Tag { ttl: 207, dscp: 39, id: 15_271 });
    }

    #[test]
    fn every_packet_tells_4096_services_apart_from_each_other_and_from_jobs() {
        let fields = |workload: Workload| {
            let Tag { ttl, dscp, .. } = Tag::of(&workload);
            assert!(TTLS.contains(&ttl));
            (ttl, dscp)
        };
        let at = |bits: u32| Workload { address: Some(bits.into()), ..workload("/web", None) };
        let services: BTreeSet<_> = (0x0ad0_0123..).take(4096).map(at).map(fields).collect();
        assert_eq!(services.len(), 4096);
        let mut jobs = (0..4096).map(|number| fields(workload(&format!("/{number}"), None)));
        assert!(jobs.all(|job| !services.contains(&job)));
    }
}
