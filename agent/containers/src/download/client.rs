//! The HTTP client for downloads and image pulls, with its trusted CAs and proxy settings.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::header::{AUTHORIZATION, LOCATION};
use http::{HeaderValue, Method, StatusCode};
use http_client::external;
use percent_encoding::percent_decode_str;
use protocol::tls::{TlsError, TlsFlags};
use reqwest::{Client, Request, Response};
use serde_json::Value;
use tokio::time::timeout;

use super::pause::Pause;
use super::{DownloadError, REDIRECTS, follow, tls};

/// Limits on the error body that is read, and on the part of it that is reported.
const ERROR_BYTES: usize = 16 << 10;
const EXPLANATION_CHARS: usize = 500;

/// A client for servers outside the cluster.
#[derive(Debug, Clone)]
pub struct HttpClient {
    client: Result<Client, Arc<reqwest::Error>>,
    cluster: Option<Arc<TlsFlags>>,
    pause: Option<Arc<Pause>>,
    /// The longest time that a server may send nothing.
    pub stall_timeout: Duration,
}

impl HttpClient {
    /// Creates a client that uses the proxies in the environment, as curl does.
    pub fn new(cluster: Option<&TlsFlags>, stall_timeout: Duration) -> Result<Self, TlsError> {
        let client = external(tls::standard(cluster)?).build().map_err(Arc::new);
        Ok(Self { client, cluster: cluster.cloned().map(Arc::new), pause: None, stall_timeout })
    }

    /// Returns a client with the certificates in a registry's directory. As in Docker, a registry on loopback is not proxied.
    pub(crate) fn for_registry(
        &self,
        directory: &Path,
        is_insecure: bool,
        is_loopback: bool,
    ) -> Result<Self, String> {
        if !is_insecure && !is_loopback && !directory.exists() {
            return Ok(self.clone());
        }
        let config = tls::for_registry(self.cluster.as_deref(), directory, is_insecure).map_err(
            |error| format!("cannot load the certificates in {}: {error}", directory.display()),
        )?;
        let builder = if is_loopback { external(config).no_proxy() } else { external(config) };
        Ok(Self { client: builder.build().map_err(Arc::new), ..self.clone() })
    }

    /// Returns a client that records each `Retry-After` in `pause`, and sends nothing until that has ended.
    pub(crate) fn with_pause(self, pause: Arc<Pause>) -> Self {
        Self { pause: Some(pause), ..self }
    }

    /// Sends a request and follows redirects. Credentials, including those in the URL, go to their own origin only.
    pub(crate) async fn send(&self, mut request: Request) -> Result<Response, DownloadError> {
        let client = self.client.clone().map_err(DownloadError::Client)?;
        self.pause.iter().try_for_each(|it| it.check())?;
        let (mut origin, mut authorization) =
            (request.url().origin(), request.headers_mut().remove(AUTHORIZATION));
        let (method, headers) = (request.method().clone(), request.headers().clone());
        for _ in 0..=REDIRECTS {
            let url = request.url_mut();
            if !url.username().is_empty() || url.password().is_some() {
                let pair = format!("{}:{}", url.username(), url.password().unwrap_or_default());
                (origin, authorization) =
                    (url.origin(), Some(basic(&percent_decode_str(&pair).collect::<Vec<_>>())));
                let _ = (url.set_username(""), url.set_password(None));
            }
            let own = authorization.clone().filter(|_| url.origin() == origin);
            request.headers_mut().extend(own.map(|value| (AUTHORIZATION, value)));
            let response = timeout(self.stall_timeout, client.execute(request)).await;
            let response = response.map_err(|_| DownloadError::Stalled(self.stall_timeout))??;
            if !response.status().is_redirection() || method == Method::POST {
                return Ok(response);
            }
            let location = response.headers().get(LOCATION).ok_or(DownloadError::Redirect)?;
            request = Request::new(method.clone(), follow(response.url(), location.as_bytes())?);
            request.headers_mut().clone_from(&headers);
        }
        Err(DownloadError::Circle)
    }

    /// Converts a response without the requested content to an error, with a registry's explanation if it has one.
    pub(crate) async fn successful(&self, response: Response) -> Result<Response, DownloadError> {
        let status = response.status();
        if [StatusCode::OK, StatusCode::PARTIAL_CONTENT].contains(&status) {
            return Ok(response);
        }
        let retry_after = http_client::retry_after(response.headers());
        if let Some((pause, delay)) = self.pause.as_ref().zip(retry_after) {
            pause.record(status, delay);
        }
        let body = timeout(self.stall_timeout, self.read(response, ERROR_BYTES)).await;
        let body: Value =
            serde_json::from_slice(&body.ok().and_then(Result::ok).unwrap_or_default())
                .unwrap_or_default();
        let messages = body["errors"]
            .as_array()
            .into_iter()
            .flatten()
            .flat_map(|it| [&it["code"], &it["message"]]);
        let parts =
            messages.chain([&body["details"]]).filter_map(Value::as_str).flat_map(|it| [": ", it]);
        let explanation = parts
            .flat_map(str::chars)
            .filter(|it| !it.is_control())
            .take(EXPLANATION_CHARS)
            .collect();
        Err(DownloadError::Status { status, explanation, retry_after })
    }

