//! Routes a request, sends it to an instance and returns the response.

use std::convert::Infallible;
use std::error::Error;
use std::pin::pin;
use std::rc::Rc;
use std::time::Instant;

use bytes::Bytes;
use http::header::{
    CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, LOCATION, TRANSFER_ENCODING, UPGRADE,
};
use http::request::Parts;
use http::uri::{PathAndQuery, Scheme};
use http::{HeaderValue, Request, Response, StatusCode, Uri, Version};
use hyper::body::{Body, Incoming};
use hyper::client::conn::TrySendError;
use tokio::time::timeout;

use super::body::{RequestBody, ResponseBody, SlowBody, Source};
use super::client::{Active, Client, Tunnel};
use super::headers::{self, FORWARDED_PREFIX, Origin, Refusal};
use super::limits::ATTEMPTS_MAX;
use super::socket::is_unread;
use super::table::Rule;
use super::upstream::{Lease, Sender, Upstream};
use crate::config::Route;

const CHALLENGES: &str = "/.well-known/acme-challenge/";
const HTTPS_PORT: u16 = 443;
const AMBIGUOUS: Refusal =
    Refusal(StatusCode::BAD_REQUEST, "A request cannot have both a length and a transfer coding\n");
const INVALID: Refusal = Refusal(StatusCode::BAD_REQUEST, "The request is invalid\n");
const NO_ROUTE: Refusal = Refusal(StatusCode::NOT_FOUND, "No service has this host and path\n");
const SLOW: Refusal = Refusal(StatusCode::REQUEST_TIMEOUT, "The body arrives too slowly\n");
const UNREACHABLE: Refusal = Refusal(StatusCode::BAD_GATEWAY, "Cannot connect to the service\n");
const BROKEN: Refusal = Refusal(StatusCode::BAD_GATEWAY, "The service sent no valid response\n");
const NO_INSTANCE: Refusal =
    Refusal(StatusCode::SERVICE_UNAVAILABLE, "The service has no healthy instance\n");
const LATE: Refusal = Refusal(StatusCode::GATEWAY_TIMEOUT, "The service did not respond in time\n");

type Reply = Response<Source<Lease>>;
type Sent = Result<Response<Incoming>, TrySendError<Request<RequestBody>>>;

/// What happens to a valid request.
enum Step {
    Reply(Box<Reply>),
    Send(Exchange),
}

/// A request on its way to an instance.
struct Exchange {
    rule: Rc<Rule>,
    first: Option<Rc<Upstream>>,
    is_upgrade: bool,
    began: Instant,
}

