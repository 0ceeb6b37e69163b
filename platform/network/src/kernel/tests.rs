//! Tests the data plane between network namespaces: two hosts, their containers, and a client outside.

mod fixture;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
use tempfile::TempDir;

use self::fixture::{Cluster, Namespace, Node, PORT, TIMEOUT, echo, wait_for};
use super::guard::Guard;
use super::*;
use crate::directory::Directory;
use crate::model::{Boundary, Host, HostPort, Instance, Published, Settings, Workload, gateway};
use crate::testing::{texts, workload};

const REFUSED: Result<String, ErrorKind> = Err(ErrorKind::ConnectionRefused);

#[test]
fn each_change_of_the_routes_is_noticed_once() {
    if !nix::unistd::geteuid().is_root() {
        let _ = writeln!(io::stderr(), "SKIPPED: a network namespace needs root");
        return;
    }
    let (namespace, mut changes) = (Namespace::new(), routing::Changes::default());
    for command in [
        "true",
        "ip route add 192.0.2.0/24 dev lo",
        "ip rule add to 192.0.2.0/24 lookup 7",
        "ip link set lo down",
    ] {
        namespace.sh(command);
        assert_eq!(namespace.run(|| [changes.take(), changes.take()]), [true, false], "{command}");
    }
}

fn check_balancing(is_encrypted: bool) {
    let Some(mut cluster) = Cluster::new(is_encrypted) else { return };
    let web = cluster.define(workload("/web", None));
    let ((a, own), (_b, _)) = (cluster.start("/web", 0, "a"), cluster.start("/web", 1, "b"));
    for client in [&a, &cluster.nodes[0].namespace] {
        let reached: BTreeSet<_> =
            (0..40).map(|_| client.reach(web, PORT).expect("a connection")).collect();
        assert_eq!(reached, texts(&["a", "b"]).into_iter().collect());
    }
    cluster.service("/web").instances[0].is_ready = false;
    cluster.apply();
    let (session, greeting) = a.connect(web, PORT).expect("a connection");
    assert_eq!(greeting, format!("b {own}"));
    let udp = a.run(|| UdpSocket::bind("0.0.0.0:0")).expect("a socket");
    udp.set_read_timeout(Some(Duration::from_millis(200))).expect("a timeout");
    let responds = |name: u8| {
        let mut response = [0];
        udp.send_to(b"?", (web, PORT)).and_then(|_| udp.recv(&mut response)).is_ok()
            && response == [name]
    };
    wait_for(|| responds(b'b'));
    cluster.service("/web").instances.iter_mut().for_each(|it| it.is_ready = !it.is_ready);
    wait_for(|| {
        cluster.apply();
        responds(b'a')
    });
    cluster.service("/web").instances[0].is_ready = false;
    cluster.apply();
    assert_eq!(a.reach(web, PORT), REFUSED);
    assert_eq!(cluster.nodes[0].namespace.reach(web, PORT), REFUSED);
    echo(&session);
}

#[test]
fn a_service_address_balances_over_the_ready_instances() {
    check_balancing(false);
}

#[test]
fn wireguard_carries_the_same_traffic() {
    check_balancing(true);
}

/// Drops the responses to handshakes, as both ends do after theirs have crossed.
const DROP_RESPONSES: &str = "nft 'table ip wall { chain in { type filter hook input priority 0; \
    udp dport 51873 @th,64,8 2 drop; }; }'";