    pub(crate) async fn chunk(
        &self,
        response: &mut Response,
    ) -> Result<Option<Bytes>, DownloadError> {
        let chunk = timeout(self.stall_timeout, response.chunk()).await;
        Ok(chunk.map_err(|_| DownloadError::Stalled(self.stall_timeout))??)
    }

    /// Reads a whole body of at most `limit` bytes.
    pub(crate) async fn read(
        &self,
        mut response: Response,
        limit: usize,
    ) -> Result<Vec<u8>, DownloadError> {
        let mut body = Vec::new();
        while let Some(data) = self.chunk(&mut response).await? {
            body.extend_from_slice(&data);
            if body.len() > limit {
                return Err(DownloadError::TooLarge(limit as u64));
            }
        }
        Ok(body)
    }
}

/// Encodes `user:password` for Basic authentication.
pub(crate) fn basic(pair: &[u8]) -> HeaderValue {
    HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(pair)))
        .unwrap_or(HeaderValue::from_static("Basic"))
}

#[cfg(test)]
mod tests {
    use protocol::tls::{self, Tls};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const STALL_TIMEOUT: Duration = Duration::from_secs(60);

    fn get(address: &str) -> Request {
        Request::new(Method::GET, address.parse().expect("a URL"))
    }

    #[tokio::test]
    async fn the_cluster_ca_is_trusted() {
        let files = tempfile::tempdir().expect("a temporary directory");
        let (certificate, key) = (files.path().join("certificate"), files.path().join("key"));
        let generated = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]);
        let generated = generated.expect("a certificate");
        std::fs::write(&certificate, generated.cert.pem()).expect("written");
        std::fs::write(&key, generated.signing_key.serialize_pem()).expect("written");
        let flags = TlsFlags {
            ssl_cert_file: Some(certificate.clone()),
            ssl_key_file: Some(key),
            ..TlsFlags::default()
        };
        let tls = Tls::load(&flags).expect("TLS");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let Ok(mut stream) = tls::accept(tls.as_ref(), stream).await else { continue };
                let _ = stream.read(&mut [0; 1024]).await;
                let _ = stream.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await;
            }
        });
        for (ca_file, is_trusted) in [(Some(&*certificate), true), (None, false)] {
            let cluster = TlsFlags { ssl_ca_file: ca_file.map(Into::into), ..TlsFlags::default() };
            let web = HttpClient::new(Some(&cluster), STALL_TIMEOUT).expect("certificates");
            let response = web.send(get(&format!("https://localhost:{port}/"))).await;
            assert_eq!(response.is_ok(), is_trusted, "{response:?}");
        }
        let web = HttpClient::new(None, STALL_TIMEOUT).expect("certificates");
        for (name, is_insecure, expected) in
            [("a", false, false), ("b", true, true), ("ca.crt", false, true)]
        {
            std::fs::copy(&certificate, files.path().join(name)).expect("copied");
            let web = web.for_registry(files.path(), is_insecure, false).expect("a client");
            assert_eq!(
                web.send(get(&format!("https://localhost:{port}/"))).await.is_ok(),
                expected,
                "{name}"
            );
        }
    }

    #[tokio::test]
    async fn proxies_receive_the_target_and_credentials() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let proxy = format!("http://me:secret@{}", listener.local_addr().expect("an address"));
        let proxied = external(super::tls::standard(None).expect("certificates"))
            .proxy(reqwest::Proxy::all(proxy).expect("a proxy"));
        let web = HttpClient {
            client: proxied.build().map_err(Arc::new),
            cluster: None,
            pause: None,
            stall_timeout: STALL_TIMEOUT,
        };
        for (address, expected) in [
            ("http://far.example/a", "GET http://far.example/a HTTP/1.1"),
            ("https://far.example/a", "CONNECT far.example:443 HTTP/1.1"),
        ] {
            let receive = async {
                let (mut stream, _) = listener.accept().await.expect("a connection");
                let mut received = [0; 1024];
                let size = stream.read(&mut received).await.expect("a request");
                String::from_utf8_lossy(&received[..size]).to_lowercase()
            };
            let (response, received) = tokio::join!(web.send(get(address)), receive);
            assert!(response.is_err(), "the proxy sent no response");
            assert!(received.starts_with(&expected.to_lowercase()), "{received}");
            assert!(received.contains("proxy-authorization: basic "), "{received}");
        }
    }
}
