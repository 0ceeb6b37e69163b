//! Resolves the names of services for one container.

use std::net::Ipv4Addr;

use crate::directory::Directory;
use crate::model::Workload;
use crate::policy;

/// The domain of full names, such as `db.shop.cluster.internal`.
pub const DOMAIN: &str = "cluster.internal";
/// The first search domain of a container. Its names depend on the container's group.
pub const SEARCH_DOMAIN: &str = "group.internal";

/// Which addresses of a service a name stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    /// The stable address.
    Service,
    /// Those of the healthy instances.
    Tasks,
    /// That of the stateful instance with this number, whether or not it is healthy.
    Index(u32),
}

/// The result of a lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// The name exists, and has these addresses.
    Found(Vec<Ipv4Addr>),
    /// The name is the reverse name of the container with this full host name.
    Pointer(String),
    /// The name is in the network's domains, and does not exist for this client.
    Missing,
    /// The host's name servers are responsible.
    Foreign,
}

/// Returns the full name of a service.
pub fn full_name(path: &str) -> String {
    let labels = path.rsplit('/').filter(|it| !it.is_empty());
    labels.chain([DOMAIN]).collect::<Vec<_>>().join(".")
}

fn relative_to<'a>(name: &'a str, domain: &str) -> Option<&'a str> {
    let rest = name.strip_suffix(domain)?;
    rest.strip_suffix('.').or(rest.is_empty().then_some(rest))
}

/// Finds the service that a lowercase name means to `client`, among those that pass `is_visible`.
pub fn find<'a>(
    directory: &'a Directory,
    client: &Workload,
    name: &str,
    is_visible: &dyn Fn(&Workload) -> bool,
) -> Option<(&'a Workload, Selection)> {
    let full = relative_to(name, DOMAIN);
    let name = full.or_else(|| relative_to(name, SEARCH_DOMAIN)).unwrap_or(name);
    let service = |name: &str| {
        if full.is_some() {
            return by_full_name(directory, name).filter(|it| is_visible(it));
        }
        let parent = |it: &&'_ str| it.rfind('/').map(|end| &client.path[..end]);
        // A name with dots may be public, so only the client's own group can take it over.
        let depth = if name.contains('.') { 1 } else { usize::MAX };
        let groups = std::iter::successors(Some(client.group()), parent).take(depth);
        groups.filter_map(|it| directory.service(&format!("{it}/{name}"))).find(|it| is_visible(it))
    };
    if let Some(found) = service(name) {
        return Some((found, Selection::Service));
    }
    let (first, rest) = name.split_once('.')?;
    let selection =
        if first == "tasks" { Selection::Tasks } else { Selection::Index(first.parse().ok()?) };
    Some((service(rest)?, selection))
}

/// Finds a service by its reversed path. A segment of a path can contain dots itself.
fn by_full_name<'a>(directory: &'a Directory, name: &str) -> Option<&'a Workload> {
    let path: String = name.rsplit('.').flat_map(|it| ["/", it]).collect();
    directory.service(&path).or_else(|| {
        let full = format!("{name}.{DOMAIN}");
        let mut dotted = directory.workloads.values().filter(|it| it.path.contains('.'));
        dotted.find(|it| it.address.is_some() && full_name(&it.path) == full)
    })
}

/// Resolves a lowercase name for the container of `client` that has the address `own`.
pub fn resolve(directory: &Directory, client: &Workload, own: Ipv4Addr, name: &str) -> Lookup {
    let short = relative_to(name, SEARCH_DOMAIN).unwrap_or(name);
    if let Some(peer) = client.peers.get(short) {
        return Lookup::Found(vec![*peer]);
    }
    let Some((service, selection)) =
        find(directory, client, name, &|it| policy::check(client, it).is_ok())
    else {
        if let Some((workload, address)) = by_host_name(directory, client, name)
            && policy::check(client, workload).is_ok()
        {
            return Lookup::Found(vec![address]);
        } else if let Some(address) = reversed(directory, name) {
            return host_name(directory, client, address).map_or(Lookup::Missing, Lookup::Pointer);
        }
        let is_ours = [DOMAIN, SEARCH_DOMAIN].iter().any(|it| relative_to(name, it).is_some());
        // A query for another name would carry data out of an internal workload.
        return if is_ours || client.is_internal { Lookup::Missing } else { Lookup::Foreign };
    };
    // Programs bind to their own name, and health checks connect to it before the instance is healthy.
    let means_itself = service.path == client.path
        && !(service.is_replicated && service.endpoints().any(|it| it == own));
    Lookup::Found(match selection {
        Selection::Service if means_itself => vec![own],
        Selection::Service => Vec::from_iter(service.address),
        Selection::Tasks => service.endpoints().collect(),
        Selection::Index(index) => service
            .instances
            .iter()
            .filter(|it| it.index == Some(index))
            .map(|it| it.address)
            .collect(),
    })
}

/// Finds a container by its host name in the client's group, or by that name followed by the full name of its group.
fn by_host_name<'a>(
    directory: &'a Directory,
    client: &Workload,
    name: &str,
) -> Option<(&'a Workload, Ipv4Addr)> {
    let Some(full) = relative_to(name, DOMAIN) else {
        return directory
            .instance(client.group(), relative_to(name, SEARCH_DOMAIN).unwrap_or(name));
    };
    let (host, group) = full.split_once('.').unwrap_or((full, ""));
    let segments = group.rsplit('.').filter(|segment| !segment.is_empty());
    directory.instance(&segments.flat_map(|segment| ["/", segment]).collect::<String>(), host)
}