/// Handles one request. The connection counts as active from this call until the response's body is dropped.
pub(super) fn respond(
    client: &Rc<Client>,
    request: Request<Incoming>,
) -> impl Future<Output = Result<Response<ResponseBody<Lease>>, Infallible>> + use<> {
    let active = Active::new(client);
    client.requests.update(|it| it + 1);
    let (mut parts, body) = request.into_parts();
    let (is_http1, is_grpc) = (parts.version < Version::HTTP_2, headers::is_grpc(&parts.headers));
    let body = RequestBody::new(body, client, !is_grpc);
    let step = route(client, &mut parts, &body);
    client.head.borrow_mut().clear();
    let request = Request::from_parts(parts, body);
    async move {
        let client = &active.0;
        let mut reply = match step {
            Err(refusal) => refuse(refusal),
            Ok(Step::Reply(reply)) => *reply,
            Ok(Step::Send(mut exchange)) => {
                let result = exchange.send(client, request, is_grpc).await;
                let reply = result.unwrap_or_else(refuse);
                let latency_us = exchange.began.elapsed().as_micros() as u64;
                exchange.rule.traffic.borrow_mut().record(reply.status().as_u16(), latency_us);
                reply
            }
        };
        let is_rejected = matches!(reply.body(), Source::Proxy(_))
            && matches!(reply.status().as_u16(), 400 | 408 | 501);
        let is_switch = reply.status() == StatusCode::SWITCHING_PROTOCOLS;
        if is_http1 && !is_switch && (is_rejected || client.shared.is_retired.get()) {
            reply.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(reply.map(|it| ResponseBody::new(it, active)))
    }
}

fn refuse(Refusal(status, text): Refusal) -> Reply {
    plain(status, Bytes::from_static(text.as_bytes()))
}

fn plain(status: StatusCode, text: Bytes) -> Reply {
    let mut reply = Response::new(Source::Proxy(Some(text).filter(|it| !it.is_empty())));
    *reply.status_mut() = status;
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    reply
}

/// Checks a request, finds its route, and rewrites its head for the instance.
fn route(client: &Client, parts: &mut Parts, body: &RequestBody) -> Result<Step, Refusal> {
    let host = headers::check(parts)?;
    let is_streamed = !body.is_end_stream() && !parts.headers.contains_key(CONTENT_LENGTH);
    if is_streamed
        && !client.has_abandoned_body.get()
        && headers::declares_length(&client.head.borrow())
    {
        return Err(AMBIGUOUS);
    }
    let (table, path) = (client.shared.table.borrow(), parts.uri.path());
    if let Some(text) = path.strip_prefix(CHALLENGES).and_then(|it| table.challenges.get(it)) {
        return Ok(Step::Reply(Box::new(plain(StatusCode::OK, text.clone().into()))));
    }
    let name = headers::host_name(&host).ok_or(NO_ROUTE)?;
    let target = table.find(&name, path).ok_or(NO_ROUTE)?;
    let mut origin = Origin::direct(&client.address, client.is_tls);
    if table.settings.trusted_proxies.iter().any(|it| it.contains(&client.ip())) {
        origin = origin.behind_proxy(&parts.headers);
    }
    let route = &target.rule.route;
    if !origin.is_https && !route.allows_http {
        return redirect(&name, table.settings.https_port, &parts.uri).map(Step::Reply);
    }
    let uri = target_for_instance(&parts.uri, &host, route).ok_or(INVALID)?;
    let is_upgrade = headers::for_instance(parts, host, origin, route.is_h2c);
    if route.strips_prefix
        && let Ok(prefix) = HeaderValue::from_str(&route.prefix)
    {
        parts.headers.insert(FORWARDED_PREFIX, prefix);
    }
    if is_streamed && !route.is_h2c {
        parts.headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    (parts.uri, parts.version) =
        (uri, if route.is_h2c { Version::HTTP_2 } else { Version::HTTP_11 });
    let began = Instant::now();
    let (rule, first) = (target.rule.clone(), target.choose(began, &[]));
    Ok(Step::Send(Exchange { rule, first, is_upgrade, began }))
}

fn redirect(name: &str, port: u16, uri: &Uri) -> Result<Box<Reply>, Refusal> {
    let path = uri.path_and_query().map(PathAndQuery::as_str).filter(|it| it.starts_with('/'));
    let port = if port == HTTPS_PORT { String::new() } else { format!(":{port}") };
    let location = format!("https://{name}{port}{}", path.unwrap_or("/"));
    let mut reply = plain(StatusCode::PERMANENT_REDIRECT, Bytes::new());
    reply.headers_mut().insert(LOCATION, location.try_into().map_err(|_| INVALID)?);
    Ok(Box::new(reply))
}

/// Returns the request target in the form of the instance's protocol.
fn target_for_instance(uri: &Uri, host: &HeaderValue, route: &Route) -> Option<Uri> {
    let mut path = uri.path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/"));
    if route.strips_prefix {
        let rest = path.as_str().strip_prefix(&route.prefix)?;
        path = format!("/{}", rest.strip_prefix('/').unwrap_or(rest)).parse().ok()?;
    }
    if !route.is_h2c {
        return Some(path.into());
    }
    let uri = Uri::builder().scheme(Scheme::HTTP).authority(host.as_bytes()).path_and_query(path);
    uri.build().ok()
}

impl Exchange {
    /// Sends the request. It tries another connection or instance only if the instance has not read it.
    async fn send(
        &mut self,
        client: &Client,
        mut request: Request<RequestBody>,
        is_grpc: bool,
    ) -> Result<Reply, Refusal> {
        let (mut upstream, mut tried) = (self.first.take().ok_or(NO_INSTANCE)?, Vec::new());
        let mut reused = upstream.reuse(self.began);
        loop {
            let is_new = reused.is_none();
            let sender = match reused.take() {
                None => Box::pin(upstream.connect(client.shared.limits.connect)).await,
                sender => sender,
            };
            if let Some(sender) = sender {
                // The instance may be closing a connection that was idle.
                let is_pooled = !is_new && matches!(sender, Sender::Http1(_));
                let copy = if is_pooled { duplicate(&request) } else { None };
                let (sent, connection) = match sender {
                    Sender::Http1(mut it) => {
                        (wait(client, is_grpc, it.try_send_request(request)).await?, Some(it))
                    }
                    Sender::Http2(mut it) => {
                        (wait(client, is_grpc, it.try_send_request(request)).await?, None)
                    }
                };
                match sent {
                    Ok(response) => {
                        let connection = connection.map(|it| (it, Instant::now()));
                        return self.reply(client, response, Lease { upstream, connection });
                    }
                    Err(mut error) => {
                        let copy = copy.filter(|_| is_unread(error.error())).map(|it| *it);
                        let again = error.take_message().or(copy);
                        request = again.ok_or_else(|| blame(error.error()))?;
                    }
                }
            }
            if is_new {
                tried.push(upstream.address);
                let (table, now) = (client.shared.table.borrow(), Instant::now());
                let target = table.find_again(&self.rule).filter(|_| tried.len() < ATTEMPTS_MAX);
                upstream = target.and_then(|it| it.choose(now, &tried)).ok_or(UNREACHABLE)?;
                reused = upstream.reuse(now);
            }
        }
    }

    fn reply(
        &self,
        client: &Client,
        mut response: Response<Incoming>,
        lease: Lease,
    ) -> Result<Reply, Refusal> {
        *response.version_mut() = Version::HTTP_11;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            headers::for_client(response.headers_mut());
            return Ok(response.map(|it| Source::Instance(it, lease)));
        } else if !self.is_upgrade {
            return Err(BROKEN);
        }
        let upgrade = hyper::upgrade::on(&mut response);
        let protocol = response.headers().get(UPGRADE).map(HeaderValue::as_bytes);
        let is_websocket = protocol.is_some_and(|it| it.eq_ignore_ascii_case(b"websocket"));
        let is_withdrawn = is_websocket.then(|| lease.upstream.is_withdrawn.clone());
        let tunnel = Tunnel { upgrade, is_withdrawn, _lease: lease.upstream.clone() };
        client.tunnel.set(Some(Box::new(tunnel)));
        Ok(response.map(|_| Source::Proxy(None)))
    }
}

/// Copies a request without a body. It must be idempotent, because a program can also reset a connection after reading.
fn duplicate(request: &Request<RequestBody>) -> Option<Box<Request<RequestBody>>> {
    (request.method().is_idempotent() && request.body().is_end_stream()).then(|| {
        let mut copy = Box::new(Request::new(RequestBody::default()));
        (*copy.method_mut(), *copy.uri_mut()) = (request.method().clone(), request.uri().clone());
        *copy.headers_mut() = request.headers().clone();
        copy
    })
}

/// Waits for the head of a response. The timeout starts again while the client is still sending.
async fn wait(
    client: &Client,
    is_grpc: bool,
    response: impl Future<Output = Sent>,
) -> Result<Sent, Refusal> {
    let mut response = pin!(response);
    loop {
        match timeout(client.shared.limits.response, &mut response).await {
            Ok(sent) => return Ok(sent),
            Err(_) if is_grpc || client.uploads.get() > 0 => {}
            Err(_) => return Err(LATE),
        }
    }
}

/// Decides whether the client or the instance broke an exchange.
fn blame(error: &hyper::Error) -> Refusal {
    match error.source() {
        Some(cause) if cause.is::<SlowBody>() => SLOW,
        Some(cause) if error.is_user() && cause.is::<hyper::Error>() => INVALID,
        _ => BROKEN,
    }
}
