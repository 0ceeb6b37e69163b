//! A client for Docker's volume plugin protocol: JSON over HTTP, on a Unix or TCP socket.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::Request;
use http::header::{ACCEPT, CONTENT_TYPE, HOST};
use http_body_util::{BodyExt, Full, Limited};
use serde_json::Value;
use tokio::net::{TcpStream, UnixStream};

const MEDIA_TYPE: &str = "application/vnd.docker.plugins.v1.2+json";
/// Attaching a cloud disk can take more than a minute.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long connections to a plugin that is starting or restarting are retried, as in Docker.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_INTERVAL: Duration = Duration::from_millis(250);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// The address of a plugin.
#[derive(Debug, PartialEq)]
pub(super) enum Plugin {
    Unix(PathBuf),
    Tcp(String),
}

impl Plugin {
    /// Looks for `NAME.sock`, `NAME.spec` or `NAME.json` in each directory and its subdirectory `NAME`.
    pub(super) fn discover(directories: &[PathBuf], name: &str) -> io::Result<Self> {
        for directory in directories.iter().flat_map(|it| [it.clone(), it.join(name)]) {
            let file = |extension| directory.join(format!("{name}.{extension}"));
            if file("sock").exists() {
                return Ok(Self::Unix(file("sock")));
            }
            if let Ok(address) = fs::read_to_string(file("spec")) {
                return Self::parse(address.trim());
            }
            if let Ok(text) = fs::read(file("json")) {
                let spec: Value = serde_json::from_slice(&text)?;
                return Self::parse(
                    spec["Addr"]
                        .as_str()
                        .filter(|_| spec["TLSConfig"].is_null())
                        .unwrap_or_default(),
                );
            }
        }
        Err(io::Error::other(format!(
            "volume_driver '{name}' has no plugin in --docker-plugin-dirs"
        )))
    }

    fn parse(address: &str) -> io::Result<Self> {
        match address.split_once("://") {
            Some(("unix", path)) => Ok(Self::Unix(path.into())),
            Some(("tcp" | "http", host)) => Ok(Self::Tcp(host.trim_end_matches('/').into())),
            _ => {
                Err(io::Error::other("the plugin's address must be unix:// or tcp://, without TLS"))
            }
        }
    }

    /// Calls a method such as `VolumeDriver.Mount`. An error that the plugin reports has the kind `InvalidInput`.
    pub(super) async fn call(&self, method: &str, body: &Value) -> io::Result<Value> {
        let call = self.call_when_listening(method, body);
        let result =
            tokio::time::timeout(TIMEOUT, call).await.unwrap_or_else(|late| Err(late.into()));
        result.map_err(|error| io::Error::new(error.kind(), format!("{method} failed: {error}")))
    }

    /// Retries only failed connections, so the plugin never receives a request twice.
    async fn call_when_listening(&self, method: &str, body: &Value) -> io::Result<Value> {
        let deadline = Instant::now() + CONNECT_TIMEOUT;
        loop {
            match self.call_once(method, body).await {
                Err(error) if is_not_listening(&error) && Instant::now() < deadline => {}
                result => return result,
            }
            tokio::time::sleep(CONNECT_INTERVAL).await;
        }
    }

    async fn call_once(&self, method: &str, body: &Value) -> io::Result<Value> {
        match self {
            Self::Unix(path) => post(UnixStream::connect(path).await?, method, body).await,
            Self::Tcp(host) => post(TcpStream::connect(host).await?, method, body).await,
        }
    }
}

fn is_not_listening(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound)
}

async fn post(
    stream: impl http_client::Stream + 'static,
    method: &str,
    body: &Value,
) -> io::Result<Value> {
    let request = Request::post(format!("/{method}"))
        .header(HOST, "plugin")
        .header(ACCEPT, MEDIA_TYPE)
        .header(CONTENT_TYPE, MEDIA_TYPE)
        .body(Full::new(Bytes::from(body.to_string())))
        .map_err(io::Error::other)?;
    let (head, body) =
        http_client::send(Box::new(stream), request).await.map_err(io::Error::other)?.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(io::Error::other)?;
    let body = body.to_bytes();
    let response: Value = serde_json::from_slice(&body).unwrap_or_default();
    match response["Err"].as_str().filter(|error| !error.is_empty()) {
        Some(error) => Err(io::Error::new(io::ErrorKind::InvalidInput, format!("{error:.1000}"))),
        None if head.status.is_success() => Ok(response),
        None => {
            let text = String::from_utf8_lossy(&body);
            Err(io::Error::other(format!("HTTP {}: {:.1000}", head.status, text.trim())))
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn a_call_waits_for_the_plugin_and_reports_its_plain_text_error() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("p.sock");
        let (plugin, body) = (Plugin::Unix(path.clone()), Value::Null);
        let serve = async {
            let listener = UnixListener::bind(&path).expect("bound");
            let (mut stream, _) = listener.accept().await.expect("a client");
            stream.read_u8().await.expect("a request");
            let response = "HTTP/1.1 500 Internal Server Error\r\ncontent-length: 7\r\n\r\nno disk";
            stream.write_all(response.as_bytes()).await.expect("written");
            stream
        };
        // The call is polled first, before the socket exists.
        let (result, _stream) =
            futures::future::join(plugin.call("Plugin.Activate", &body), serve).await;
        let expected = "Plugin.Activate failed: HTTP 500 Internal Server Error: no disk";
        assert_eq!(result.expect_err("an error").to_string(), expected);
    }

    #[test]
    fn spec_files_give_the_address() {
        for (file, text, expected) in [
            ("p.spec", "unix:///p.sock\n", Some(Plugin::Unix("/p.sock".into()))),
            (
                "p.json",
                r#"{"Addr":"http://127.0.0.1:1/"}"#,
                Some(Plugin::Tcp("127.0.0.1:1".into())),
            ),
            ("p.json", r#"{"Addr":"tcp://127.0.0.1:1","TLSConfig":{}}"#, None),
            ("other.spec", "unix:///p.sock", None),
        ] {
            let directory = tempfile::tempdir().expect("a temporary directory");
            fs::write(directory.path().join(file), text).expect("written");
            assert_eq!(Plugin::discover(&[directory.path().into()], "p").ok(), expected);
        }
    }
}
