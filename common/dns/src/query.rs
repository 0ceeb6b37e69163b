//! Parses queries and encodes their responses within the client's size limit.

use std::net::IpAddr;

use hickory_proto::op::{Edns, Header, Message, MessageType, Metadata, OpCode, ResponseCode};
use hickory_proto::rr::rdata::{NS, PTR, SOA, SRV};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder, BinEncodable, BinEncoder};

use crate::Domain;

/// Larger queries are rejected unparsed, which bounds the cost of name decompression.
pub(crate) const QUERY_BYTES_MAX: usize = 4096;
/// Avoids IP fragmentation on common networks, and limits amplification.
const UDP_BYTES_MAX: u16 = 1232;
/// The size of an A record with a compressed name.
const RECORD_BYTES_MIN: usize = 16;
/// The RA bit in the fourth byte of the header.
const RECURSION_AVAILABLE: u8 = 0x80;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    Udp,
    Tcp,
}

/// The type of record that a query asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// IPv4 addresses.
    A,
    /// IPv6 addresses.
    Aaaa,
    /// Ports and their hosts.
    Srv,
    /// Records of all types.
    Any,
    /// A type that handlers have no records of.
    Other,
}

/// The data of an SRV record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Service {
    /// The host name, relative to the domain.
    pub target: String,
    /// The port on that host.
    pub port: u16,
    /// The addresses of the host, which are included if they fit.
    pub addresses: Vec<IpAddr>,
}

/// The records of an existing name. Without any, the response says that the name has none of the requested type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// A and AAAA records.
    pub addresses: Vec<IpAddr>,
    /// SRV records.
    pub services: Vec<Service>,
}

/// An encoded response.
#[derive(Debug)]
pub struct Response(pub(crate) Vec<u8>);

impl Response {
    /// Announces that this server also resolves other domains for the client.
    #[must_use]
    pub fn with_recursion(mut self) -> Self {
        if let Some(flags) = self.0.get_mut(3) {
            *flags |= RECURSION_AVAILABLE;
        }
        self
    }
}

/// A standard query with exactly one question.
#[derive(Debug)]
pub struct Query {
    message: Message,
    pub(crate) bytes: Vec<u8>,
    pub(crate) transport: Transport,
}

impl Query {
    /// Parses a request. An invalid one yields its error response, or `None` if it must be ignored.
    pub(crate) fn parse(bytes: &[u8], transport: Transport) -> Result<Self, Option<Response>> {
        // Responding to a response could start a loop between two servers.
        let header = Header::from_bytes(bytes).map_err(|_| None)?.metadata;
        if header.message_type != MessageType::Query {
            return Err(None);
        }
        let reject =
            |code| Message::error_msg(header.id, header.op_code, code).to_vec().ok().map(Response);
        if header.op_code != OpCode::Query {
            return Err(reject(ResponseCode::NotImp));
        }
        let message = (bytes.len() < QUERY_BYTES_MAX).then(|| Message::from_vec(bytes).ok());
        let message = message.flatten().filter(|message| message.queries.len() == 1);
        let message = message.ok_or_else(|| reject(ResponseCode::FormErr))?;
        let query = Self { message, bytes: bytes.to_vec(), transport };
        if query.message.version() > 0 {
            return Err(Some(query.error(ResponseCode::BADVERS)));
        }
        Ok(query)
    }

    fn question(&self) -> &hickory_proto::op::Query {
        &self.message.queries[0]
    }

    /// Returns the queried name without `domain` and in lower case, or `None` if it is in another domain.
    pub fn name_in(&self, domain: &Domain) -> Option<String> {
        domain.strip_from(self.question().name())
    }

    /// Returns the whole queried name, in lower case and without the final dot.
    pub fn name(&self) -> String {
        crate::domain::text(self.question().name().iter())
    }

    /// Returns the requested record type.
    pub fn kind(&self) -> RecordKind {
        match self.question().query_type() {
            RecordType::A => RecordKind::A,
            RecordType::AAAA => RecordKind::Aaaa,
            RecordType::SRV => RecordKind::Srv,
            RecordType::ANY => RecordKind::Any,
            _ => RecordKind::Other,
        }
    }

    /// Returns a number of records that certainly overflows the response. A handler need not produce more.
    pub fn records_max(&self) -> usize {
        usize::from(self.response_bytes_max()) / RECORD_BYTES_MIN + 1
    }

    /// Returns the largest datagram that the client accepts.
    pub(crate) fn client_bytes_max(&self) -> usize {
        self.message.max_payload().into()
    }

    fn response_bytes_max(&self) -> u16 {
        match self.transport {
            Transport::Udp => self.message.max_payload().min(UDP_BYTES_MAX),
            Transport::Tcp => u16::MAX,
        }
    }

    /// Builds a REFUSED response.
    pub fn refuse(&self) -> Response {
        self.error(ResponseCode::Refused)
    }

    /// Builds a SERVFAIL response, after which clients try another server.
    pub fn fail(&self) -> Response {
        self.error(ResponseCode::ServFail)
    }

