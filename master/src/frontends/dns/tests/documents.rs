//! Tests of the HTTP API's documents, of `--dns-ip-sources` and of the built-in framework's name.

use clap::Parser;
use dns::RecordKind::{A, Any};
use serde_json::{Value, json};

use super::{AGENT, Cluster, at, discovery};
use crate::config::DnsFlags;
use crate::config::IpSource::{Docker, Host, Mesos, Netinfo};
use crate::frontends::dns::documents::render;
use crate::frontends::dns::ip_sources::IpSources;
use crate::frontends::dns::zone::Zone;
use crate::service::names::NameQuery::{self, Enumerate, Hosts, Services, Transfer};

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    flags: DnsFlags,
}

impl Cluster {
    fn document(&mut self, query: &NameQuery) -> Value {
        self.update();
        render(&mut self.zone, &Cli::parse_from(["master"]).flags, query, 7)
    }
}

fn with_task() -> Cluster {
    let mut cluster = Cluster::new();
    let ports = discovery(&json!([{"name": "http", "number": 80, "protocol": "tcp"}]));
    cluster.run("1", &ports, &at(&["fd00::2", "172.16.0.2"]));
    cluster
}

#[test]
fn lookups_have_the_form_of_mesos_dns() {
    let mut cluster = with_task();
    let host = |ip| json!({"host": "web.marathon.mesos.", "ip": ip});
    for name in ["web.marathon.mesos", "WEB.marathon.mesos.", "web.*.marathon.mesos"] {
        let expected = json!([host("172.16.0.2"), host("fd00::2")]);
        assert_eq!(cluster.document(&Hosts(name.into())), expected, "{name}");
    }
    for name in ["db.marathon.mesos", "web.marathon", ".", "mesos", "é.mesos"] {
        assert_eq!(cluster.document(&Hosts(name.into())), json!([{"host": "", "ip": ""}]));
    }
    let name = "_http._web._tcp.marathon.mesos";
    let found = cluster.document(&Services(name.into()));
    let target = found[0]["host"].as_str().expect("a target");
    let service = |ip| json!({"service": name, "host": target, "ip": ip, "port": "80"});
    assert_eq!(found, json!([service("172.16.0.2"), service("fd00::2")]));
    assert_eq!(cluster.document(&Hosts(target.into()))[0]["ip"], "172.16.0.2");
    assert_eq!(cluster.document(&Services("_slave._tcp.mesos".into()))[0]["ip"], AGENT);
    let none = json!([{"service": "", "host": "", "ip": "", "port": ""}]);
    assert_eq!(cluster.document(&Services("web.marathon.mesos".into())), none);
}

#[test]
fn every_listed_record_resolves() {
    let mut cluster = with_task();
    cluster.run(
        "pending",
        &json!({"health_check": {"type": "TCP", "tcp": {"port": 1}}}),
        &json!({}),
    );
    let (listed, transfer) = (cluster.document(&Enumerate), cluster.document(&Transfer));
    let tasks = listed["frameworks"][0]["tasks"].as_array().expect("tasks");
    assert_eq!((tasks.len(), &tasks[0]["id"], &tasks[0]["name"]), (1, &json!("1"), &json!("web")));
    let records = tasks[0]["records"].as_array().expect("records");
    // Two names with three addresses, two SRV names of the container, and two ports of the agent for two protocols.
    assert_eq!(records.len(), 6 + 2 + 4, "{records:?}");
    for record in records {
        let [name, host, rtype] =
            ["name", "host", "rtype"].map(|it| record[it].as_str().expect(it));
        let relative = name.strip_suffix(".mesos.").expect("a qualified name");
        let answer = cluster.zone.lookup(relative, Any, 100).expect(name);
        let services = answer.services.iter().map(|it| format!("{}.mesos.:{}", it.target, it.port));
        let mut found = answer.addresses.iter().map(ToString::to_string).chain(services);
        assert!(found.any(|it| it == host), "{record}");
        let set = transfer["Records"][format!("{rtype}s")][name].as_array().expect(name);
        assert!(set.contains(&record["host"]), "{record}");
    }
    assert_eq!(transfer["Records"]["As"]["slave.mesos."], json!([AGENT]));
    assert_eq!((&transfer["Serial"], &transfer["Domain"]), (&json!(7), &json!("mesos")));
}

#[test]
fn the_first_ip_source_with_an_address_is_used() {
    let mut reported = at(&["172.16.0.2"]);
    let label =
        json!({"key": "MesosContainerizer.NetworkSettings.IPAddress", "value": "172.16.0.3"});
    reported["labels"] = json!({"labels": [label]});
    let (plain, docker) = (json!({}), json!({"container": {"type": "DOCKER"}}));
    for (sources, info, expected) in [
        (vec![Host, Netinfo], &plain, AGENT),
        (vec![Netinfo, Host], &plain, "172.16.0.2"),
        (vec![Docker, Mesos], &plain, "172.16.0.3"),
        (vec![Docker], &plain, AGENT),
        (vec![Docker, Host], &docker, "172.16.0.2"),
    ] {
        let mut cluster = Cluster { zone: Zone::new(IpSources(sources)), ..Cluster::new() };
        cluster.run("1", info, &reported);
        cluster.expect("web.marathon", A, [expected]);
    }
}

#[test]
fn the_builtin_framework_resolves_to_the_masters() {
    let mut cluster = Cluster::new();
    let scheduler =
        scheduler_core::State { framework: Some(cluster.framework), ..Default::default() };
    cluster.zone.update(cluster.state.clone(), scheduler, vec![(1, "10.0.1.1:5050".to_owned())]);
    let answer = cluster.zone.lookup("marathon", A, 100).expect("the name exists");
    assert!(answer.addresses.contains(&[10, 0, 1, 1].into()), "{answer:?}");
    let answer =
        cluster.zone.lookup("_framework._tcp.marathon", Any, 100).expect("the name exists");
    assert!(answer.services.iter().any(|it| it.port == 5050), "{answer:?}");
}