#[test]
fn the_host_with_the_lower_address_restarts_an_incomplete_handshake() {
    let Some(mut cluster) = Cluster::with(true, true, DROP_RESPONSES) else { return };
    let sent = |node: &Node| {
        let show =
            || tool::run(Command::new("wg").args(["show", &wireguard::name()?, "transfer"]), "");
        let listed = node.namespace.run(show).expect("a peer");
        listed.split_whitespace().nth(2).and_then(|it| it.parse::<u32>().ok()).expect("bytes")
    };
    // The first host sends an initiation of 148 bytes, and a response to the second. Only a restart lowers the count.
    wait_for(|| sent(&cluster.nodes[0]) > 148);
    wait_for(|| {
        let before = sent(&cluster.nodes[0]);
        cluster.apply();
        sent(&cluster.nodes[0]) < before
    });
    cluster.nodes.iter().for_each(|it| it.namespace.sh("nft delete table ip wall"));
    wait_for(|| {
        cluster.apply();
        cluster.nodes[1].namespace.run(wireguard::sessions).expect("sessions").len() == 1
    });
}

#[test]
fn a_trial_tests_the_encrypted_links_beside_the_tunnel() {
    let Some(mut cluster) = Cluster::with(false, true, DROP_RESPONSES) else { return };
    let db = cluster.define(workload("/db", None));
    cluster.define(workload("/web", None));
    let (_db, web) = (cluster.start("/db", 1, "db"), cluster.start("/web", 0, "web").0);
    let (session, _) = web.connect(db, PORT).expect("a connection");
    cluster.directory.is_on_trial = true;
    for count in [1, 2] {
        wait_for(|| {
            cluster.apply();
            cluster.nodes.iter().all(|it| it.kernel.encrypted_links().len() == count)
        });
        echo(&session);
        cluster.nodes.iter().for_each(|it| it.namespace.sh("nft flush table ip wall"));
    }
    cluster.directory.settings.as_mut().expect("settings").is_encrypted = true;
    cluster.apply();
    for node in &cluster.nodes {
        node.namespace.sh("! ip link show msl-vxlan");
    }
    echo(&session);
}

/// The ways in which a table can still have an address that its host has given to another workload.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Staleness {
    /// The client's host receives no changes.
    Partition,
    /// The leader has the new instance, and still the former one.
    BothListed,
    /// The leader has only the former instance.
    FormerListed,
}

fn check_reused_address(is_encrypted: bool, staleness: Staleness, holder: usize) {
    let Some(mut cluster) = Cluster::new(is_encrypted) else { return };
    let port = HostPort { number: 8080, is_udp: false };
    let published = vec![Published { port, target: PORT, is_loopback: false }];
    let red = cluster.define(Workload { published, ..workload("/red/web", Some("red")) });
    // Not even the policy is in the way.
    cluster.define(Workload { allow: texts(&["/"]), ..workload("/blue/web", Some("blue")) });
    cluster.define(workload("/red/client", Some("red")));
    let client = cluster.start("/red/client", 0, "client").0;
    let (_red, address) = cluster.start("/red/web", holder, "red");
    let responses = |cluster: &Cluster| {
        let Node { namespace, host, .. } = &cluster.nodes[0];
        [
            client.reach(red, PORT),
            client.reach(address, PORT),
            namespace.reach(address, PORT),
            cluster.outside.reach(host.address, port.number),
        ]
    };
    assert_eq!(responses(&cluster), [(); 4].map(|()| Ok("red".into())));
    let udp = client.run(|| UdpSocket::bind("0.0.0.0:0")).expect("a socket");
    udp.connect((red, PORT)).and_then(|()| udp.set_read_timeout(Some(TIMEOUT))).expect("set");
    // The datagram needs several fragments.
    let exchange =
        || udp.send(&[0; 4000]).and_then(|_| udp.recv(&mut [0; 8])).map_err(|it| it.kind());
    assert_eq!(exchange(), Ok("red".len()));

    cluster.lose_container(holder, address);
    if staleness == Staleness::Partition {
        cluster.nodes[0].is_cut_off = true;
        cluster.service("/red/web").instances.clear();
    }
    let (_blue, reused) = cluster.start("/blue/web", holder, "blue");
    assert_eq!(reused, address);
    if staleness == Staleness::FormerListed {
        cluster.service("/blue/web").instances.clear();
        cluster.apply();
    }
    assert_eq!(responses(&cluster), [REFUSED; 4], "{staleness:?} {holder}");
    if staleness == Staleness::Partition {
        assert_eq!(exchange(), Err(ErrorKind::ConnectionRefused));
    }

    cluster.nodes[0].is_cut_off = false;
    cluster.service("/red/web").instances.clear();
    cluster.service("/blue/web").instances =
        vec![Instance { address, is_ready: true, index: None }];
    cluster.apply();
    assert_eq!(client.reach(address, PORT), Ok("blue".into()));
}

