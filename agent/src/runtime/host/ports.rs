//! Lists the TCP ports that have a listener.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};

/// `TCP_LISTEN` in the kernel's tables.
const LISTENING: &str = "0A";

/// Returns the ports of `address` on which a process listens. The unspecified address stands for all.
pub(crate) fn listening_ports(address: IpAddr) -> BTreeSet<u16> {
    let all = network::kernel::listeners::list().unwrap_or_else(|_| read_tables());
    all.into_iter()
        .filter(|it| address.is_unspecified() || it.ip().is_unspecified() || it.ip() == address)
        .map(|it| it.port())
        .collect()
}

/// Reads the listeners from `/proc`, for a kernel without `sock_diag(7)`.
fn read_tables() -> Vec<SocketAddr> {
    let tables = ["tcp", "tcp6"].map(|name| File::open(format!("/proc/thread-self/net/{name}")));
    let listeners = |table: File| {
        let lines = BufReader::new(table).lines().map_while(Result::ok).skip(1);
        // The kernel lists listeners first, so a busy host's connections are not read.
        lines.map_while(|line| listener(&line))
    };
    tables.into_iter().flatten().flat_map(listeners).collect()
}

fn listener(line: &str) -> Option<SocketAddr> {
    let mut columns = line.split_whitespace();
    let (ip, port) = columns.nth(1)?.split_once(':')?;
    columns.nth(1).filter(|state| *state == LISTENING)?;
    // An address is printed as words of 32 bits in the host's byte order.
    let mut bytes = Vec::new();
    for start in (0..ip.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(ip.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(bytes) {
        Ok(octets) => IpAddr::from(octets),
        Err(bytes) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_listener_is_listed_for_its_own_address() {
        let server = TcpListener::bind("127.9.0.1:0").expect("a port");
        let port = server.local_addr().expect("an address").port();
        let is_listed = |ip: &str| listening_ports(ip.parse().expect("an address")).contains(&port);
        assert_eq!(["127.9.0.1", "::", "127.9.0.2"].map(is_listed), [true, true, false]);
        assert!(read_tables().contains(&server.local_addr().expect("an address")));
    }
}
