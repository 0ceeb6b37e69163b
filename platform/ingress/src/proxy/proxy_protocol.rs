//! Reads the header of the PROXY protocol, version 1 or 2, in which a load balancer names its client.

use std::net::IpAddr;

use tokio::io::{AsyncReadExt, copy, sink};
use tokio::net::TcpStream;

const SIGNATURE: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";
const LINE_BYTES_MAX: usize = 107;

/// Consumes the header, and returns the client's address. That is `peer` for the load balancer's own connections.
/// Returns `None` if the header is missing or invalid.
pub(super) async fn read(socket: &mut TcpStream, peer: IpAddr) -> Option<IpAddr> {
    let mut start = [0; SIGNATURE.len()];
    socket.read_exact(&mut start).await.ok()?;
    let address = match &start {
        SIGNATURE => read_binary(socket, peer).await,
        _ if start.starts_with(b"PROXY ") => read_line(socket, &start, peer).await,
        _ => None,
    };
    address.map(|it| it.to_canonical())
}

async fn read_binary(socket: &mut TcpStream, peer: IpAddr) -> Option<IpAddr> {
    let [command, family, high, low] = socket.read_u32().await.ok()?.to_be_bytes();
    let mut rest = socket.take(u16::from_be_bytes([high, low]).into());
    // The source comes first, and the destination and the two ports must follow.
    let address = match (command, family >> 4) {
        (0x21, 1) if rest.limit() >= 12 => rest.read_u32().await.ok()?.to_be_bytes().into(),
        (0x21, 2) if rest.limit() >= 36 => rest.read_u128().await.ok()?.to_be_bytes().into(),
        (0x20, _) | (0x21, 0 | 3) => peer,
        _ => return None,
    };
    copy(&mut rest, &mut sink()).await.ok()?;
    Some(address)
}

async fn read_line(socket: &mut TcpStream, start: &[u8], peer: IpAddr) -> Option<IpAddr> {
    let (mut line, mut length) = ([0; LINE_BYTES_MAX], start.len());
    line[..length].copy_from_slice(start);
    while line[length - 1] != b'\n' {
        let space = Some(&mut line[length..]).filter(|it| !it.is_empty())?;
        let seen = socket.peek(space).await.ok().filter(|it| *it > 0)?;
        let own = space[..seen].iter().position(|it| *it == b'\n').map_or(seen, |it| it + 1);
        length += socket.read_exact(&mut space[..own]).await.ok()?;
    }
    let text = str::from_utf8(&line[..length]).ok()?.strip_suffix("\r\n")?;
    match text.split(' ').collect::<Vec<_>>()[1..] {
        ["UNKNOWN", ..] => Some(peer),
        ["TCP4" | "TCP6", source, _, _, _] => source.parse().ok(),
        _ => None,
    }
}