#[test]
fn a_stale_table_reaches_no_other_workload() {
    check_reused_address(false, Staleness::Partition, 1);
    check_reused_address(true, Staleness::Partition, 1);
    for holder in [0, 1] {
        check_reused_address(false, Staleness::BothListed, holder);
        check_reused_address(false, Staleness::FormerListed, holder);
    }
}

#[test]
fn hosts_without_tags_send_and_receive() {
    for node in [0, 1] {
        let Some(mut cluster) = Cluster::new(false) else { return };
        let db = cluster.define(workload("/db", None));
        cluster.define(workload("/web", None));
        let (_db, web) = (cluster.start("/db", 1, "db"), cluster.start("/web", 0, "web").0);
        cluster.nodes[node]
            .namespace
            .sh("nft flush chain ip mesolith tag; nft flush map ip mesolith recipients");
        echo(&web.connect(db, PORT).expect("a connection").0);
    }
}

#[test]
fn the_policy_isolates_namespaces_segments_and_hosts() {
    let Some(mut cluster) = Cluster::new(false) else { return };
    cluster.define(workload("/shop/web", Some("shop")));
    cluster.define(workload("/tool", None));
    let db = cluster
        .define(Workload { segments: texts(&["back"]), ..workload("/shop/db", Some("shop")) });
    let api = cluster.define(workload("/pay/api", Some("pay")));
    let (web, tool) = (cluster.start("/shop/web", 0, "web").0, cluster.start("/tool", 0, "tool"));
    let (_db, remote) = (cluster.start("/shop/db", 0, "db"), cluster.start("/pay/api", 1, "api"));
    for address in [db, api, remote.1, tool.1] {
        assert_eq!(web.reach(address, PORT), REFUSED, "{address}");
    }
    cluster.service("/shop/web").segments = texts(&["back"]);
    cluster.service("/pay/api").allow = texts(&["/shop"]);
    cluster.apply();
    assert_eq!((web.reach(db, PORT), web.reach(api, PORT)), (Ok("db".into()), Ok("api".into())));
    assert_eq!(tool.0.reach(api, PORT), REFUSED);

    cluster.outside.serve("outside");
    let (_, greeting) = web.connect([192, 0, 2, 254].into(), PORT).expect("a connection");
    assert_eq!(greeting, "outside 192.0.2.1");
    for Node { namespace, host, .. } in &cluster.nodes {
        namespace.serve("host");
        assert_eq!(tool.0.reach(host.address, PORT), Ok("host".into()));
        assert_eq!(web.reach(host.address, PORT), REFUSED);
        assert_eq!(web.reach(gateway(host.subnet), PORT), REFUSED);
    }
}

#[test]
fn only_a_container_with_an_identity_reaches_the_masters_and_only_their_api() {
    let Some(mut cluster) = Cluster::new(false) else { return };
    cluster.define(Workload { has_identity: true, ..workload("/shop/scheduler", Some("shop")) });
    cluster.define(workload("/shop/web", Some("shop")));
    let (scheduler, own) = cluster.start("/shop/scheduler", 0, "scheduler");
    let web = cluster.start("/shop/web", 0, "web").0;
    let hosts: Vec<_> = cluster.nodes.iter().map(|node| node.host.address).collect();
    for node in &cluster.nodes {
        node.namespace.serve("master");
    }
    for (port, expected) in [(PORT + 1, REFUSED), (PORT, Ok("master".into()))] {
        cluster.directory.api =
            hosts.iter().map(|host| std::net::SocketAddrV4::new(*host, port)).collect();
        cluster.apply();
        for host in &hosts {
            assert_eq!(scheduler.reach(*host, PORT), expected, "{host}");
            assert_eq!(web.reach(*host, PORT), REFUSED, "{host}");
        }
    }
    cluster.service("/shop/scheduler").without_identity = vec![own];
    cluster.apply();
    assert_eq!(scheduler.reach(hosts[0], PORT), REFUSED);
}

