//! Attaches clients to container I/O, translating between `ProcessIO` records and shim frames.

use std::fs::File;
use std::io;
use std::os::unix::net::UnixStream as StdUnixStream;
use std::time::Duration;

use agent_model::container_id;
use agent_shim::container::spec::WindowSize;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_shim::switchboard::frame::{FRAME_BYTES_MAX, Frame};
use agent_sys::file::proc_fd_path;
use bytes::{Bytes, BytesMut};
use futures::stream::unfold;
use http::{Request, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame as BodyFrame, Incoming};
use protocol::media::ContentType;
use protocol::recordio::{self, Decoder};
use protocol::v1;
use protocol::v1::agent::call::attach_container_input::Type;
use protocol::v1::agent::call::{AttachContainerInput, Type as CallType};
use protocol::v1::agent::process_io::{self, control, data};
use protocol::v1::agent::{Call, ProcessIo};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};

use super::Api;
use super::access::{Caller, ContainerAction};
use super::bodies::BodyBudget;
use super::reply::{self, Reply};
use super::request::{self, PostedCall};

/// Interval between heartbeats on an output stream. Clients detect a dead host by their absence.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// Largest record that a client may send.
const RECORD_BYTES_MAX: usize = 1 << 20;

/// Streams a container's output from now on.
pub(super) async fn output(api: &Api, id: &str, posted: &PostedCall<Call>) -> Reply {
    let mut watch = BytesMut::new();
    Frame::Watch.encode(&mut watch);
    match connect(api, id).await {
        Ok(mut stream) => match stream.write_all(&watch).await {
            Ok(()) => stream_records(stream, posted),
            Err(_) => unknown(id),
        },
        Err(rejection) => *rejection,
    }
}

/// Streams everything that arrives on a connection to a shim.
pub(super) fn records(stream: StdUnixStream, posted: &PostedCall<Call>) -> Reply {
    let opened = stream.set_nonblocking(true).and_then(|()| UnixStream::from_std(stream));
    match opened {
        Ok(stream) => stream_records(stream, posted),
        Err(error) => reply::text(
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("Cannot attach to the container: {error}"),
        ),
    }
}

/// Connects to the shim of a container that has streams.
async fn connect(api: &Api, id: &str) -> Result<UnixStream, Box<Reply>> {
    let directory = RuntimeDirectory(api.config.runtime_dir().join(id));
    let Ok(opened) = File::open(&directory.0) else { return Err(Box::new(unknown(id))) };
    // The full path may exceed the limit for socket addresses.
    let name = directory.streams().file_name().map(|name| proc_fd_path(&opened).join(name));
    UnixStream::connect(name.unwrap_or_default()).await.map_err(|error| {
        Box::new(if error.kind() == io::ErrorKind::NotFound {
            reply::bad_request(format!("Container '{id}' has no TTY and is not a session"))
        } else {
            unknown(id)
        })
    })
}

fn unknown(id: &str) -> Reply {
    reply::text(StatusCode::NOT_FOUND, format!("Container {id} cannot be found"))
}

struct Output {
    stream: UnixStream,
    received: BytesMut,
    heartbeat: Interval,
    record_as: ContentType,
}

/// Streams output records, with backpressure from the client.
fn stream_records(stream: UnixStream, posted: &PostedCall<Call>) -> Reply {
    let mut heartbeat = interval_at(Instant::now() + HEARTBEAT_INTERVAL, HEARTBEAT_INTERVAL);
    heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let record_as = posted.records_as.unwrap_or(posted.response_type);
    let output = Output { stream, received: BytesMut::new(), heartbeat, record_as };
    let records = unfold(output, |mut output| async {
        let message = output.next().await?;
        let record = recordio::encode(&output.record_as.encode(&message));
        Some((Ok(BodyFrame::data(record)), output))
    });
    reply::records(posted, UnsyncBoxBody::new(StreamBody::new(records)))
}

