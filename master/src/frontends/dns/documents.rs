//! Renders a zone as the JSON documents of Mesos-DNS.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use dns::{Answer, RecordKind, Service};
use protocol::v1::FrameworkInfo;
use serde::Serialize;
use serde_json::{Value, json};

use super::entry::Protocol;
use super::group::{Group, Member, Scope};
use super::zone::Zone;
use crate::config::DnsFlags;
use crate::service::names::NameQuery;
use crate::wire::convert::decode_own;

/// A resource record. `host` is an address, or `TARGET:PORT`.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Record {
    name: String,
    host: String,
    rtype: &'static str,
}

/// A zone, and the text that qualifies its names: `.DOMAIN.`.
struct Renderer<'a> {
    zone: &'a mut Zone,
    suffix: String,
}

/// Renders a query's result. `index` is the journal index of the zone.
pub(super) fn render(zone: &mut Zone, flags: &DnsFlags, query: &NameQuery, index: u64) -> Value {
    let domain = flags.dns_domain.to_string();
    let mut renderer = Renderer { zone, suffix: format!(".{domain}.") };
    match query {
        NameQuery::Hosts(name) => renderer.hosts(name),
        NameQuery::Services(name) => renderer.services(name),
        NameQuery::Enumerate => renderer.enumerate(),
        NameQuery::Transfer => json!({
            "TTL": flags.dns_ttl.as_secs(),
            // Serial numbers wrap around.
            "Serial": index as u32,
            "RefreshSeconds": 1,
            "Mname": format!("ns1.{domain}."),
            "Rname": format!("root.ns1.{domain}."),
            "Domain": domain,
            "Records": renderer.by_type(),
        }),
    }
}

/// Returns a name in lower case, with a final dot and without wildcard labels.
fn normalize(name: &str) -> String {
    let name = name.to_ascii_lowercase().replace(".*", "");
    if name.ends_with('.') { name } else { name + "." }
}

/// Converts records to a list. Clients of Mesos-DNS expect one empty record in place of none.
fn or_empty(records: Vec<Value>, empty: Value) -> Value {
    if records.is_empty() { Value::Array(vec![empty]) } else { Value::Array(records) }
}

impl Renderer<'_> {
    fn lookup(&mut self, qualified: &str, kind: RecordKind) -> Answer {
        let name = qualified.strip_suffix(&self.suffix);
        name.and_then(|name| self.zone.lookup(name, kind, usize::MAX)).unwrap_or_default()
    }

    fn hosts(&mut self, name: &str) -> Value {
        let host = normalize(name);
        let mut addresses = self.lookup(&host, RecordKind::Any).addresses;
        addresses.sort_by_key(IpAddr::is_ipv6);
        let records = addresses.iter().map(|ip| json!({"host": host, "ip": ip.to_string()}));
        or_empty(records.collect(), json!({"host": "", "ip": ""}))
    }

    /// Lists each SRV record with one IPv4 and one IPv6 address of its target.
    fn services(&mut self, name: &str) -> Value {
        let mut records = Vec::new();
        for Service { target, port, mut addresses } in
            self.lookup(&normalize(name), RecordKind::Srv).services
        {
            let host = target + &self.suffix;
            if addresses.is_empty() {
                addresses = self.lookup(&host, RecordKind::Any).addresses;
            }
            let first = |is_v6| addresses.iter().find(|it| it.is_ipv6() == is_v6);
            records.extend([false, true].into_iter().filter_map(first).map(|ip| {
                json!({"service": name, "host": host, "ip": ip.to_string(), "port": port.to_string()})
            }));
        }
        or_empty(records, json!({"service": "", "host": "", "ip": "", "port": ""}))
    }

    fn enumerate(&self) -> Value {
        let Zone { state, index, .. } = &*self.zone;
        let mut tasks = BTreeMap::<_, Vec<Value>>::new();
        for (key, entry) in &index.tasks {
            let Some(member) = self.zone.member(key, entry) else { continue };
            let records = self.of_task(&member);
            let task = json!({"name": entry.task_name, "id": &*key.task, "records": records});
            tasks.entry(key.framework).or_default().push(task);
        }
        let frameworks = state.frameworks.iter().map(|(id, framework)| {
            let tasks = tasks.remove(id).unwrap_or_default();
            let info: FrameworkInfo = decode_own(&framework.description.payload);
            json!({"name": info.name, "tasks": tasks})
        });
        json!({"frameworks": frameworks.collect::<Value>()})
    }

    fn by_type(&mut self) -> Value {
        let mut cluster = self.zone.cluster_records().clone();
        for (name, addresses) in self.zone.stable_names() {
            cluster.entry(name).or_insert(Answer { addresses, services: Vec::new() });
        }
        let tasks = self.zone.index.tasks.iter();
        let members = tasks.filter_map(|(key, entry)| self.zone.member(key, entry));
        let of_cluster = cluster.iter().flat_map(|(name, answer)| self.records(name, answer));
        let mut sets = ["A", "AAAA", "SRV"].map(|it| (it, BTreeMap::<_, BTreeSet<_>>::new()));
        for record in members.flat_map(|it| self.of_task(&it)).chain(of_cluster) {
            if let Some((_, set)) = sets.iter_mut().find(|(rtype, _)| *rtype == record.rtype) {
                set.entry(record.name).or_default().insert(record.host);
            }
        }
        sets.into_iter().map(|(rtype, set)| (format!("{rtype}s"), json!(set))).collect()
    }

    /// Returns the records that one task contributes.
    fn of_task(&self, member: &Member) -> BTreeSet<Record> {
        let mut records = BTreeSet::new();
        let entry = &member.entry;
        for (scope, tail) in [(Scope::Container, ""), (Scope::Agent, ".slave")] {
            let mut group = Group::new(scope, vec![member.clone()]);
            let answer = Answer { addresses: group.addresses.clone(), services: Vec::new() };
            for name in entry.names.iter().chain([&entry.instance]) {
                records.extend(self.records(&format!("{name}{tail}"), &answer));
            }
            // The framework's name is what follows the single label of the instance.
            let framework = entry.instance.split_once('.').map_or("", |(_, it)| it);
            for service in group.service_names() {
                let services = group.services(&service, usize::MAX).unwrap_or_default();
                let answer = Answer { addresses: Vec::new(), services };
                let port = service.1.map_or_default(|port| format!("_{port}."));
                let protocol = if service.0 == Protocol::Tcp { "tcp" } else { "udp" };
                for task in entry.names.iter().filter_map(|it| it.strip_suffix(framework)) {
                    let name = format!("{port}_{task}_{protocol}.{framework}{tail}");
                    records.extend(self.records(&name, &answer));
                }
            }
        }
        records
    }

    fn records(&self, name: &str, answer: &Answer) -> Vec<Record> {
        let record = |rtype, host| Record { name: format!("{name}{}", self.suffix), host, rtype };
        let address = |ip: &IpAddr| record(if ip.is_ipv4() { "A" } else { "AAAA" }, ip.to_string());
        let service =
            |it: &Service| record("SRV", format!("{}{}:{}", it.target, self.suffix, it.port));
        answer.addresses.iter().map(address).chain(answer.services.iter().map(service)).collect()
    }
}