/// It only reads the rules.
#[test]
fn the_rules_refuse_the_addresses_of_clouds_to_namespaces() {
    let Some(cluster) = Cluster::new(false) else { return };
    let chain = cluster.nodes[0]
        .namespace
        .run(|| nft::list("chain ip mesolith from_container"))
        .expect("rules");
    let mut confined =
        chain.lines().map(str::trim).skip_while(|it| *it != "ip saddr != @confined goto approve");
    assert_eq!(confined.nth(1), Some("ip daddr { 168.63.129.16, 169.254.0.0/16 } goto refuse"));
}

#[test]
fn a_private_network_is_closed_to_other_projects_except_for_published_ports() {
    let Some(mut cluster) = Cluster::new(false) else { return };
    let db = cluster
        .define(Workload { boundary: Some(Boundary::Private), ..workload("/prod/db", None) });
    let [own, other] = ["/prod/web", "/preview/web"].map(|path| {
        cluster.define(workload(path, None));
        cluster.start(path, 0, "web").0
    });
    let (_db, instance) = cluster.start("/prod/db", 1, "db");
    for address in [db, instance] {
        assert_eq!(
            (own.reach(address, PORT), other.reach(address, PORT)),
            (Ok("db".into()), REFUSED)
        );
    }
    let port = HostPort { number: 8080, is_udp: false };
    cluster.service("/prod/db").published =
        vec![Published { port, target: PORT, is_loopback: false }];
    cluster.apply();
    assert_eq!(other.reach(cluster.nodes[0].host.address, port.number), Ok("db".into()));
}

#[test]
fn an_internal_workload_connects_only_to_other_workloads() {
    let Some(mut cluster) = Cluster::new(false) else { return };
    let db = cluster.define(Workload { is_internal: true, ..workload("/db", None) });
    let port = HostPort { number: 8080, is_udp: false };
    let published = vec![Published { port, target: PORT, is_loopback: false }];
    let web = cluster.define(Workload { published, ..workload("/web", None) });
    let (inner, outer) = (cluster.start("/db", 0, "db").0, cluster.start("/web", 1, "web"));
    assert_eq!(outer.0.reach(db, PORT), Ok("db".into()));
    for address in [web, outer.1] {
        assert_eq!(inner.reach(address, PORT), Ok("web".into()));
    }
    cluster.outside.serve("outside");
    let mut closed = vec![(Ipv4Addr::new(192, 0, 2, 254), PORT)];
    for Node { namespace, host, .. } in &cluster.nodes {
        namespace.serve("host");
        closed.extend([(host.address, PORT), (host.address, 8080)]);
    }
    let own = gateway(cluster.nodes[0].host.subnet);
    closed.extend([(own, PORT), (own, 8080)]);
    for (address, port) in &closed {
        assert_eq!(inner.reach(*address, *port), REFUSED, "{address}:{port}");
    }
    cluster.service("/db").is_internal = false;
    cluster.apply();
    for (address, port) in closed {
        assert!(inner.reach(address, port).is_ok(), "{address}:{port}");
    }
}

