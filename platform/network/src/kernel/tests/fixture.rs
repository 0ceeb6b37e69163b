//! Hosts and instances in network namespaces.

use super::*;

pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
pub(super) const PORT: u16 = 7000;

pub(super) struct Namespace(pub(super) File);

impl Namespace {
    pub(super) fn new() -> Self {
        let create = || {
            nix::sched::unshare(CloneFlags::CLONE_NEWNET).expect("a namespace");
            Self(File::open("/proc/thread-self/ns/net").expect("its file"))
        };
        let created = std::thread::spawn(create).join().expect("a namespace");
        created.sh("ip link set lo up");
        created
    }

    pub(super) fn path(&self) -> PathBuf {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd()).into()
    }

    pub(super) fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        in_network(&self.path(), || Ok(work())).expect("a result")
    }

    pub(super) fn sh(&self, script: &str) {
        let output =
            self.run(|| Command::new("sh").args(["-ec", script]).output()).expect("a shell");
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Greets each TCP client with `name` and the client's address, and then echoes. UDP clients get `name`.
    pub(super) fn serve(&self, name: &'static str) {
        let (tcp, udp) =
            self.run(|| (TcpListener::bind(("0.0.0.0", PORT)), UdpSocket::bind(("0.0.0.0", PORT))));
        let (tcp, udp) = (tcp.expect("a port"), udp.expect("a port"));
        std::thread::spawn(move || {
            while let Ok((mut stream, peer)) = tcp.accept() {
                let _ = write!(stream, "{:32}", format!("{name} {}", peer.ip()));
                std::thread::spawn(move || io::copy(&mut &stream, &mut &stream));
            }
        });
        std::thread::spawn(move || {
            while let Ok((_, peer)) = udp.recv_from(&mut [0; 8]) {
                let _ = udp.send_to(name.as_bytes(), peer);
            }
        });
    }

    pub(super) fn connect(
        &self,
        address: Ipv4Addr,
        port: u16,
    ) -> Result<(TcpStream, String), ErrorKind> {
        let connected = self.run(|| TcpStream::connect_timeout(&(address, port).into(), TIMEOUT));
        let (mut stream, mut greeting) = (connected.map_err(|it| it.kind())?, [0; 32]);
        stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
        stream.read_exact(&mut greeting).map_err(|it| it.kind())?;
        Ok((stream, String::from_utf8_lossy(&greeting).trim().to_owned()))
    }

    /// Returns the name of the server that accepts a connection.
    pub(super) fn reach(&self, address: Ipv4Addr, port: u16) -> Result<String, ErrorKind> {
        self.connect(address, port).map(|(_, it)| it.split(' ').take(1).collect())
    }
}

pub(super) struct Node {
    pub(super) namespace: Namespace,
    pub(super) host: Host,
    pub(super) kernel: Kernel,
    pub(super) state: TempDir,
    /// The workload of each of its containers.
    pub(super) containers: BTreeMap<Ipv4Addr, String>,
    /// Whether it receives no changes.
    pub(super) is_cut_off: bool,
}

pub(super) struct Cluster {
    pub(super) outside: Namespace,
    pub(super) nodes: Vec<Node>,
    pub(super) directory: Directory,
}

impl Cluster {
    /// Returns `None` without the privileges or the tools.
    pub(super) fn new(is_encrypted: bool) -> Option<Self> {
        Self::with(is_encrypted, is_encrypted, "true")
    }

