//! A client for nested containers and their I/O streams.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::http::{HttpResponse, post, read_chunk, read_head, request};

/// Builds a nested container id from a path, outermost first.
pub(crate) fn container(path: &[&str]) -> Value {
    let mut id = Value::Null;
    for name in path {
        id = if id.is_null() {
            json!({ "value": name })
        } else {
            json!({ "value": name, "parent": id })
        };
    }
    id
}

/// Sends a call of type `kind` for one container, with the additional fields in `more`.
pub(crate) fn call(port: u16, kind: &str, path: &[&str], mut more: Value) -> HttpResponse {
    more["container_id"] = container(path);
    post(port, "/api/v1", &json!({ "type": kind, kind.to_lowercase(): more }))
}

/// Returns `LAUNCH_CONTAINER` fields for a container limited to two CPUs and 64 MB.
pub(crate) fn with_limits(script: &str) -> Value {
    let scalar = |name: &str, value: u32| json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } });
    json!({
        "command": { "value": script },
        "resources": [scalar("cpus", 2), scalar("mem", 64)],
        "container": { "type": "MESOS", "linux_info": { "share_cgroups": false } },
    })
}

/// Like [`call`], for an agent that may die first. Returns the status, if there is a response.
pub(crate) fn try_call(port: u16, kind: &str, path: &[&str], mut more: Value) -> Option<u16> {
    more["container_id"] = container(path);
    let call = json!({ "type": kind, kind.to_lowercase(): more }).to_string();
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    let head =
        "POST /api/v1 HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Type: application/json";
    write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{call}", call.len()).ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    response.split(' ').nth(1)?.parse().ok()
}

/// Waits for a container to exit and returns its raw wait status.
pub(crate) fn wait(port: u16, path: &[&str]) -> Option<i64> {
    let response = call(port, "WAIT_CONTAINER", path, json!({}));
    assert_eq!(response.status, 200, "{}", response.text());
    response.json()["wait_container"]["exit_status"].as_i64()
}

/// The output stream of a container.
#[derive(Debug)]
pub(crate) struct Output {
    pub(crate) status: u16,
    reader: BufReader<TcpStream>,
    /// The output received so far.
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Output {
    /// Launches a session, optionally with a terminal.
    pub(crate) fn session(port: u16, path: &[&str], script: &str, has_terminal: bool) -> Self {
        let mut launch = json!({ "command": { "value": script } });
        if has_terminal {
            let size = json!({ "window_size": { "rows": 30, "columns": 100 } });
            launch["container"] = json!({ "type": "MESOS", "tty_info": size });
        }
        Self::launch(port, path, launch)
    }

    /// Runs a session as `user` and returns its standard output.
    pub(crate) fn of_user(port: u16, path: &[&str], user: &str, script: &str) -> String {
        let launch = json!({ "command": { "value": script, "user": user } });
        let mut session = Self::launch(port, path, launch);
        session.read_to_end();
        session.stdout
    }

    fn launch(port: u16, path: &[&str], mut launch: Value) -> Self {
        launch["container_id"] = container(path);
        let kind = "LAUNCH_NESTED_CONTAINER_SESSION";
        Self::open(port, &json!({ "type": kind, kind.to_lowercase(): launch }))
    }

    pub(crate) fn attach(port: u16, path: &[&str]) -> Self {
        let attach = json!({ "container_id": container(path) });
        Self::open(
            port,
            &json!({ "type": "ATTACH_CONTAINER_OUTPUT", "attach_container_output": attach }),
        )
    }

    fn open(port: u16, call: &Value) -> Self {
        let headers = [
            "Content-Type: application/json",
            "Accept: application/recordio",
            "Message-Accept: application/json",
        ];
        let headers = headers.map(str::to_owned);
        let line = "POST /api/v1 HTTP/1.1";
        let mut reader = request(port, line, &headers, call.to_string().as_bytes());
        let (status, headers) = read_head(&mut reader);
        if status == 200 {
            assert_eq!(headers["content-type"], "application/recordio");
            assert_eq!(headers["message-content-type"], "application/json");
        }
        Self { status, reader, stdout: String::new(), stderr: String::new() }
    }

    /// Reads one record. Returns false at the end of the stream.
    fn read(&mut self) -> bool {
        let Some(chunk) = read_chunk(&mut self.reader) else { return false };
        let start = chunk.iter().position(|byte| *byte == b'\n').expect("a length") + 1;
        let record: Value = serde_json::from_slice(&chunk[start..]).expect("JSON");
        if record["type"] == "DATA" {
            let data = record["data"]["data"].as_str().expect("data");
            let data = BASE64_STANDARD.decode(data).expect("base64");
            let is_error = record["data"]["type"] == "STDERR";
            let stream = if is_error { &mut self.stderr } else { &mut self.stdout };
            stream.push_str(&String::from_utf8_lossy(&data));
        }
        true
    }

    /// Reads until standard output contains `text`.
    pub(crate) fn expect(&mut self, text: &str) {
        while !self.stdout.contains(text) {
            assert!(self.read(), "no {text:?} in {:?}, {:?}", self.stdout, self.stderr);
        }
    }

    pub(crate) fn read_to_end(&mut self) {
        while self.read() {}
    }
}

/// The input stream of a container: a chunked request that stays open.
#[derive(Debug)]
pub(crate) struct Input(BufReader<TcpStream>);

impl Input {
    pub(crate) fn open(port: u16, path: &[&str]) -> Self {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("connected");
        let head = "POST /api/v1 HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\
                    Content-Type: application/recordio\r\nMessage-Content-Type: application/json\r\n\r\n";
        stream.write_all(head.as_bytes()).expect("sent");
        let mut input = Self(BufReader::new(stream));
        input.send_call(&json!({ "type": "CONTAINER_ID", "container_id": container(path) }));
        input
    }

    fn send_call(&mut self, attach: &Value) {
        let call = json!({ "type": "ATTACH_CONTAINER_INPUT", "attach_container_input": attach });
        let call = call.to_string();
        self.send(format!("{}\n{call}", call.len()).as_bytes());
    }

    /// Sends raw bytes.
    pub(crate) fn send(&mut self, bytes: &[u8]) {
        let stream = self.0.get_mut();
        write!(stream, "{:x}\r\n", bytes.len()).expect("sent");
        stream.write_all(bytes).and_then(|()| stream.write_all(b"\r\n")).expect("sent");
    }

    pub(crate) fn write(&mut self, text: &str) {
        let data = json!({ "type": "STDIN", "data": BASE64_STANDARD.encode(text) });
        self.send_call(
            &json!({ "type": "PROCESS_IO", "process_io": { "type": "DATA", "data": data } }),
        );
    }

    pub(crate) fn resize(&mut self, rows: u32, columns: u32) {
        let size = json!({ "window_size": { "rows": rows, "columns": columns } });
        let control = json!({ "type": "TTY_INFO", "tty_info": size });
        let process_io = json!({ "type": "CONTROL", "control": control });
        self.send_call(&json!({ "type": "PROCESS_IO", "process_io": process_io }));
    }

    /// Reads the status and body of the response.
    pub(crate) fn finish(mut self) -> (u16, String) {
        let (status, headers) = read_head(&mut self.0);
        let length = headers.get("content-length").and_then(|length| length.parse().ok());
        let mut text = vec![0; length.unwrap_or(0)];
        self.0.read_exact(&mut text).expect("a whole body");
        (status, String::from_utf8_lossy(&text).into_owned())
    }
}
