//! Finds the user at the other end of a local TCP connection (`sock_diag(7)`).

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;

use nix::libc::{AF_INET, AF_INET6, IPPROTO_TCP, NLM_F_REQUEST};
use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};
use tokio::net::TcpStream;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const TCP_LISTEN: u8 = 10;
/// The size of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: usize = 72;
/// Offsets in a response, which is an `nlmsghdr` and an `inet_diag_msg`.
const TYPE: usize = 4;
const STATE: usize = 17;
const UID: usize = 80;
const INODE: usize = 84;

/// Returns the uid that owns the client's socket. Fails if no process in this network namespace holds that socket.
pub(super) fn of_peer(stream: &TcpStream) -> io::Result<u32> {
    let uid = find(stream.peer_addr()?, stream.local_addr()?)?;
    // This fails after a reset, which would have freed the addresses for another user's socket.
    stream.peer_addr().map(|_| uid)
}

fn find(client: SocketAddr, server: SocketAddr) -> io::Result<u32> {
    let protocol = SockProtocol::NetlinkSockDiag;
    let netlink = socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol)?;
    send(netlink.as_raw_fd(), &request(client, server), MsgFlags::empty())?;
    // The kernel has responded by the time that `send` returns.
    let mut response = [0; 1024];
    recv(netlink.as_raw_fd(), &mut response, MsgFlags::MSG_DONTWAIT)?;
    let word = |at: usize| u32::from_ne_bytes(std::array::from_fn(|byte| response[at + byte]));
    // Without a connection the lookup returns a listener on the port, and a closed socket is reported as root's.
    if response[TYPE..TYPE + 2] != SOCK_DIAG_BY_FAMILY.to_ne_bytes()
        || response[STATE] == TCP_LISTEN
        || word(INODE) == 0
    {
        let cause =
            "its socket is closed or in another network namespace, or the kernel lacks tcp_diag";
        return Err(io::Error::new(io::ErrorKind::NotFound, cause));
    }
    Ok(word(UID))
}

/// Encodes the lookup of the one socket that is connected from `client` to `server`.
fn request(client: SocketAddr, server: SocketAddr) -> [u8; REQUEST_BYTES] {
    let mut request = [0; REQUEST_BYTES];
    let mut put = |at: usize, bytes: &[u8]| request[at..at + bytes.len()].copy_from_slice(bytes);
    put(0, &(REQUEST_BYTES as u32).to_ne_bytes());
    put(TYPE, &SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    put(6, &(NLM_F_REQUEST as u16).to_ne_bytes());
    let family = if client.ip().to_canonical().is_ipv4() { AF_INET } else { AF_INET6 };
    put(16, &[family as u8, IPPROTO_TCP as u8]);
    for (port_at, ip_at, address) in [(24, 28, client), (26, 44, server)] {
        put(port_at, &address.port().to_be_bytes());
        match address.ip().to_canonical() {
            IpAddr::V4(ip) => put(ip_at, &ip.octets()),
            IpAddr::V6(ip) => put(ip_at, &ip.octets()),
        }
    }
    // The loopback interface. The lookup then finds a socket that is bound to it, or to none.
    put(60, &1_u32.to_ne_bytes());
    // `INET_DIAG_NOCOOKIE`
    put(64, &[0xff; 8]);
    request
}

#[cfg(test)]
mod tests {
    use nix::unistd::geteuid;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn only_an_open_connection_has_an_owner() {
        for (listens, connects) in
            [("127.0.0.1", "127.0.0.1"), ("127.0.0.1", "::ffff:127.0.0.1"), ("::1", "::1")]
        {
            // The host may have no IPv6.
            if connects.contains(':') && TcpListener::bind("[::1]:0").await.is_err() {
                continue;
            }
            let listener = TcpListener::bind((listens, 0)).await.expect("a port");
            let server = listener.local_addr().expect("an address");
            let client = TcpStream::connect((connects, server.port())).await.expect("connected");
            let (accepted, _) = listener.accept().await.expect("a connection");
            assert_eq!(of_peer(&accepted).expect("an owner"), geteuid().as_raw());
            find(server, SocketAddr::new(server.ip(), 1)).expect_err("a listener");
            drop(client);
            of_peer(&accepted).expect_err("a closed socket");
        }
    }
}