#[test]
fn dockers_resolver_address_leads_only_to_the_name_server() {
    let Some(mut cluster) = Cluster::new(false) else { return };
    cluster.define(Workload { is_internal: true, ..workload("/shop/web", Some("shop")) });
    let (web, address) = cluster.start("/shop/web", 0, "web");
    let Node { namespace, host, .. } = &cluster.nodes[0];
    let (server, resolver) =
        ((gateway(host.subnet), crate::model::DNS_PORT), (veth::DOCKER_RESOLVER, 53));
    let (tcp, udp) = namespace.run(|| {
        (TcpListener::bind(server).expect("a port"), UdpSocket::bind(server).expect("a port"))
    });
    let _stream =
        web.run(|| TcpStream::connect_timeout(&resolver.into(), TIMEOUT)).expect("a connection");
    assert_eq!(tcp.accept().expect("a connection").1.ip(), address);
    let client = web.run(|| UdpSocket::bind("0.0.0.0:0")).expect("a socket");
    for socket in [&client, &udp] {
        socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    }
    client.connect(resolver).and_then(|()| client.send(b"?")).expect("sent");
    udp.recv_from(&mut [0]).and_then(|(_, peer)| udp.send_to(b"!", peer)).expect("a query");
    client.recv(&mut [0]).expect("a response");

    namespace.serve("host");
    assert_eq!(web.reach(Ipv4Addr::LOCALHOST, PORT), Ok("web".into()));
    let other = (veth::DOCKER_RESOLVER, PORT).into();
    assert!(web.run(|| TcpStream::connect_timeout(&other, Duration::from_millis(200))).is_err());
}

#[test]
fn a_published_port_answers_on_every_host() {
    let Some(mut cluster) = Cluster::new(false) else { return };
    let port = |number, is_loopback| Published {
        port: HostPort { number, is_udp: false },
        target: PORT,
        is_loopback,
    };
    cluster.define(Workload {
        published: vec![port(8080, false), port(8081, true)],
        ..workload("/a/web", Some("a"))
    });
    cluster.define(workload("/b/web", Some("b")));
    let (web, other) = (cluster.start("/a/web", 0, "web").0, cluster.start("/b/web", 1, "other").0);
    let (_, greeting) =
        cluster.outside.connect(cluster.nodes[0].host.address, 8080).expect("a connection");
    assert_eq!(greeting, "web 192.0.2.254");
    for Node { namespace, host, .. } in &cluster.nodes {
        for client in [&cluster.outside, namespace, &web, &other] {
            echo(&client.connect(host.address, 8080).expect("a connection").0);
            assert_eq!(client.reach(host.address, 8081), REFUSED);
        }
        for port in [8080, 8081] {
            assert_eq!(namespace.reach(Ipv4Addr::LOCALHOST, port), Ok("web".into()));
        }
    }
    // A port that a host program has stays closed to a container in a namespace.
    cluster.nodes[0].namespace.serve("host");
    cluster.service("/a/web").published.push(port(PORT, false));
    cluster.apply();
    assert_eq!(cluster.outside.reach(cluster.nodes[0].host.address, PORT), Ok("host".into()));
    assert_eq!(other.reach(cluster.nodes[0].host.address, PORT), Ok("web".into()));
    cluster.service("/a/web").published.clear();
    cluster.apply();
    assert_eq!(cluster.outside.reach(cluster.nodes[0].host.address, 8080), REFUSED);
}

#[test]
fn connections_survive_a_flush_and_a_restart() {
    let Some(mut cluster) = Cluster::new(false) else { return };
    let db = cluster.define(workload("/db", None));
    cluster.define(workload("/web", None));
    let (_db, web) = (cluster.start("/db", 1, "db"), cluster.start("/web", 0, "web").0);
    let services = cluster.directory.settings.expect("settings").services;
    let Node { namespace, host, kernel, state, .. } = &mut cluster.nodes[0];
    let _guard = namespace.run(|| Guard::start(gateway(host.subnet), services)).expect("a guard");
    wait_for(|| namespace.run(|| nft::list("tables")).expect("tables").contains("mesolith_guard"));
    let (session, _) = web.connect(db, PORT).expect("a connection");
    namespace.sh("nft add table ip other");
    assert!(!namespace.run(|| kernel.needs_repair()));
    namespace.sh("nft flush ruleset");
    echo(&session);
    let unapproved =
        web.run(|| TcpStream::connect_timeout(&(db, PORT).into(), Duration::from_millis(100)));
    assert_eq!(unapproved.map(drop).map_err(|it| it.kind()), Err(ErrorKind::TimedOut));
    assert!(namespace.run(|| kernel.needs_repair()));
    *kernel = Kernel::new(state.path());
    cluster.apply();
    echo(&session);
    assert_eq!(web.reach(db, PORT), Ok("db".into()));
}

