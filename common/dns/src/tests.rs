//! Tests of the server and the forwarder over loopback.

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use hickory_proto::op::{Edns, Message, OpCode, Query as Question, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::forward::PENDING_MAX;
use crate::query::Transport;
use crate::server::CONNECTIONS_MAX;
use crate::{
    Action, Answer, Domain, Handler, Listener, Query, RecordKind, Server, Service, Upstreams,
    parse_server,
};

const DEADLINE: Duration = Duration::from_secs(120);

/// Serves `<count>.test` with that many records, and forwards or refuses other domains.
struct Numbers(Option<Arc<Upstreams>>);

impl Handler for Numbers {
    fn handle(&self, query: &Query, _: IpAddr) -> Action {
        let domain: Domain = "test".parse().expect("a domain");
        let Some(name) = query.name_in(&domain) else {
            return self.0.clone().map_or_else(|| Action::Respond(query.refuse()), Action::Forward);
        };
        let answer = name.parse::<u32>().ok().map(|count| {
            let addresses = (0..count).map(|it| IpAddr::from(Ipv4Addr::from(it)));
            let addresses = addresses.take(query.records_max());
            let service = |address: IpAddr| Service {
                target: address.to_string().replace('.', "-"),
                port: 80,
                addresses: vec![address],
            };
            match query.kind() {
                RecordKind::A => Answer { addresses: addresses.collect(), ..Answer::default() },
                RecordKind::Srv => {
                    Answer { services: addresses.map(service).collect(), ..Answer::default() }
                }
                _ => Answer::default(),
            }
        });
        Action::Respond(query.answer(&domain, 5, answer))
    }
}

/// Forwards every query.
struct Relay(Arc<Upstreams>);

impl Handler for Relay {
    fn handle(&self, _: &Query, _: IpAddr) -> Action {
        Action::Forward(Arc::clone(&self.0))
    }
}

fn start_on(ip: Ipv4Addr, handler: impl Handler) -> (Server, SocketAddr) {
    // A free TCP port may be in use for UDP.
    let listener = (0..100).find_map(|_| Listener::bind((ip, 0).into()).ok()).expect("a port");
    let address = listener.address().expect("an address");
    (listener.serve(Arc::new(handler), async {}).expect("a server"), address)
}

fn start(handler: impl Handler) -> (Server, SocketAddr) {
    start_on(Ipv4Addr::LOCALHOST, handler)
}

fn upstreams(timeout: Duration, servers: &[SocketAddr]) -> Arc<Upstreams> {
    let upstreams = Upstreams::new(timeout);
    upstreams.set(servers.iter().copied());
    upstreams
}

fn request(name: &str, kind: RecordType) -> Message {
    let mut message = Message::query();
    message.add_query(Question::query(Name::from_ascii(name).expect("a name"), kind));
    message
}

fn with_edns(mut message: Message, bytes: u16, version: u8) -> Message {
    let mut edns = Edns::new();
    edns.set_max_payload(bytes).set_version(version);
    message.set_edns(edns);
    message
}

fn client(server: SocketAddr) -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    socket.connect(server).and_then(|()| socket.set_read_timeout(Some(DEADLINE))).expect("set up");
    socket
}

fn receive(socket: &UdpSocket) -> (Message, usize) {
    let mut bytes = vec![0; 1 << 16];
    let length = socket.recv(&mut bytes).expect("a response");
    (Message::from_vec(&bytes[..length]).expect("a valid response"), length)
}

fn udp(server: SocketAddr, request: &Message) -> (Message, usize) {
    let socket = client(server);
    socket.send(&request.to_vec().expect("encoded")).expect("sent");
    let response = receive(&socket);
    assert_eq!(response.0.metadata.id, request.metadata.id);
    response
}

fn tcp(server: SocketAddr, request: &Message) -> Message {
    let mut stream = TcpStream::connect(server).expect("a connection");
    stream.set_read_timeout(Some(DEADLINE)).expect("a timeout");
    let bytes = request.to_vec().expect("encoded");
    stream.write_all(&[&(bytes.len() as u16).to_be_bytes(), &bytes[..]].concat()).expect("sent");
    let mut length = [0; 2];
    stream.read_exact(&mut length).expect("a length");
    let mut bytes = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut bytes).expect("a response");
    Message::from_vec(&bytes).expect("a valid response")
}

