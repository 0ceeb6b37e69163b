//! Examples and seeded properties for framing, protocol detection and link limits.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use bytes::BytesMut;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use tokio::io::{AsyncWriteExt, duplex};

use super::codec::{Decoder, Request};
use super::sniff::classify;
use super::{Dialer, Inbound, Origin, Protocol, frame, sniff};
use crate::messages::Encoded;
use crate::tests::seeded;
use crate::{Pid, RejectionLog};

const BODY_BYTES_MAX: usize = 100;
const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// Frames a message in chunks like Apache's driver, or with a length if `chunk_bytes` is zero.
fn request(body: &[u8], chunk_bytes: usize) -> Vec<u8> {
    if chunk_bytes == 0 {
        let pid = |id| Pid::new(id, "localhost:1").expect("a pid");
        return frame(
            &pid("a"),
            &pid("slave(1)"),
            &Encoded { name: "mesos.M", body: body.to_vec() },
        );
    }
    let mut bytes = b"POST /slave%281%29/mesos.M HTTP/1.1\r\nUser-Agent: libprocess/a@localhost:1\r\nHost: \r\n".to_vec();
    if !body.is_empty() {
        bytes.extend(b"Transfer-Encoding: chunked\r\n\r\n");
        for chunk in body.chunks(chunk_bytes) {
            bytes.extend([format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat());
        }
        bytes.extend(b"0\r\n");
    }
    bytes.extend(b"\r\n");
    bytes
}

/// Returns the requests up to the first framing error, and whether there was none.
fn decode(bytes: &[u8], read_bytes: usize) -> (Vec<Request>, bool) {
    let (mut decoder, mut input, mut requests) =
        (Decoder::new(BODY_BYTES_MAX), BytesMut::new(), Vec::new());
    for read in bytes.chunks(read_bytes) {
        input.extend_from_slice(read);
        while let Some(result) = decoder.decode(&mut input).transpose() {
            let Ok(request) = result else { return (requests, false) };
            requests.push(request);
        }
    }
    (requests, true)
}

proptest! {
    #![proptest_config(seeded())]

    #[test]
    fn pipelined_messages_survive_any_split(
        messages in vec((vec(any::<u8>(), 0..120), 0_usize..20), 1..4), read_bytes in 1_usize..300,
    ) {
        let bytes: Vec<u8> = messages.iter().flat_map(|(body, chunk)| request(body, *chunk)).collect();
        let (requests, is_intact) = decode(&bytes, read_bytes);
        prop_assert!(is_intact && requests.len() == messages.len());
        for (request, (body, _)) in requests.into_iter().zip(messages) {
            let envelope = request.expect("a message");
            prop_assert_eq!((envelope.from.id(), &*envelope.to, &*envelope.name), ("a", "slave(1)", "mesos.M"));
            prop_assert_eq!(envelope.body, (body.len() <= BODY_BYTES_MAX).then_some(body));
        }
    }

    #[test]
    fn corrupt_input_decodes_the_same_in_any_split(changes in vec(any::<(Index, u8)>(), 1..4), read_bytes in 1_usize..50) {
        let mut bytes = [request(b"first message", 3), request(b"second", 0), request(b"", 1)].concat();
        for (index, byte) in changes {
            *index.get_mut(&mut bytes) = byte;
        }
        prop_assert_eq!(decode(&bytes, read_bytes), decode(&bytes, bytes.len()));
    }
}

#[test]
fn an_endless_head_is_an_error() {
    let head = format!("POST /a/mesos.M HTTP/1.1\r\nA: {}", "a".repeat(9000));
    assert_eq!(decode(head.as_bytes(), 1000), (Vec::new(), false));
}

#[test]
fn no_prefix_of_a_request_is_misclassified() {
    for (line, expected) in [
        ("POST /master/mesos.scheduler.Call ", Protocol::V0),
        ("POST /master/machine/down ", Protocol::Http),
        ("POST /teardown?a=/mesos.b ", Protocol::Http),
        ("POST /api/v1 ", Protocol::Http),
        ("PRI * HTTP/2.0", Protocol::Http),
    ] {
        let mut results: Vec<_> =
            (0..=line.len()).map(|end| classify(&line.as_bytes()[..end])).collect();
        results.dedup();
        assert_eq!(results, [None, Some(expected)], "{line}");
    }
}

#[tokio::test]
async fn all_messages_arrive_from_a_client_that_never_reads_and_then_exits() {
    let (mut client, server) = duplex(256);
    tokio::spawn(async move { client.write_all(&request(b"body", 4).repeat(100)).await });
    let (_, server) = sniff(server).await.expect("a request");
    let mut inbound = Inbound::new(server, LOOPBACK, |_| true, BODY_BYTES_MAX);
    let (log, mut count) = (RejectionLog::default(), 0);
    while inbound.next(&log).await.is_some() {
        count += 1;
    }
    assert_eq!(count, 100);
}

#[test]
fn a_client_at_its_link_limit_does_not_affect_others() {
    let dialer = Dialer::new(None, false, usize::MAX);
    let reserve = |host, port| {
        dialer
            .reserve(Origin { peer: SocketAddr::from(([127, 0, 0, host], port)), is_tls: false })
            .ok()
    };
    let mut permits: Vec<_> = (0..999).filter_map(|_| reserve(1, 1)).collect();
    assert_eq!(permits.len(), 256);
    permits.extend((2..9999).filter_map(|port| reserve(1, port)));
    assert_eq!(permits.len(), 2048);
    assert!(reserve(2, 1).is_some());
    permits.clear();
    assert!(reserve(1, 1).is_some());
}

#[test]
fn links_stay_within_the_descriptor_budget() {
    let dialer = Dialer::new(None, false, 8);
    let origin = |host| Origin { peer: SocketAddr::from(([127, 0, 0, host], 1)), is_tls: false };
    let hosts = [1, 1, 1, 2, 3, 4, 5, 6, 7, 8];
    let permits = hosts.map(|host| dialer.reserve(origin(host)));
    let rejected: Vec<_> = (0..hosts.len()).filter(|index| permits[*index].is_err()).collect();
    assert_eq!(rejected, [2, 9]);
}

#[test]
fn peer_matching_allows_only_the_clients_own_address() {
    let other = IpAddr::from([127, 0, 0, 2]);
    assert!(Dialer::new(None, false, 4).allows(LOOPBACK, other));
    assert!(!Dialer::new(None, true, 4).allows(LOOPBACK, other));
    assert!(Dialer::new(None, true, 4).allows(other, other));
}
