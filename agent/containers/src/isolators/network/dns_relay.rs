//! The process that passes containers' DNS queries to a resolver on the host's loopback interface.
//!
//! Address translation cannot do that: systemd-resolved accepts only packets that arrive on that interface, from a
//! loopback address. The relay outlives the agent, and exits when its network has no container left.

use std::ffi::OsStr;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{fs, io};

use agent_config::Flags;
use dns::{Action, Handler, Listener, Query, Upstreams};
use ipnet::Ipv4Net;
use network::host::helper::VERB;
use network::model::DNS_PORT;

use super::resolver;

/// The argument that selects the relay, after that of the network's helper.
pub(super) const FLAG: &str = "--dns-relay";
const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the relay reads the host's name servers, and checks whether a container is left.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long a launch waits for a new relay, and how often it checks.
const START_TIMEOUT: Duration = Duration::from_secs(5);
const START_INTERVAL: Duration = Duration::from_millis(5);

/// Starts relays. All agents of a host share one relay per network.
#[derive(Clone, Debug, Default)]
pub(super) struct DnsRelay {
    executable: PathBuf,
}

impl DnsRelay {
    pub(super) fn new(config: &Flags) -> Self {
        let executable = config.launcher_exe.clone().or_else(|| std::env::current_exe().ok());
        Self { executable: executable.unwrap_or_default() }
    }

    /// Starts the relay on the address of `gateway`, unless it runs. An interface whose name starts with `prefix` must
    /// exist already.
    pub(super) fn ensure(&self, gateway: Ipv4Net, prefix: &str) {
        if let Err(error) = self.start(gateway, prefix) {
            tracing::warn!(%error, %gateway, "cannot start the DNS relay; containers resolve no names");
        }
    }

    fn start(&self, gateway: Ipv4Net, prefix: &str) -> io::Result<()> {
        static STARTING: Mutex<()> = Mutex::new(());
        let _guard = STARTING.lock().unwrap_or_else(PoisonError::into_inner);
        let connect = || TcpStream::connect_timeout(&address(gateway), FORWARD_TIMEOUT).map(drop);
        if connect().is_ok() {
            return Ok(());
        }
        let mut child = Command::new(&self.executable)
            .args([VERB, FLAG, &gateway.to_string(), prefix])
            .current_dir("/")
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let reaper = std::thread::Builder::new().spawn(move || child.wait())?;
        let began = Instant::now();
        while connect().is_err() && !reaper.is_finished() && began.elapsed() < START_TIMEOUT {
            sleep(START_INTERVAL);
        }
        connect()
    }
}

/// Returns the address of a network's relay. Port 53 is left to the host's programs.
pub(super) fn address(gateway: Ipv4Net) -> SocketAddr {
    (gateway.addr(), DNS_PORT).into()
}

/// Runs the relay, with the arguments that follow [`FLAG`].
pub(super) fn run(gateway: &OsStr, prefix: &OsStr) -> io::Result<()> {
    let clients: Ipv4Net = gateway.to_string_lossy().parse().map_err(io::Error::other)?;
    let relay = Arc::new(Relay { clients, host: Upstreams::new(FORWARD_TIMEOUT) });
    let prefix = prefix.to_string_lossy();
    let has_container = || {
        let listed = fs::read_to_string("/proc/thread-self/net/dev")?;
        io::Result::Ok(listed.lines().any(|it| it.trim_start().starts_with(&*prefix)))
    };
    // The check follows the closing of the sockets, because an agent that saw them open starts no other relay.
    while has_container()? {
        relay.reload();
        let listener = Listener::bind(address(clients))?;
        let _server = listener.serve(relay.clone(), std::future::ready(()))?;
        while has_container()? {
            sleep(CHECK_INTERVAL);
            relay.reload();
        }
    }
    Ok(())
}

struct Relay {
    clients: Ipv4Net,
    host: Arc<Upstreams>,
}

impl Relay {
    fn reload(&self) {
        let listed = resolver::of_host().nameservers;
        self.host.set(listed.iter().filter_map(|it| dns::parse_server(it).ok()));
    }
}

impl Handler for Relay {
    fn handle(&self, query: &Query, client: IpAddr) -> Action {
        match client {
            IpAddr::V4(it) if self.clients.contains(&it) => Action::Forward(Arc::clone(&self.host)),
            _ => Action::Respond(query.refuse()),
        }
    }
}
