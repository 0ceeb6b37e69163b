//! Runs a test in a private network namespace, linked to a second one that stands for another host.

use std::fs::File;
use std::io::Read;
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::process::Command;
use std::time::Duration;

use nix::sched::{CloneFlags, setns, unshare};
use protocol::v1;

use super::containers::can_create_namespaces;
use super::task;

pub(crate) const HOST: &str = "192.0.2.1";
pub(crate) const PEER: &str = "192.0.2.2";
const TIMEOUT: Duration = Duration::from_secs(1);

/// The namespace of the other host.
pub(crate) struct Peer(File);

impl Peer {
    pub(crate) fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        on_thread(|| {
            setns(&self.0, CloneFlags::CLONE_NEWNET).expect("the peer's namespace");
            work()
        })
    }
}

fn on_thread<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    std::thread::scope(|scope| scope.spawn(work).join())
        .unwrap_or_else(|it| std::panic::resume_unwind(it))
}

/// Runs `test` on a host with the address [`HOST`] whose firewall drops forwarded packets by default, as with Docker.
pub(crate) fn isolated(test: impl AsyncFnOnce(Peer) + Send) {
    if !can_create_namespaces() {
        return;
    }
    if ["ip", "iptables"].iter().any(|it| Command::new(it).arg("-V").output().is_err()) {
        return super::skip("requires iproute2 and iptables");
    }
    on_thread(|| {
        unshare(CloneFlags::CLONE_NEWNET).expect("a network namespace");
        let peer = Peer(File::open("/proc/thread-self/ns/net").expect("the namespace"));
        unshare(CloneFlags::CLONE_NEWNET).expect("a network namespace");
        let path = format!("/proc/{}/fd/{}", std::process::id(), peer.0.as_raw_fd());
        shell(&format!(
            "ip link add uplink type veth peer name uplink netns {path}; iptables -P FORWARD DROP"
        ));
        let up = |address| {
            shell(&format!(
                "ip link set lo up; ip addr add {address}/24 dev uplink; ip link set uplink up"
            ))
        };
        up(HOST);
        peer.run(|| up(PEER));
        tokio::runtime::Runtime::new().expect("a runtime").block_on(test(peer));
    });
}

/// Runs a script that must succeed, and returns its output.
pub(crate) fn shell(script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).output().expect("a shell");
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub(crate) fn with_port(mut task: v1::TaskInfo, port: u16) -> v1::TaskInfo {
    task.resources.push(v1::Resource::ranges("ports", &[(port.into(), port.into())]));
    task
}

/// Builds a task that responds with its id on these TCP and UDP ports.
pub(crate) fn responder(id: &str, address: &str, ports: &[u16]) -> v1::TaskInfo {
    let script = format!(
        r#"exec python3 -c "
import select, socket
tcp = [socket.create_server(('{address}', port)) for port in {ports:?}]
udp = [socket.socket(type=socket.SOCK_DGRAM) for _ in tcp]
for u, t in zip(udp, tcp): u.bind(t.getsockname())
while True:
    for s in select.select(tcp + udp, [], [])[0]:
        try: s.accept()[0].send(b'{id}') if s in tcp else s.sendto(b'{id}', s.recvfrom(9)[1])
        except OSError: pass""#
    );
    task(id, &script)
}

/// Builds a command that prints the response of a TCP server.
pub(crate) fn client(address: &str, port: u16) -> String {
    format!(
        r#"python3 -c "import socket; print(socket.create_connection(('{address}', {port}), 60).recv(99).decode())""#
    )
}

pub(crate) fn tcp(address: &str, port: u16) -> Option<String> {
    let address = SocketAddr::new(address.parse().expect("an address"), port);
    let (mut stream, mut text) =
        (TcpStream::connect_timeout(&address, TIMEOUT).ok()?, String::new());
    stream.read_to_string(&mut text).ok().map(|_| text)
}

pub(crate) fn udp(socket: &UdpSocket, address: &str, port: u16) -> Option<String> {
    let mut buffer = [0; 99];
    socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    socket.send_to(b"?", (address, port)).ok()?;
    let length = socket.recv(&mut buffer).ok()?;
    Some(String::from_utf8_lossy(&buffer[..length]).into_owned())
}

/// Listens on a port of the peer, and responds to one client with the client's address.
pub(crate) fn reflect_once(peer: &Peer, port: u16) {
    let listener = peer.run(|| std::net::TcpListener::bind((PEER, port))).expect("a listener");
    std::thread::spawn(move || {
        let (mut stream, client) = listener.accept().expect("a client");
        std::io::Write::write_all(&mut stream, client.to_string().as_bytes())
    });
}