/// Returns the full host name of a container that the client can connect to.
fn host_name(directory: &Directory, client: &Workload, address: Ipv4Addr) -> Option<String> {
    let mut workloads = directory.workloads.values();
    let (owner, name) = workloads.find_map(|it| Some((it, it.host_names.get(&address)?)))?;
    // A name that the client cannot resolve again would fail the check of most servers, and reveal the workload.
    policy::check(client, owner).ok()?;
    Some(full_name(&format!("{}/{name}", owner.group())))
}

/// Returns the address of the network that a reverse name stands for. Servers look up their clients, and would wait for the
/// host's name servers.
fn reversed(directory: &Directory, name: &str) -> Option<Ipv4Addr> {
    let reversed: Ipv4Addr = relative_to(name, "in-addr.arpa")?.parse().ok()?;
    let address = Ipv4Addr::from_bits(reversed.to_bits().swap_bytes());
    directory.settings?.range.contains(&address).then_some(address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{directory, service, texts};

    #[test]
    fn host_names_resolve_both_ways_within_the_policy() {
        let named = |path: &str, namespace, number, name: &str| {
            let address = Ipv4Addr::from([10, 1, 0, number]);
            Workload {
                instance_names: [(name.to_owned(), address)].into(),
                host_names: [(address, name.to_owned())].into(),
                ..service(path, Some(namespace), number)
            }
        };
        let client = service("/shop/eu/web", Some("shop"), 1);
        let mut all = directory(&[
            client.clone(),
            named("/shop/eu/db", "shop", 2, "db-1"),
            named("/pay/db", "pay", 4, "db-1"),
        ]);
        let job = Workload { address: None, ..named("/shop/eu/driver", "shop", 3, "0a1b2c") };
        all.workloads.insert("job:shop.eu.driver".into(), job);
        let range = "10.0.0.0/8".parse().expect("a range");
        all.settings =
            Some(crate::model::Settings { range, services: range, is_encrypted: false, mtu: None });
        let lookup = |name: &str| resolve(&all, &client, [10, 1, 0, 1].into(), name);
        for (number, short) in [(2, "db-1"), (3, "0a1b2c")] {
            let full = format!("{short}.eu.shop.cluster.internal");
            assert_eq!(
                lookup(&format!("{number}.0.1.10.in-addr.arpa")),
                Lookup::Pointer(full.clone())
            );
            for name in [short, &full] {
                assert_eq!(lookup(name), Lookup::Found(vec![[10, 1, 0, number].into()]), "{name}");
            }
        }
        for name in ["4.0.1.10.in-addr.arpa", "9.0.1.10.in-addr.arpa", "db-1.pay.cluster.internal"]
        {
            assert_eq!(lookup(name), Lookup::Missing, "{name}");
        }
    }

    #[test]
    fn names_resolve_within_the_group_and_the_policy() {
        let web = service("/shop/eu/web", Some("shop"), 1);
        let all = directory(&[
            web.clone(),
            Workload {
                aliases: texts(&["My_DB", "db.local"]),
                ..service("/shop/eu/db", Some("shop"), 2)
            },
            service("/shop/db", Some("shop"), 3),
            service("/shop/cache.v2", Some("shop"), 4),
            service("/shop/queue", Some("shop"), 5),
            service("/pay/db", Some("pay"), 6),
            Workload { allow: texts(&["/shop"]), ..service("/pay/api", Some("pay"), 7) },
        ]);
        let found = |address: [u8; 4]| Lookup::Found(vec![address.into()]);
        for (name, expected) in [
            ("db", found([10, 0, 0, 2])),
            ("db.group.internal", found([10, 0, 0, 2])),
            ("my_db", found([10, 0, 0, 2])),
            ("db.local", found([10, 0, 0, 2])),
            ("queue", found([10, 0, 0, 5])),
            ("tasks.db", found([10, 1, 0, 2])),
            ("0.db.shop.cluster.internal", found([10, 1, 0, 3])),
            ("1.db", Lookup::Found(Vec::new())),
            ("web", found([10, 1, 0, 1])),
            ("cache.v2.shop.cluster.internal", found([10, 0, 0, 4])),
            ("cache.v2", Lookup::Foreign),
            ("api.pay.cluster.internal", found([10, 0, 0, 7])),
            ("db.pay.cluster.internal", Lookup::Missing),
            ("api.group.internal", Lookup::Missing),
            ("cluster.internal", Lookup::Missing),
            ("db.shop", Lookup::Foreign),
            ("mycluster.internal", Lookup::Foreign),
            ("", Lookup::Foreign),
        ] {
            assert_eq!(resolve(&all, &web, [10, 1, 0, 1].into(), name), expected, "{name}");
            let internal = Workload { is_internal: true, ..web.clone() };
            let expected = if expected == Lookup::Foreign { Lookup::Missing } else { expected };
            assert_eq!(resolve(&all, &internal, [10, 1, 0, 1].into(), name), expected, "{name}");
        }
    }
}