impl Output {
    /// Returns the next message, or `None` once the shim has closed the stream.
    async fn next(&mut self) -> Option<ProcessIo> {
        loop {
            match Frame::decode(&mut self.received).ok()? {
                Some(Frame::Output(data)) => return Some(output_record(data::Type::Stdout, &data)),
                Some(Frame::Error(data)) => return Some(output_record(data::Type::Stderr, &data)),
                // Confirms to the client that it is the container's owner.
                Some(Frame::Watch) => return Some(ownership()),
                Some(_) => {}
                None => {
                    tokio::select! {
                        read = self.stream.read_buf(&mut self.received) => {
                            read.ok().filter(|count| *count > 0)?;
                        }
                        _ = self.heartbeat.tick() => return Some(heartbeat()),
                    }
                }
            }
        }
    }
}

fn output_record(kind: data::Type, data: &Bytes) -> ProcessIo {
    let data = process_io::Data { r#type: Some(kind.into()), data: Some(data.to_vec()) };
    let kind = Some(process_io::Type::Data.into());
    ProcessIo { r#type: kind, data: Some(data), control: None }
}

/// Returns an empty record of stdout, which no program can cause.
fn ownership() -> ProcessIo {
    output_record(data::Type::Stdout, &Bytes::new())
}

fn heartbeat() -> ProcessIo {
    let nanoseconds = HEARTBEAT_INTERVAL.as_nanos() as i64;
    let interval = Some(v1::DurationInfo { nanoseconds });
    let control = process_io::Control {
        r#type: Some(control::Type::Heartbeat.into()),
        heartbeat: Some(control::Heartbeat { interval }),
        ..Default::default()
    };
    let kind = Some(process_io::Type::Control.into());
    ProcessIo { r#type: kind, control: Some(control), data: None }
}

/// Handles `ATTACH_CONTAINER_INPUT`, whose body is a stream of records. The first names the container. Responds when
/// the client ends the stream or the container terminates.
pub(super) async fn input(
    api: &Api,
    caller: &Caller,
    request: Request<Incoming>,
    record_as: ContentType,
) -> Reply {
    let (mut part, pending_body) =
        (BodyBudget::new(request::eviction_token(&request)), request::pending_body(&request));
    let mut body = request.into_body();
    let mut unread = 0;
    let mut decoder = Decoder::with_limit(RECORD_BYTES_MAX);
    let mut container: Option<UnixStream> = None;
    loop {
        let chunk = tokio::select! {
            chunk = body.frame() => chunk,
            () = closed(container.as_ref()) => return reply::empty(),
        };
        match chunk {
            Some(Ok(chunk)) => {
                let chunk = chunk.data_ref().map_or(&[][..], |data| data);
                unread += chunk.len();
                part.set(unread);
                decoder.feed(chunk);
            }
            Some(Err(error)) => {
                return reply::bad_request(format!("The request body was interrupted: {error}"));
            }
            None => {
                let finished = decoder.finish().map_err(|error| error.to_string());
                return finished.map_or_else(reply::bad_request, |()| reply::empty());
            }
        }
        loop {
            let record = match decoder.next_record() {
                Ok(Some(record)) => {
                    unread = 0;
                    record
                }
                Ok(None) => {
                    part.set(unread);
                    break;
                }
                Err(error) => return reply::bad_request(error.to_string()),
            };
            match process_record((api, caller), &record, record_as, &mut container).await {
                Ok(true) => pending_body.received(),
                Ok(false) => return reply::empty(),
                Err(rejection) => return *rejection,
            }
        }
    }
}

/// Processes one record. Returns false if the container has terminated.
async fn process_record(
    (api, caller): (&Api, &Caller),
    record: &[u8],
    record_as: ContentType,
    container: &mut Option<UnixStream>,
) -> Result<bool, Box<Reply>> {
    let reject = |text: String| Box::new(reply::bad_request(text));
    let call: Call = record_as
        .decode(record)
        .map_err(|error| reject(format!("Failed to parse a record: {error}")))?;
    if call.r#type() != CallType::AttachContainerInput {
        let name = call.r#type().as_str_name();
        let message = format!(
            "Streaming 'Content-Type' application/recordio is not supported for {name} call"
        );
        return Err(Box::new(reply::text(StatusCode::UNSUPPORTED_MEDIA_TYPE, message)));
    }
    let attach = call.attach_container_input.unwrap_or_default();
    match (container, attach) {
        (container @ None, AttachContainerInput { r#type: kind, container_id: Some(id), .. })
            if kind == Some(Type::ContainerId.into()) =>
        {
            let id = container_id::from_wire(&id).map_err(reject)?;
            caller.check_use(api, &id, ContainerAction::Input)?;
            *container = Some(connect(api, &id).await?);
            Ok(true)
        }
        (None, _) => Err(reject("Expecting the first record to name a container".to_owned())),
        (Some(container), AttachContainerInput { process_io: Some(input), .. }) => {
            let frames = frames(&input).map_err(|problem| reject(problem.to_owned()))?;
            Ok(container.write_all(&frames).await.is_ok())
        }
        (Some(_), _) => Err(reject("Expecting 'process_io' to be present".to_owned())),
    }
}

/// Converts a client's message to shim frames.
fn frames(input: &ProcessIo) -> Result<BytesMut, &'static str> {
    let mut frames = BytesMut::new();
    match (input.r#type(), &input.data, &input.control) {
        (process_io::Type::Data, Some(data), _) if data.r#type() == data::Type::Stdin => {
            let data = Bytes::copy_from_slice(data.data());
            if data.is_empty() {
                Frame::Input(data).encode(&mut frames);
            } else {
                let chunks = data.chunks(FRAME_BYTES_MAX);
                chunks.for_each(|chunk| Frame::Input(data.slice_ref(chunk)).encode(&mut frames));
            }
        }
        (process_io::Type::Data, ..) => return Err("Expecting 'data' to be of type STDIN"),
        (process_io::Type::Control, _, Some(control)) => match control.r#type() {
            control::Type::Heartbeat => {}
            control::Type::TtyInfo => {
                let size = control.tty_info.and_then(|info| info.window_size);
                let size = size.ok_or("Expecting 'tty_info.window_size' to be present")?;
                let clamp = |number| u16::try_from(number).unwrap_or(u16::MAX);
                let (rows, columns) = (clamp(size.rows), clamp(size.columns));
                Frame::Resize(WindowSize { rows, columns }).encode(&mut frames);
            }
            control::Type::Unknown => return Err("Expecting 'control' to have a known type"),
        },
        _ => return Err("Expecting 'process_io' to have a known type and the matching field"),
    }
    Ok(frames)
}

/// Waits until the shim closes the connection. It sends nothing on an input connection.
async fn closed(container: Option<&UnixStream>) {
    match container {
        Some(container) => {
            // An error also ends the wait.
            while container.readable().await.is_ok()
                && matches!(container.try_read(&mut [0]), Err(error) if error.kind() == io::ErrorKind::WouldBlock)
            {
            }
        }
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stdin(data: &[u8]) -> ProcessIo {
        let data =
            process_io::Data { r#type: Some(data::Type::Stdin.into()), data: Some(data.to_vec()) };
        ProcessIo { r#type: Some(process_io::Type::Data.into()), data: Some(data), control: None }
    }

    fn check(input: &ProcessIo, expected: Option<&[Frame]>) {
        let mut encoded = frames(input).ok();
        let found = encoded.as_mut().map(|encoded| {
            std::iter::from_fn(|| Frame::decode(encoded).expect("good frames")).collect::<Vec<_>>()
        });
        assert_eq!(found.as_deref(), expected);
    }

    #[tokio::test]
    async fn idle_output_stream_sends_heartbeats() {
        let (stream, _container) = UnixStream::pair().expect("a connection");
        let heartbeat = tokio::time::interval(Duration::from_millis(1));
        let (received, record_as) = (BytesMut::new(), ContentType::Json);
        let mut output = Output { stream, received, heartbeat, record_as };
        for _ in 0..2 {
            assert_eq!(output.next().await, Some(super::heartbeat()));
        }
    }

    #[test]
    fn process_io_is_converted_to_frames() {
        check(&stdin(b"ls\n"), Some(&[Frame::Input(Bytes::from("ls\n"))]));
        check(&stdin(b""), Some(&[Frame::Input(Bytes::new())]));
        let long = vec![7; FRAME_BYTES_MAX + 1];
        let chunks = [Bytes::from(long[1..].to_vec()), Bytes::from(vec![7])].map(Frame::Input);
        check(&stdin(&long), Some(&chunks));
        check(&heartbeat(), Some(&[]));
        check(&output_record(data::Type::Stdout, &Bytes::from("x")), None);
        check(&ProcessIo::default(), None);
    }
}
