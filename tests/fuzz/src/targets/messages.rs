//! The calls of the v1 API as JSON and protobuf, v0 messages, and RecordIO.
//!
//! The first line is the name of a message, `recordio`, or `http` for the framing of v0. The rest is the body.

#[allow(dead_code, unreachable_pub)]
#[path = "../../../../protocol/v0/src/transport/codec.rs"]
mod codec;
#[allow(dead_code, unreachable_pub)]
#[path = "../../../../protocol/v0/src/transport/omit.rs"]
mod omit;

use bytes::BytesMut;
use libprocess::messages::{CallHead, Named};
use protocol::v1::{agent, executor, master, scheduler};
use protocol::{json, pb, recordio};
use serde_json::Value;

use crate::seeds::{self, Seeds};

pub(super) fn run(input: &[u8]) -> bool {
    let Some(end) = input.iter().position(|byte| *byte == b'\n') else { return false };
    let (name, body) = (&*String::from_utf8_lossy(&input[..end]), &input[end + 1..]);
    if name == "recordio" {
        return read_records(body).is_ok();
    } else if name == "http" {
        return read_requests(body).is_ok_and(|count| count > 0);
    }
    transcode_call(name, body).is_some()
        || libprocess::scheduler::decode(name, body).is_ok()
        || libprocess::executor::decode(name, body).is_ok()
        || libprocess::agent::decode(name, body).is_ok()
}

fn read_records(stream: &[u8]) -> Result<(), recordio::RecordError> {
    let mut decoder = recordio::Decoder::default();
    for chunk in stream.chunks(7) {
        decoder.feed(chunk);
        while decoder.next_record()?.is_some() {}
    }
    decoder.finish()
}

/// Returns the number of valid requests.
fn read_requests(stream: &[u8]) -> std::io::Result<usize> {
    let (mut decoder, mut input, mut count) = (codec::Decoder::new(100), BytesMut::new(), 0);
    for chunk in stream.chunks(61) {
        input.extend_from_slice(chunk);
        while let Some(request) = decoder.decode(&mut input)? {
            count += usize::from(request.is_ok());
        }
    }
    Ok(count)
}

fn transcode_call(name: &str, body: &[u8]) -> Option<Vec<u8>> {
    match name {
        "agent.Call" => transcode::<agent::Call>(body),
        "executor.Call" => transcode::<executor::Call>(body),
        "master.Call" => transcode::<master::Call>(body),
        "scheduler.Call" => transcode::<scheduler::Call>(body),
        _ => None,
    }
}

/// Converts JSON to protobuf, or protobuf to JSON.
fn transcode<M>(body: &[u8]) -> Option<Vec<u8>>
where
    M: json::JsonMessage + pb::Checked + prost::Message + serde::Serialize,
{
    if let Ok(message) = pb::from_slice::<M>(body) {
        return Some(json::to_vec(&message));
    }
    let _ = json::ignored::<M>(body);
    json::from_slice::<M>(body).ok().map(|message| pb::to_vec(&message))
}

pub(super) fn seeds() -> Seeds {
    let mut all = seeds::inline(&[
        "http\nPOST /a/b HTTP/1.1\r\nUser-Agent: libprocess/a@10.0.0.1:1\r\nContent-Length: 1\r\n\r\na",
        "http\nPOST /a/mesos.internal.ReregisterSlaveMessage HTTP/1.1\r\nLibprocess-From: a@10.0.0.1:1\r\n\
         Transfer-Encoding: chunked\r\n\r\n5\r\n\x2a\x01a\x08\x01\r\n0\r\n\r\n",
        "recordio\n5\nhello0\n2\n{}",
        "mesos.internal.RegisterFrameworkMessage\n\n\x06\n\x01a\x12\x01b",
        "mesos.internal.KillTaskMessage\n\n\x03\n\x01a\x12\x03\n\x01b",
        "mesos.internal.RegisterExecutorMessage\n\n\x03\n\x01a\x12\x03\n\x01b",
    ]);
    let mut add = |name: &str, body: &[u8]| all.push([name.as_bytes(), body].join(&b'\n'));
    for line in seeds::read("protocol/tests/golden/messages.jsonl").lines() {
        let sample: Value = serde_json::from_str(line).expect("a JSON line");
        let (name, text) =
            (sample["message"].as_str().expect("a name"), sample["json"].to_string());
        // The file also has events and responses.
        let Some(binary) = transcode_call(name, text.as_bytes()) else { continue };
        add(name, text.as_bytes());
        add(name, &binary);
        if matches!(sample["json"]["type"].as_str(), Some("DECLINE" | "KILL")) {
            add(CallHead::NAME, &binary);
        }
    }
    all
}