#[test]
fn negative_answers_distinguish_missing_names_types_and_domains() {
    let (_server, address) = start(Numbers(None));
    for (name, kind, code, answers, authorities) in [
        ("2.TeSt.", RecordType::A, ResponseCode::NoError, 2, 0),
        ("2.test.", RecordType::AAAA, ResponseCode::NoError, 0, 1),
        ("other.test.", RecordType::A, ResponseCode::NXDomain, 0, 1),
        ("2.test.", RecordType::AXFR, ResponseCode::Refused, 0, 0),
        ("2.attest.", RecordType::A, ResponseCode::Refused, 0, 0),
        (".", RecordType::NS, ResponseCode::Refused, 0, 0),
    ] {
        let (response, _) = udp(address, &request(name, kind));
        let found = (response.metadata.response_code, response.answers.len());
        assert_eq!((found, response.authorities.len()), ((code, answers), authorities), "{name}");
        assert_eq!(response.metadata.authoritative, code != ResponseCode::Refused, "{name}");
        assert_eq!(response.queries[0].name().to_ascii(), name, "the case is preserved");
    }
}

#[test]
fn large_answers_are_truncated_on_udp_and_complete_on_tcp() {
    let (_server, address) = start(Numbers(None));
    let large = request("500.test.", RecordType::A);
    for (request, sizes) in
        [(large.clone(), 490..=512), (with_edns(large.clone(), 60_000, 0), 1210..=1232)]
    {
        let (response, size) = udp(address, &request);
        assert!(response.metadata.truncation && sizes.contains(&size), "{size}");
        assert_eq!(response.edns.is_some(), request.edns.is_some());
    }
    let complete = tcp(address, &large);
    assert_eq!((complete.metadata.truncation, complete.answers.len()), (false, 500));
    let subset = tcp(address, &request("50000.test.", RecordType::SRV));
    assert!(!subset.metadata.truncation && subset.answers.len() > 1000);
}

#[test]
fn additional_records_are_dropped_without_truncation() {
    let (_server, address) = start(Numbers(None));
    for (count, additionals) in [(2, 2), (14, 0)] {
        let (response, _) = udp(address, &request(&format!("{count}.test."), RecordType::SRV));
        let found = (response.answers.len(), response.additionals.len());
        assert_eq!((found, response.metadata.truncation), ((count, additionals), false));
    }
}

#[test]
fn a_wildcard_listener_responds_from_the_queried_address() {
    let (_server, address) = start_on(Ipv4Addr::UNSPECIFIED, Numbers(None));
    let alias = SocketAddr::from(([127, 0, 0, 2], address.port()));
    assert_eq!(udp(alias, &request("1.test.", RecordType::A)).0.answers.len(), 1);
}

#[test]
fn invalid_requests_get_an_error_or_no_response() {
    let code = |bytes: &[u8]| {
        let response = Query::parse(bytes, Transport::Udp).expect_err("invalid")?;
        Some(u16::from(Message::from_vec(&response.0).expect("valid").metadata.response_code))
    };
    let encode = |message: Message| message.to_vec().expect("encoded");
    let valid = request("1.test.", RecordType::A);
    let (mut update, mut twice) = (valid.clone(), valid.clone());
    update.metadata.op_code = OpCode::Update;
    twice.add_query(valid.queries[0].clone());
    let bytes = encode(valid.clone());
    for (bytes, expected) in [
        (bytes[..11].to_vec(), None),
        (encode(valid.clone().into_response()), None),
        (bytes[..15].to_vec(), Some(ResponseCode::FormErr)),
        ([bytes, vec![0; 5000]].concat(), Some(ResponseCode::FormErr)),
        (encode(Message::query()), Some(ResponseCode::FormErr)),
        (encode(twice), Some(ResponseCode::FormErr)),
        (encode(update), Some(ResponseCode::NotImp)),
        (encode(with_edns(valid, 512, 1)), Some(ResponseCode::BADVERS)),
    ] {
        assert_eq!(code(&bytes), expected.map(u16::from), "{bytes:?}");
    }
}

#[test]
fn corrupt_requests_yield_only_valid_responses() {
    let valid = with_edns(request("90.test.", RecordType::SRV), 1232, 0).to_vec().expect("encoded");
    let (mut random, mut answered) = (StdRng::seed_from_u64(53), 0);
    for _ in 0..5000 {
        let mut bytes = valid.clone();
        for _ in 0..random.random_range(1..4) {
            bytes[random.random_range(0..valid.len())] = random.random();
        }
        let Ok(query) = Query::parse(&bytes, Transport::Udp) else { continue };
        let Action::Respond(response) = Numbers(None).handle(&query, Ipv4Addr::LOCALHOST.into())
        else {
            panic!("nothing is forwarded");
        };
        assert!(response.0.len() <= 1232 && Message::from_vec(&response.0).is_ok(), "{bytes:?}");
        answered += 1;
    }
    assert!(answered > 500, "{answered}");
}

