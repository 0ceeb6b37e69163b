//! An executor API client that uses protobuf, as the Mesos library does.

use std::io::BufReader;
use std::net::TcpStream;

use prost::Message;
use protocol::v1::executor::{Call, Event, event};

use super::http::{HttpResponse, read_chunk, read_head, request, send};

const PROTOBUF: &str = "application/x-protobuf";
const LINE: &str = "POST /api/v1/executor HTTP/1.1";

fn headers() -> [String; 2] {
    [format!("Content-Type: {PROTOBUF}"), format!("Accept: {PROTOBUF}")]
}

pub(crate) fn post(port: u16, call: &Call) -> HttpResponse {
    send(port, LINE, &headers(), &call.encode_to_vec())
}

/// An executor's stream.
#[derive(Debug)]
pub(crate) struct Events(BufReader<TcpStream>);

impl Events {
    /// Subscribes, or returns `None` if rejected.
    pub(crate) fn open(port: u16, call: &Call) -> Option<Self> {
        let mut reader = request(port, LINE, &headers(), &call.encode_to_vec());
        let (status, headers) = read_head(&mut reader);
        (status == 200).then(|| {
            assert_eq!(headers["content-type"], PROTOBUF);
            Self(reader)
        })
    }

    /// Returns the next event other than a heartbeat, which must be of this type. Each chunk must be one record.
    pub(crate) fn expect(&mut self, kind: event::Type) -> Event {
        loop {
            let chunk = read_chunk(&mut self.0).unwrap_or_else(|| panic!("no {kind:?}"));
            let start = chunk.iter().position(|byte| *byte == b'\n').expect("a length") + 1;
            let (length, record) = chunk.split_at(start);
            assert_eq!(length, format!("{}\n", record.len()).as_bytes(), "one per chunk");
            let event = Event::decode(record).expect("an event");
            if event.r#type() != event::Type::Heartbeat {
                assert_eq!(event.r#type(), kind, "{event:?}");
                return event;
            }
        }
    }
}
