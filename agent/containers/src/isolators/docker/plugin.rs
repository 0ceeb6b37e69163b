//! A client for Docker's volume plugin protocol: JSON over HTTP, on a Unix or TCP socket.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http::header::{ACCEPT, CONTENT_TYPE, HOST};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

const MEDIA_TYPE: &str = "application/vnd.docker.plugins.v1.2+json";
/// Attaching a cloud disk can take more than a minute.
const TIMEOUT: Duration = Duration::from_secs(120);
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
        let call = async {
            match self {
                Self::Unix(path) => post(UnixStream::connect(path).await?, method, body).await,
                Self::Tcp(host) => post(TcpStream::connect(host).await?, method, body).await,
            }
        };
        let result =
            tokio::time::timeout(TIMEOUT, call).await.unwrap_or_else(|late| Err(late.into()));
        result.map_err(|error| io::Error::new(error.kind(), format!("{method} failed: {error}")))
    }
}

async fn post(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    method: &str,
    body: &Value,
) -> io::Result<Value> {
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    tokio::spawn(connection);
    let request = Request::post(format!("/{method}"))
        .header(HOST, "plugin")
        .header(ACCEPT, MEDIA_TYPE)
        .header(CONTENT_TYPE, MEDIA_TYPE)
        .body(Full::new(Bytes::from(body.to_string())))
        .map_err(io::Error::other)?;
    let (head, body) = sender.send_request(request).await.map_err(io::Error::other)?.into_parts();
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(io::Error::other)?;
    let response: Value = serde_json::from_slice(&body.to_bytes()).unwrap_or_default();
    match response["Err"].as_str().filter(|error| !error.is_empty()) {
        Some(error) => Err(io::Error::new(io::ErrorKind::InvalidInput, format!("{error:.1000}"))),
        None if head.status.is_success() => Ok(response),
        None => Err(io::Error::other(format!("HTTP {}", head.status))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