#[test]
fn forwarding_skips_servers_that_fail_and_keeps_the_transport() {
    let (_origin, origin) = start(Numbers(None));
    let (_failing, failing) = start(Relay(upstreams(DEADLINE, &[])));
    let (_relay, relay) = start(Relay(upstreams(DEADLINE, &[failing, origin])));
    let large = request("500.test.", RecordType::A);
    let (response, _) = udp(relay, &large);
    assert!(response.metadata.truncation && response.metadata.recursion_available);
    assert_eq!(tcp(relay, &large).answers.len(), 500);
    assert_eq!(udp(failing, &large).0.metadata.response_code, ResponseCode::ServFail);
}

#[test]
fn forwarding_skips_a_silent_server() {
    let (_origin, origin) = start(Numbers(None));
    let silent = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    let servers = [silent.local_addr().expect("an address"), origin];
    let (_relay, relay) = start(Relay(upstreams(Duration::from_millis(200), &servers)));
    // On a busy host the second server may miss the timeout too.
    assert!((0..100).any(|_| udp(relay, &request("1.test.", RecordType::A)).0.answers.len() == 1));
}

#[test]
fn a_late_response_is_accepted() {
    let [slow, next] = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").expect("a socket"));
    let servers = [&slow, &next].map(|it| it.local_addr().expect("an address"));
    let (_relay, relay) = start(Relay(upstreams(Duration::from_secs(2), &servers)));
    let socket = client(relay);
    socket.send(&request("a.example.", RecordType::A).to_vec().expect("encoded")).expect("sent");
    let mut bytes = [0; 512];
    let (length, peer) = slow.recv_from(&mut bytes).expect("a query");
    // The first server has missed the timeout once the second is asked.
    receive(&next);
    let response = Message::from_vec(&bytes[..length]).expect("valid").into_response();
    slow.send_to(&response.to_vec().expect("encoded"), peer).expect("sent");
    assert_eq!(receive(&socket).0.metadata.response_code, ResponseCode::NoError);
}

#[test]
fn clients_that_flood_the_forwarder_leave_capacity_for_others() {
    let silent = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    silent.set_read_timeout(Some(DEADLINE)).expect("a timeout");
    let servers = upstreams(10 * DEADLINE, &[silent.local_addr().expect("an address")]);
    let (_server, address) = start(Numbers(Some(servers)));
    let foreign = request("a.example.", RecordType::A).to_vec().expect("encoded");
    for number in 1..=4 {
        let socket = UdpSocket::bind((Ipv4Addr::new(127, 0, 0, number), 0)).expect("a socket");
        socket.set_read_timeout(Some(DEADLINE)).expect("a timeout");
        for _ in 0..PENDING_MAX >> number {
            socket.send_to(&foreign, address).expect("sent");
            receive(&silent);
        }
        socket.send_to(&foreign, address).expect("sent");
        assert_eq!(receive(&socket).0.metadata.response_code, ResponseCode::ServFail);
    }
    assert_eq!(udp(address, &request("1.test.", RecordType::A)).0.answers.len(), 1);
}

#[test]
fn a_finished_query_releases_its_capacity() {
    let (servers, client) = (upstreams(DEADLINE, &[]), IpAddr::from([192, 0, 2, 1]));
    let take_all =
        || std::iter::from_fn(|| Arc::clone(&servers).reserve(client)).collect::<Vec<_>>().len();
    assert_eq!([take_all(), take_all()], [PENDING_MAX / 2; 2]);
}

#[test]
fn idle_connections_do_not_lock_out_other_clients() {
    let (_server, address) = start(Numbers(None));
    let connect = |_| TcpStream::connect(address).expect("a connection");
    let _idle: Vec<_> = (0..CONNECTIONS_MAX + 20).map(connect).collect();
    assert_eq!(tcp(address, &request("1.test.", RecordType::A)).answers.len(), 1);
}

#[test]
fn domains_and_servers_are_validated() {
    assert_eq!(" .Mesos.Example. ".parse::<Domain>().expect("valid").to_string(), "mesos.example");
    for text in ["", ".", "a..b", "a b", "ü", &"a".repeat(64), &"a.".repeat(60)] {
        text.parse::<Domain>().expect_err(text);
    }
    let parsed = ["10.0.0.2", "::1", "[::1]:54", "host", "10.0.0.2:0"]
        .map(|text| parse_server(text).map_or_default(|it| it.to_string()));
    assert_eq!(parsed, ["10.0.0.2:53", "[::1]:53", "[::1]:54", "", ""]);
}