    /// Builds an authoritative response. `None` means that the name does not exist.
    ///
    /// The SOA and NS records of the domain are added here. They name the host `ns1`.
    pub fn answer(&self, domain: &Domain, ttl: u32, answer: Option<Answer>) -> Response {
        let (name, kind) = (self.question().name(), self.question().query_type());
        if !matches!(self.question().query_class(), DNSClass::IN | DNSClass::ANY)
            || matches!(kind, RecordType::AXFR | RecordType::IXFR)
        {
            return self.refuse();
        }
        let code = if answer.is_some() { ResponseCode::NoError } else { ResponseCode::NXDomain };
        let mut response = self.response(code);
        response.metadata.authoritative = true;
        let record = |name: &Name, data| Record::from_rdata(name.clone(), ttl, data);
        let Answer { addresses, services } = answer.unwrap_or_default();
        response.answers.extend(addresses.into_iter().map(|it| record(name, address(it))));
        for Service { target, port, addresses } in services {
            let Some(target) = domain.qualify(&target) else { continue };
            let glue = addresses.into_iter().map(|it| record(&target, address(it)));
            response.additionals.extend(glue);
            response.answers.push(record(name, RData::SRV(SRV::new(0, 1, port, target))));
        }
        response.additionals.dedup();
        if response.answers.is_empty()
            && let Some((server, mailbox)) = domain.qualify("ns1").zip(domain.qualify("root.ns1"))
        {
            let apex = domain.name();
            // The last field is the TTL of negative answers. The others matter only to zone transfers.
            let soa = RData::SOA(SOA::new(server.clone(), mailbox, 1, 60, 600, 86_400, ttl));
            match kind {
                RecordType::SOA if name == apex => response.answers.push(record(apex, soa)),
                RecordType::NS if name == apex => {
                    response.answers.push(record(apex, RData::NS(NS(server))));
                }
                _ => response.authorities.push(record(apex, soa)),
            }
        }
        self.encode(response).unwrap_or_else(|| self.fail())
    }

    /// Builds the response for a reverse name that belongs to `host`.
    pub fn point_to(&self, domain: &Domain, ttl: u32, host: &str) -> Response {
        let is_asked = matches!(self.question().query_type(), RecordType::PTR | RecordType::ANY);
        let Some(host) = Name::from_ascii(format!("{host}.")).ok().filter(|_| is_asked) else {
            return self.answer(domain, ttl, Some(Answer::default()));
        };
        let mut response = self.response(ResponseCode::NoError);
        response.metadata.authoritative = true;
        let name = self.question().name().clone();
        response.answers.push(Record::from_rdata(name, ttl, RData::PTR(PTR(host))));
        self.encode(response).unwrap_or_else(|| self.fail())
    }

    /// Returns whether `bytes` is a response to this question with the given id, and its code if so.
    pub(crate) fn match_response(&self, id: u16, bytes: &[u8]) -> Option<ResponseCode> {
        let mut decoder = BinDecoder::new(bytes);
        let Header { metadata, counts } = Header::read(&mut decoder).ok()?;
        // Some servers omit the question from errors.
        let has_question = counts.queries == 0
            || hickory_proto::op::Query::read(&mut decoder).is_ok_and(|it| it == *self.question());
        (metadata.id == id && metadata.message_type == MessageType::Response && has_question)
            .then_some(metadata.response_code)
    }

    fn error(&self, code: ResponseCode) -> Response {
        Response(self.response(code).to_vec().unwrap_or_default())
    }

    fn response(&self, code: ResponseCode) -> Message {
        let mut response = Message::response(self.message.metadata.id, OpCode::Query);
        response.metadata = Metadata::response_from_request(&self.message.metadata);
        response.metadata.response_code = code;
        response.queries.clone_from(&self.message.queries);
        if self.message.edns.is_some() {
            let mut edns = Edns::new();
            edns.set_max_payload(UDP_BYTES_MAX);
            response.set_edns(edns);
        }
        response
    }

    /// Encodes as many records as fit. Omitted answers set the truncation flag on UDP, so that the client retries over
    /// TCP. Omitted additional records do not (RFC 2181, section 9), and there is nothing to retry after TCP.
    fn encode(&self, mut response: Message) -> Option<Response> {
        let (bytes, header) = emit(&response, self.response_bytes_max())?;
        if !header.metadata.truncation {
            return Some(Response(bytes));
        }
        let fitting = usize::from(header.counts.answers);
        response.metadata.truncation =
            self.transport == Transport::Udp && fitting < response.answers.len();
        response.answers.truncate(fitting);
        response.authorities.truncate(header.counts.authorities.into());
        response.additionals.clear();
        emit(&response, self.response_bytes_max()).map(|(bytes, _)| Response(bytes))
    }
}

fn emit(message: &Message, bytes_max: u16) -> Option<(Vec<u8>, Header)> {
    let mut bytes = Vec::new();
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(bytes_max);
    message.emit(&mut encoder).ok()?;
    let header = Header::from_bytes(&bytes).ok()?;
    Some((bytes, header))
}

fn address(address: IpAddr) -> RData {
    match address {
        IpAddr::V4(address) => RData::A(address.into()),
        IpAddr::V6(address) => RData::AAAA(address.into()),
    }
}
