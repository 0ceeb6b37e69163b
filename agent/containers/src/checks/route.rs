//! Sends the request for the root of a route, with the headers that the ingress would add.

use std::error::Error;
use std::time::Duration;

use agent_model::check::TaskIp;
use bytes::Bytes;
use http::header::{ACCEPT, HOST, USER_AGENT};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use task_checks::PortCheck;
use task_preparation::observation::{Observation, RouteRequest};
use tokio::time::timeout;

use super::connect::Target;
use super::http::root_cause;
use super::timed_out;

/// How long, and how far, the body of a response is read.
const BODY_TIMEOUT: Duration = Duration::from_millis(100);
const BODY_BYTES_MAX: usize = 256 << 10;

/// Requests a route from a port of the container with this network namespace. It follows no redirect.
pub async fn request_route(
    network: Option<std::path::PathBuf>,
    (ip, port): (TaskIp, PortCheck),
    request: RouteRequest,
) -> Observation {
    let limit = Duration::from_millis(request.timeout_ms);
    let target = Target::new(network, ip, &port.address, port.port);
    let (outcome, route) = (timeout(limit, send(target, &request)).await, request.route);
    match outcome {
        Ok(Ok(status)) => Observation::Response { route, status: status.as_u16() },
        Ok(Err(error)) => Observation::NoResponse { route, cause: root_cause(&*error) },
        Err(_) => Observation::NoResponse { route, cause: timed_out("it", limit) },
    }
}

async fn send(
    target: Target,
    route: &RouteRequest,
) -> Result<StatusCode, Box<dyn Error + Send + Sync>> {
    let RouteRequest { host, prefix, strips_prefix, is_h2c, .. } = route;
    let path = if *strips_prefix || prefix.is_empty() { "/" } else { prefix };
    let mut request = if *is_h2c {
        Request::get(format!("http://{host}{path}"))
    } else {
        Request::get(path).header(HOST, host)
    };
    if *strips_prefix {
        request = request.header("x-forwarded-prefix", prefix);
    }
    let request = request
        .header(ACCEPT, "*/*")
        .header(USER_AGENT, "mesolith")
        .header("x-forwarded-for", target.socket.ip().to_string())
        .header("x-forwarded-host", host)
        // Many applications redirect plain HTTP before they run any code of their own.
        .header("x-forwarded-proto", "https")
        .body(Empty::<Bytes>::new())?;
    let stream = TokioIo::new(target.connect().await?);
    // Each connection ends when its sender and its response are dropped.
    let response = if *is_h2c {
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
        tokio::spawn(connection);
        sender.send_request(request).await?
    } else {
        let (mut sender, connection) = http1::handshake(stream).await?;
        tokio::spawn(connection);
        sender.send_request(request).await?
    };
    let (status, body) = (response.status(), response.into_body());
    // Closing at once would make many servers log a broken pipe.
    drop(timeout(BODY_TIMEOUT, Limited::new(body, BODY_BYTES_MAX).collect()).await);
    Ok(status)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use hyper::body::Incoming;
    use hyper::service::service_fn;
    use hyper_util::server::conn::auto;
    use task_checks::Address;
    use tokio::net::TcpListener;

    use super::*;

    /// Responds with 500 unless a request is for the host and the path of the test's route.
    fn respond(request: &Request<Incoming>) -> http::Response<Empty<Bytes>> {
        let header = |name| request.headers().get(name).and_then(|value| value.to_str().ok());
        let host = header("host").or(request.uri().host());
        let path = header("x-forwarded-prefix").unwrap_or(request.uri().path());
        let status = if (host, path) == (Some("shop.test"), "/api") { 204 } else { 500 };
        http::Response::builder().status(status).body(Empty::new()).expect("a response")
    }

    async fn request(
        port: u16,
        prefix: &str,
        [strips_prefix, is_h2c]: [bool; 2],
        timeout_ms: u64,
    ) -> Option<u16> {
        let (route, host, prefix) = ("route".into(), "shop.test".into(), prefix.into());
        let request = RouteRequest {
            route,
            port: String::new(),
            host,
            prefix,
            strips_prefix,
            is_h2c,
            timeout_ms,
        };
        let port = PortCheck { name: String::new(), address: Address::Loopback, port };
        match request_route(None, (TaskIp::Agent([127, 0, 0, 1].into()), port), request).await {
            Observation::Response { status, .. } => Some(status),
            _ => None,
        }
    }

    #[tokio::test]
    async fn a_request_has_the_host_the_path_and_the_protocol_of_its_route() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port();
        assert_eq!(request(port, "/api", [false, false], 50).await, None);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let service = service_fn(async |request| Ok::<_, Infallible>(respond(&request)));
                let server = auto::Builder::new(TokioExecutor::new());
                tokio::spawn(server.serve_connection(TokioIo::new(stream), service).into_owned());
            }
        });
        for flags in [[false, false], [true, false], [false, true], [true, true]] {
            assert_eq!(request(port, "/api", flags, 600_000).await, Some(204), "{flags:?}");
            assert_eq!(request(port, "", flags, 600_000).await, Some(500), "{flags:?}");
        }
    }
}
