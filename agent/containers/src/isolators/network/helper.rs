//! The entry point of the cluster network's [helper process](network::host::helper), and its name server.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use dns::{Action, Answer, Domain, Handler, Listener, Query, RecordKind, Upstreams};
use network::host::helper::{self, Instructions};
use network::host::{Reply, Resolver};
use network::names::{DOMAIN, SEARCH_DOMAIN};

use super::{dns_relay, etc_files, resolver};

const PORT: u16 = 53;
const TTL_SECONDS: u32 = 5;
const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the host's `resolv.conf` and `hosts` are read while there are queries.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of different lists of name servers whose failures are remembered.
const UPSTREAMS_MAX: usize = 64;

/// Runs the helper of the cluster network for the work directory in `arguments`, or the DNS relay of another network.
/// Returns the process's exit status.
pub fn network_helper_main(arguments: &[OsString]) -> i32 {
    // It outlives the agent's service.
    let _ = agent_shim::cgroups::leave_service(std::process::id());
    let serve = |address: SocketAddr, instructions: &Instructions, names: Resolver| {
        let server = Arc::new(NameServer::new(instructions, names)?);
        let listener = Listener::bind(address);
        let context = |error| io::Error::other(format!("cannot listen on {address}: {error}"));
        listener.map_err(context)?.serve(server, std::future::ready(()))
    };
    let result = match arguments {
        [work_dir] => helper::run(Path::new(work_dir), serve),
        [flag, gateway, prefix] if flag == dns_relay::FLAG => dns_relay::run(gateway, prefix),
        _ => Err(io::Error::other("only an agent starts this command")),
    };
    i32::from(result.inspect_err(|error| drop(writeln!(io::stderr(), "{error}"))).is_err())
}

struct NameServer {
    full: Domain,
    short: Domain,
    cluster_dns: Option<(Domain, IpAddr)>,
    state: Mutex<State>,
}

struct State {
    names: Resolver,
    host: Option<(Instant, HostFiles)>,
    upstreams: BTreeMap<Vec<IpAddr>, Arc<Upstreams>>,
}

/// How the host resolves names.
struct HostFiles {
    servers: Vec<IpAddr>,
    /// The entries of `/etc/hosts` that a container can use.
    entries: BTreeMap<String, Vec<Ipv4Addr>>,
}

impl HostFiles {
    fn read() -> Self {
        let listed = resolver::of_host().nameservers;
        let mut servers: Vec<IpAddr> = listed.iter().filter_map(|it| it.parse().ok()).collect();
        if servers.is_empty() {
            // The default of the C library.
            servers.push(Ipv4Addr::LOCALHOST.into());
        }
        let (text, mut entries) =
            (etc_files::read(Path::new("/etc/hosts")), BTreeMap::<_, Vec<_>>::new());
        for line in String::from_utf8_lossy(&text.unwrap_or_default()).lines() {
            let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
            let address = words.next().and_then(|it| it.parse::<Ipv4Addr>().ok());
            if let Some(address) = address.filter(|it| !it.is_loopback()) {
                words.for_each(|name| {
                    entries.entry(name.to_ascii_lowercase()).or_default().push(address);
                });
            }
        }
        Self { servers, entries }
    }
}

impl NameServer {
    fn new(instructions: &Instructions, names: Resolver) -> io::Result<Self> {
        let domain = |text: &str| text.parse::<Domain>().map_err(io::Error::other);
        let cluster_dns = match &instructions.cluster_dns {
            Some((name, address)) => Some((domain(name)?, IpAddr::V4(*address))),
            None => None,
        };
        let state = Mutex::new(State { names, host: None, upstreams: BTreeMap::new() });
        Ok(Self { full: domain(DOMAIN)?, short: domain(SEARCH_DOMAIN)?, cluster_dns, state })
    }

    fn answer(&self, query: &Query, addresses: Option<Vec<Ipv4Addr>>) -> Action {
        let is_asked = matches!(query.kind(), RecordKind::A | RecordKind::Any);
        let answer = addresses.map(|all| {
            let asked = all.into_iter().filter(|_| is_asked).take(query.records_max());
            Answer { addresses: asked.map(IpAddr::V4).collect(), services: Vec::new() }
        });
        let domain = if query.name_in(&self.short).is_some() { &self.short } else { &self.full };
        Action::Respond(query.answer(domain, TTL_SECONDS, answer).with_recursion())
    }
}

impl Handler for NameServer {
    fn handle(&self, query: &Query, client: IpAddr) -> Action {
        let IpAddr::V4(client) = client else { return Action::Respond(query.refuse()) };
        let (name, mut state) =
            (query.name(), self.state.lock().unwrap_or_else(PoisonError::into_inner));
        let (mut servers, is_confined) = match state.names.decide(client, &name) {
            Reply::Answer(addresses) => return self.answer(query, addresses),
            Reply::Pointer(host) => {
                let response = query.point_to(&self.full, TTL_SECONDS, &host);
                return Action::Respond(response.with_recursion());
            }
            Reply::Refuse => return Action::Respond(query.refuse()),
            Reply::Forward { servers, is_confined } => (servers, is_confined),
        };
        state.host.take_if(|(read_at, _)| read_at.elapsed() >= RELOAD_INTERVAL);
        let (_, host) = state.host.get_or_insert_with(|| (Instant::now(), HostFiles::read()));
        match self.cluster_dns.as_ref().filter(|(domain, _)| query.name_in(domain).is_some()) {
            // That domain lists the tasks of all namespaces.
            Some(_) if is_confined => return self.answer(query, None),
            Some((_, server)) => servers = vec![*server],
            None if host.entries.contains_key(&name) => {
                return self.answer(query, host.entries.get(&name).cloned());
            }
            None if servers.is_empty() => servers.clone_from(&host.servers),
            None => {}
        }
        if state.upstreams.len() > UPSTREAMS_MAX {
            state.upstreams.clear();
        }
        Action::Forward(Arc::clone(state.upstreams.entry(servers).or_insert_with_key(|servers| {
            let upstreams = Upstreams::new(FORWARD_TIMEOUT);
            upstreams.set(servers.iter().map(|it| SocketAddr::new(*it, PORT)));
            upstreams
        })))
    }
}