    /// Runs `script` on each host before its tunnel exists.
    pub(super) fn with(is_encrypted: bool, has_keys: bool, script: &str) -> Option<Self> {
        let tools = if has_keys {
            &["nft", "iptables", "wg", "wireguard-go"][..]
        } else {
            &["nft", "iptables"]
        };
        if !nix::unistd::geteuid().is_root() || tools.iter().any(|it| tool::find(it).is_none()) {
            let _ = writeln!(io::stderr(), "SKIPPED: the cluster network needs root and {tools:?}");
            return None;
        }
        let (outside, mut directory) = (Namespace::new(), Directory::default());
        let net = |text: String| text.parse().expect("a network");
        let (range, services) = (net("10.9.0.0/16".into()), net("10.9.0.0/20".into()));
        directory.settings = Some(Settings { range, services, is_encrypted, mtu: None });
        outside.sh(
            "ip link add lan type bridge; ip address add 192.0.2.254/24 dev lan; ip link set lan up",
        );
        let node = |number: u8| {
            let (namespace, state) = (Namespace::new(), tempfile::tempdir().expect("a directory"));
            let path = namespace.path();
            namespace.run(|| sysctl("ipv4/ip_forward", "0")).expect("set");
            outside.sh(&format!(
                "ip link add h{number} mtu 1400 type veth peer eth0 mtu 1400 netns {}; ip link set h{number} master lan up",
                path.display()
            ));
            namespace.sh(&format!(
                "ip address add 192.0.2.{number}/24 dev eth0; ip link set eth0 up; iptables -P FORWARD DROP"
            ));
            namespace.sh(script);
            let host = Host {
                name: number.to_string(),
                address: [192, 0, 2, number].into(),
                subnet: net(format!("10.9.{}.0/24", 16 + number)),
                public_key: has_keys.then(|| wireguard::public_key(state.path()).expect("a key")),
                publishes: true,
            };
            Node {
                namespace,
                host,
                kernel: Kernel::new(state.path()),
                state,
                containers: BTreeMap::new(),
                is_cut_off: false,
            }
        };
        let nodes = vec![node(1), node(2)];
        directory.hosts.extend(nodes.iter().map(|it| (it.host.name.clone(), it.host.clone())));
        let mut cluster = Self { outside, nodes, directory };
        cluster.apply();
        Some(cluster)
    }

    pub(super) fn apply(&mut self) {
        let directory = &self.directory;
        let published = directory.workloads.values().flat_map(|it| &it.published).map(|it| it.port);
        let ports = published.filter(|it| it.number != PORT).collect();
        let connected = self.nodes.iter_mut().filter(|it| !it.is_cut_off);
        for Node { namespace, host, kernel, containers, .. } in connected {
            let containers = containers
                .iter()
                .map(|(address, path)| (*address, &directory.workloads[path]))
                .collect();
            let settings = directory.settings.expect("settings");
            let desired = Desired {
                directory,
                settings,
                own: host,
                containers: &containers,
                ports: &ports,
                avoided: &std::collections::BTreeSet::new(),
                framework_users: &std::collections::BTreeSet::new(),
            };
            namespace.run(|| kernel.needs_repair());
            namespace.run(|| kernel.apply(&desired)).expect("a configured kernel");
        }
    }

    /// Defines a service, and returns its address.
    pub(super) fn define(&mut self, service: Workload) -> Ipv4Addr {
        let mut addresses = self.directory.settings.expect("settings").services.hosts();
        let address = addresses.nth(self.directory.workloads.len()).expect("an address");
        self.directory
            .workloads
            .insert(service.path.clone(), Workload { address: Some(address), ..service });
        address
    }

    pub(super) fn service(&mut self, path: &str) -> &mut Workload {
        self.directory.workloads.get_mut(path).expect("a service")
    }

    pub(super) fn start(
        &mut self,
        path: &str,
        node: usize,
        name: &'static str,
    ) -> (Namespace, Ipv4Addr) {
        let (container, Node { namespace, host, kernel, .. }) =
            (Namespace::new(), &self.nodes[node]);
        assert!(matches!(kernel.mtu(), Some(1350 | 1340)));
        let place = (host.subnet, kernel.mtu().expect("an MTU"));
        let address = namespace
            .run(|| {
                veth::connect((&container.path(), "eth0"), place, place.0.hosts().skip(1).collect())
            })
            .expect("an address");
        container.serve(name);
        self.nodes[node].containers.insert(address, path.into());
        self.service(path).instances.push(Instance { address, is_ready: true, index: None });
        self.apply();
        (container, address)
    }

    /// Removes a container, and leaves its instance in the table.
    pub(super) fn lose_container(&mut self, node: usize, address: Ipv4Addr) {
        let Node { namespace, containers, .. } = &mut self.nodes[node];
        containers.remove(&address);
        namespace.run(|| veth::disconnect(address)).expect("disconnected");
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for Node { namespace, kernel, .. } in &mut self.nodes {
            let _ = namespace.run(|| kernel.clear());
        }
    }
}

pub(super) fn echo(mut stream: &TcpStream) {
    let (sent, mut received) = (vec![7; 20_000], vec![0; 20_000]);
    stream.write_all(&sent).expect("an open connection");
    stream.read_exact(&mut received).expect("an open connection");
    assert_eq!(sent, received);
}

pub(super) fn wait_for(mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < TIMEOUT, "timed out");
        std::thread::sleep(Duration::from_millis(10));
    }
}