#[test]
fn no_connection_is_refused_while_the_rules_are_removed_and_restored() {
    let Some(mut cluster) = Cluster::new(false) else { return };
    let db = cluster.define(workload("/db", None));
    cluster.define(workload("/web", None));
    let (server, web) = (cluster.start("/db", 0, "db").0, cluster.start("/web", 0, "web").0);
    // It accepts nothing, so it soon drops each SYN.
    let _listener = server.run(|| TcpListener::bind(("0.0.0.0", PORT + 1))).expect("a port");
    let services = cluster.directory.settings.expect("settings").services;
    let Node { namespace, host, .. } = &cluster.nodes[0];
    namespace.sh("ip route add default via 192.0.2.254");
    let _guard = namespace.run(|| Guard::start(gateway(host.subnet), services)).expect("a guard");
    wait_for(|| namespace.run(|| nft::list("tables")).expect("tables").contains("mesolith_guard"));
    std::thread::scope(|scope| {
        let flushing = scope.spawn(|| {
            for _ in 0..50 {
                cluster.nodes[0].namespace.sh("nft flush ruleset");
                cluster.apply();
            }
        });
        web.run(|| {
            while !flushing.is_finished() {
                let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
                let socket = socket_with(AddressFamily::INET, SocketType::STREAM, flags, None)
                    .expect("a socket");
                // The second call has the result, because the first has delivered the SYN.
                for _ in 0..2 {
                    let result =
                        rustix::net::connect(&socket, &std::net::SocketAddrV4::new(db, PORT + 1));
                    assert_ne!(result, Err(rustix::io::Errno::CONNREFUSED));
                }
            }
        });
    });
}

#[test]
fn waiting_clients_are_reset_once_their_instance_is_gone() {
    for has_replacement in [true, false] {
        let Some(mut cluster) = Cluster::new(false) else { return };
        let port = HostPort { number: 8080, is_udp: false };
        let published = vec![Published { port, target: PORT, is_loopback: false }];
        let db = cluster.define(Workload { published, ..workload("/db", None) });
        let web = cluster.define(workload("/web", None));
        let ((_lost, direct), client) =
            (cluster.start("/db", 1, "lost"), cluster.start("/web", 0, "web").0);
        let Node { namespace, host, .. } = &cluster.nodes[0];
        let paths = [
            (&client, db, PORT),
            (&client, direct, PORT),
            (namespace, db, PORT),
            (&cluster.outside, host.address, 8080),
            (&cluster.outside, host.address, 8080),
            (namespace, host.address, 8080),
            (namespace, Ipv4Addr::LOCALHOST, 8080),
        ];
        let sessions =
            paths.map(|(from, to, port)| from.connect(to, port).expect("a connection").0);
        let (unrelated, _) = namespace.connect(web, PORT).expect("a connection");
        cluster.outside.sh("ip link set h2 down");
        // One client has finished sending, and the first packet to another is lost.
        sessions[4].shutdown(std::net::Shutdown::Write).expect("shut down");
        let lossy = sessions[3].local_addr().expect("an address").port();
        cluster.outside.sh(&format!(
            "nft 'add table ip loss; add chain ip loss in {{ type filter hook input priority 0; }}; \
             add rule ip loss in tcp dport {lossy} tcp flags syn numgen inc mod 9 0 drop'"
        ));
        cluster.service("/db").instances.clear();
        let _replacement = has_replacement.then(|| cluster.start("/db", 0, "new"));
        for (index, mut session) in sessions.into_iter().enumerate() {
            session.set_nonblocking(true).expect("set");
            wait_for(|| {
                cluster.apply();
                let kind = session.read(&mut [0]).expect_err("no data").kind();
                assert!(
                    matches!(kind, ErrorKind::WouldBlock | ErrorKind::ConnectionReset),
                    "{index}: {kind}"
                );
                kind == ErrorKind::ConnectionReset
            });
        }
        echo(&unrelated);
    }
}

