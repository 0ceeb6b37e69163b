//! What one service needs to know about all others. It is computed once, so that a translation takes linear time.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::path::Path;

use crate::node::Node;

/// The length of the longest IPv6 address.
const ADDRESS_BYTES_MAX: usize = 45;

/// A service, and one of its mounts.
pub(super) type User<'a> = (&'a Node, &'a Node);

/// The part of the translation that needs a cell fills it.
#[derive(Default)]
pub(super) struct Index<'a> {
    /// The services whose network another one joins.
    pub(super) joined: BTreeSet<&'a str>,
    /// The aliases that `links` give each service, with those links.
    pub(super) links: BTreeMap<&'a str, Vec<(&'a str, &'a Node)>>,
    /// The mounts of each source.
    pub(super) users: BTreeMap<&'a Path, Vec<User<'a>>>,
    /// For each static address, the number of values that contain it.
    pub(super) mentions: BTreeMap<&'a str, usize>,
    /// The service that each name resolves to.
    pub(super) name_owners: OnceCell<BTreeMap<String, &'a str>>,
    pub(super) abandoned_volume: OnceCell<Option<String>>,
    pub(super) writes_host_paths: OnceCell<bool>,
    /// The origin of the anchor that services share.
    pub(super) host_paths: OnceCell<String>,
    pub(super) service_ids: OnceCell<BTreeSet<String>>,
    /// Whether a failed update of any service rolls back.
    pub(super) rolls_back: OnceCell<bool>,
}

impl<'a> Index<'a> {
    /// Indexes the services. `written` is the project without the copy that `run` adds.
    pub(super) fn new(services: &BTreeMap<&'a str, &'a Node>, written: &Node) -> Self {
        let mut index = Self::default();
        for &service in services.values() {
            index.joined.extend(service.str_of("network_mode").strip_prefix("service:"));
            for link in service.items_of("links") {
                if let Some((target, alias)) = link.as_str().split_once(':') {
                    index.links.entry(target).or_default().push((alias, link));
                }
            }
            for mount in service.items_of("volumes") {
                index
                    .users
                    .entry(Path::new(mount.str_of("source")))
                    .or_default()
                    .push((service, mount));
            }
            for (_, attachment) in service.entries_of("networks") {
                let addresses = ["ipv4_address", "ipv6_address"]
                    .into_iter()
                    .filter_map(|key| attachment.get(key));
                index.mentions.extend(addresses.map(|address| (address.as_str(), 0)));
            }
        }
        let lengths = index.mentions.keys().map(|address| address.len());
        let lengths: BTreeSet<usize> =
            lengths.filter(|length| *length <= ADDRESS_BYTES_MAX).collect();
        if !lengths.is_empty() {
            index.count_mentions(written, &lengths);
        }
        index
    }

    /// Iterates over the mounts whose source is above or below a path.
    pub(super) fn nested<'s>(&'s self, path: &'s Path) -> impl Iterator<Item = &'s User<'a>> {
        let above = path.ancestors().skip(1).filter_map(|ancestor| self.users.get(ancestor));
        let later = self.users.range::<Path, _>((Excluded(path), Unbounded));
        let below = later.take_while(move |(source, _)| source.starts_with(path));
        above.chain(below.map(|(_, users)| users)).flatten()
    }

    /// Counts the addresses that no further digit follows. They have one of these `lengths`.
    fn count_mentions(&mut self, node: &Node, lengths: &BTreeSet<usize>) {
        let text = node.as_str();
        let is_digit = |at: usize| text.as_bytes().get(at).is_some_and(u8::is_ascii_hexdigit);
        let ends = (1..=text.len()).filter(|end| is_digit(end - 1) && !is_digit(*end));
        let parts = ends.flat_map(|end| {
            lengths.iter().filter_map(move |length| text.get(end.checked_sub(*length)?..end))
        });
        let found: BTreeSet<&str> =
            parts.filter(|part| self.mentions.contains_key(*part)).collect();
        for address in found {
            if let Some(count) = self.mentions.get_mut(address) {
                *count += 1;
            }
        }
        for child in node.items().iter().chain(node.entries().map(|(_, value)| value)) {
            self.count_mentions(child, lengths);
        }
    }
}