/// A host between two networks, with a container behind a bridge as Docker and CNI set it up.
struct Junction {
    host: Namespace,
    left: Namespace,
    right: Namespace,
    container: Namespace,
}

impl Junction {
    fn new(is_router: bool) -> Self {
        let [host, left, right, container] = [(); 4].map(|()| Namespace::new());
        host.run(|| sysctl("ipv4/ip_forward", if is_router { "1" } else { "0" })).expect("set");
        // The first uplink is itself a bridge.
        for (number, peer, bridge) in
            [(1, &left, "br0"), (2, &right, ""), (3, &container, "any-name")]
        {
            let (path, own) = (peer.path(), format!("eth{number}"));
            host.sh(&format!(
                "ip link add {own} type veth peer eth0 netns {}; ip link set {own} up",
                path.display()
            ));
            if !bridge.is_empty() {
                host.sh(&format!(
                    "ip link add {bridge} up type bridge; ip link set {own} master {bridge}"
                ));
            }
            host.sh(&format!(
                "ip address add 10.{number}.0.1/24 dev {}",
                if bridge.is_empty() { &own } else { bridge }
            ));
            peer.sh(&format!(
                "ip address add 10.{number}.0.2/24 dev eth0; ip link set eth0 up; ip route add default via 10.{number}.0.1"
            ));
            peer.serve("peer");
        }
        host.sh("ip route add default via 10.1.0.2");
        Self { host, left, right, container }
    }

    fn enable(&self) {
        self.host.run(|| forwarding::enable(None)).expect("enabled");
    }

    fn routes(&self) -> bool {
        let address = ([10, 2, 0, 2], PORT).into();
        self.left.run(|| TcpStream::connect_timeout(&address, Duration::from_millis(500))).is_ok()
    }
}

#[test]
fn a_host_forwards_only_for_containers_unless_it_was_a_router() {
    let Some(mut cluster) = Cluster::new(false) else { return };
    let router = Junction::new(true);
    router.enable();
    wait_for(|| router.routes());

    let junction = Junction::new(false);
    for _ in 0..2 {
        junction.host.sh("nft flush ruleset");
        junction.enable();
        for address in [[10, 1, 0, 2], [10, 2, 0, 2]] {
            assert_eq!(junction.container.reach(address.into(), PORT), Ok("peer".into()));
        }
        assert_eq!(junction.right.reach([10, 3, 0, 2].into(), PORT), Ok("peer".into()));
        assert!(!junction.routes());
    }
    junction.host.run(forwarding::disable).expect("it stays on for the bridge");
    assert_eq!(junction.container.reach([10, 1, 0, 2].into(), PORT), Ok("peer".into()));
    junction.host.sh("echo 1 > /proc/sys/net/ipv4/conf/lo/forwarding");
    junction.enable();
    wait_for(|| junction.routes());

    let Node { namespace, kernel, .. } = &mut cluster.nodes[0];
    namespace.sh("nft list table ip mesolith_transit");
    namespace.run(|| kernel.clear()).expect("cleared");
    namespace.sh(
        "grep -qx 0 /proc/sys/net/ipv4/ip_forward; test -z \"$(nft list tables | grep mesolith)\"",
    );
}
