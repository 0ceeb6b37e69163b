//! Sends a request to an instance, and to another one only if the first has not processed it. Holds it while there is none.

use std::error::Error;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::time::{Duration, Instant};

use http::header::UPGRADE;
use http::{HeaderValue, Request, Response, StatusCode, Version};
use hyper::body::Incoming;
use hyper::client::conn::TrySendError;
use tokio::time::timeout_at;

use super::body::Source;
use super::budget::{EXCHANGE_BYTES, HEAD_COPIES, SESSION_BYTES};
use super::client::{Client, Tunnel};
use super::compress::Gzip;
use super::headers;
use super::hints::Hints;
use super::hold::Hold;
use super::limits::ATTEMPTS_MAX;
use super::log_line::LogLine;
use super::reply::{INVALID, Refusal, Reply};
use super::socket::is_unread;
use super::sticky::Affinity;
use super::table::Rule;
use super::upload::{Failure, RequestBody, Upload};
use super::upstream::{Lease, Sender, Upstream};

const SLOW: Refusal = Refusal(StatusCode::REQUEST_TIMEOUT, "The body arrives too slowly\n");
const ABANDONED: Refusal =
    Refusal(StatusCode::BAD_REQUEST, "The client has closed its connection\n");
const UNREACHABLE: Refusal = Refusal(StatusCode::BAD_GATEWAY, "Cannot connect to the service\n");
const BROKEN: Refusal = Refusal(StatusCode::BAD_GATEWAY, "The service sent no valid response\n");
const NO_INSTANCE: Refusal =
    Refusal(StatusCode::SERVICE_UNAVAILABLE, "The service has no healthy instance\n");
const CROWDED: Refusal =
    Refusal(StatusCode::SERVICE_UNAVAILABLE, "Too many requests are waiting for the service\n");
const OVERLOADED: Refusal =
    Refusal(StatusCode::SERVICE_UNAVAILABLE, "The proxy is out of memory\n");
const LATE: Refusal = Refusal(StatusCode::GATEWAY_TIMEOUT, "The service did not respond in time\n");

type Sent = Result<Response<Incoming>, TrySendError<Request<RequestBody>>>;

/// Sends an informational response to the client.
pub(super) trait Inform: FnMut(Response<()>) {}

impl<T: FnMut(Response<()>)> Inform for T {}

/// A request on its way to an instance.
pub(super) struct Exchange {
    pub(super) rule: Rc<Rule>,
    pub(super) began: Instant,
    pub(super) first: Option<Rc<Upstream>>,
    /// The connection to `first` on which the client has logged in.
    pub(super) private: Option<Sender>,
    /// The client's address, if no other client may use the connection afterwards.
    pub(super) owner: Option<HeaderValue>,
    pub(super) affinity: Affinity,
    pub(super) upload: Upload,
    /// The time for the response's headers.
    pub(super) timeout: Option<Duration>,
    pub(super) is_upgrade: bool,
    pub(super) accepts_gzip: bool,
    pub(super) accepts_html: bool,
}

impl Exchange {
    pub(super) async fn send(
        &mut self,
        client: &Rc<Client>,
        mut request: Request<RequestBody>,
        mut inform: impl Inform,
        line: &mut LogLine,
    ) -> Result<Reply, Refusal> {
        let (mut tried, mut hold) = (Vec::new(), None);
        let (mut upstream, mut reused) = if let Some(first) = self.first.take() {
            let reused = self.private.take().or_else(|| first.reuse(self.began));
            (first, reused)
        } else {
            (Box::pin(self.next(client, &request, &mut tried, &mut hold)).await?, None)
        };
        let hints = Hints::default();
        while !client.account.is_shed() {
            let is_new = reused.is_none();
            (line.instance, line.cause) = (Some(upstream.instance.clone()), None);
            let sender = match reused.take() {
                None => Box::pin(upstream.connect(&client.shared)).await,
                sender => sender,
            };
            if let Some(mut sender) = sender {
                let (copy, sent);
                match &mut sender {
                    Sender::Http1(it) => {
                        // The instance may be closing a connection that was idle. A program can also reset one after reading.
                        let is_safe = request.method().is_idempotent() && self.upload.is_empty();
                        copy = (is_safe && !is_new).then(|| duplicate(&request));
                        hints.collect(&mut request);
                        sent = self.wait(it.try_send_request(request), &hints, &mut inform).await?;
                    }
                    Sender::Http2(it) => {
                        copy = Some(duplicate(&request));
                        sent = self.wait(it.try_send_request(request), &hints, &mut inform).await?;
                    }
                }
                match sent {
                    Ok(response) => return self.reply(client, response, upstream, sender),
                    Err(error) => {
                        let cause = error.error().source().unwrap_or(error.error());
                        line.cause = Some(cause.to_string().into());
                        request = self.recover(error, copy)?;
                    }
                }
            }
            if is_new {
                tried.push(upstream.address);
                // A held request must not keep a withdrawn instance busy.
                drop(upstream);
                upstream = Box::pin(self.next(client, &request, &mut tried, &mut hold)).await?;
                reused = upstream.reuse(Instant::now());
            }
        }
        Err(OVERLOADED)
    }

    /// Chooses an instance that the request has not `tried`. If there is none, it holds the request, and starts again.
    async fn next<'a>(
        &mut self,
        client: &'a Client,
        request: &Request<RequestBody>,
        tried: &mut Vec<SocketAddr>,
        hold: &mut Option<Hold<'a>>,
    ) -> Result<Rc<Upstream>, Refusal> {
        let shared = &client.shared;
        loop {
            let refusal = if tried.is_empty() { NO_INSTANCE } else { UNREACHABLE };
            {
                let table = shared.table.borrow();
                let target = table.find_again(&self.rule).ok_or(refusal)?;
                self.rule = target.rule.clone();
                if tried.len() < ATTEMPTS_MAX
                    && let Some(next) = target.choose(Instant::now(), tried, &self.affinity)
                {
                    return Ok(next);
                }
            }
            let remaining = self.rule.gap.remaining(self.began).ok_or(refusal)?;
            if hold.is_none() {
                let target = request.uri().path_and_query().map_or(0, |whole| whole.as_str().len());
                let head = (target + headers::size(request.headers())) * HEAD_COPIES;
                let bytes = SESSION_BYTES + EXCHANGE_BYTES + head + self.upload.backlog();
                let limit = shared.ledger.hold_limit(client.limits().connections);
                *hold = shared.held.admit(&self.rule.service, bytes, limit);
            }
            hold.as_mut().ok_or(CROWDED)?.wait(&self.rule.gap, remaining, !tried.is_empty()).await;
            if client.presence.has_left() {
                return Err(ABANDONED);
            }
            self.upload.note_held();
            tried.clear();
        }
    }

    /// Waits for the head of a response. The timeout starts when the client has sent its body.
    async fn wait(
        &self,
        response: impl Future<Output = Sent>,
        hints: &Hints,
        inform: &mut impl Inform,
    ) -> Result<Sent, Refusal> {
        let mut response = pin!(response);
        let mut response = poll_fn(|cx| {
            let polled = response.as_mut().poll(cx);
            hints.take(cx.waker()).into_iter().for_each(&mut *inform);
            polled
        });
        let Some(limit) = self.timeout else { return Ok(response.await) };
        let mut since = tokio::time::Instant::now();
        loop {
            match timeout_at(since + limit, &mut response).await {
                Ok(sent) => return Ok(sent),
                Err(_) => since = self.upload.active_at().filter(|it| *it > since).ok_or(LATE)?,
            }
        }
    }

    /// Returns the request of a failed attempt, if the instance has not processed it.
    fn recover(
        &self,
        mut error: TrySendError<Request<RequestBody>>,
        copy: Option<Box<Request<()>>>,
    ) -> Result<Request<RequestBody>, Refusal> {
        match self.upload.failure() {
            Some(Failure::Slow) => return Err(SLOW),
            Some(Failure::Invalid) => return Err(INVALID),
            Some(Failure::Abandoned) => return Err(ABANDONED),
            None => {}
        }
        let is_unprocessed = is_unread(error.error()) || is_refused(error.error());
        let copy = copy.filter(|_| is_unprocessed && self.upload.is_repeatable());
        error.take_message().or_else(|| Some(copy?.map(|()| self.upload.body()))).ok_or(BROKEN)
    }

    fn reply(
        &mut self,
        client: &Rc<Client>,
        mut response: Response<Incoming>,
        upstream: Rc<Upstream>,
        sender: Sender,
    ) -> Result<Reply, Refusal> {
        self.upload.keep(false);
        self.rule.gap.end();
        *response.version_mut() = Version::HTTP_11;
        let route = &self.rule.route;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            let (mut head, body) = response.into_parts();
            headers::for_client(&mut head.headers);
            self.affinity.remember(upstream.token, route, &mut head.headers);
            let start = || Gzip::start(client, &mut head, &body, self.accepts_gzip);
            let gzip = route.compresses.then(start).flatten();
            let owner = self.owner.take().map(|it| Box::new((client.clone(), it)));
            let lease = Lease::new(body, (upstream, sender), &self.upload, owner);
            return Ok(Response::from_parts(head, Source::Instance(lease, gzip)));
        } else if !self.is_upgrade {
            return Err(BROKEN);
        }
        self.affinity.remember(upstream.token, route, response.headers_mut());
        let upgrade = hyper::upgrade::on(&mut response);
        let protocol = response.headers().get(UPGRADE).map(HeaderValue::as_bytes);
        let is_websocket = protocol.is_some_and(|it| it.eq_ignore_ascii_case(b"websocket"));
        let is_withdrawn = is_websocket.then(|| upstream.is_withdrawn.clone());
        client.tunnel.set(Some(Box::new(Tunnel { upgrade, is_withdrawn, _lease: upstream })));
        Ok(response.map(|_| Source::Proxy(None)))
    }
}

fn duplicate(request: &Request<RequestBody>) -> Box<Request<()>> {
    let mut copy = Box::new(Request::new(()));
    (*copy.method_mut(), *copy.uri_mut()) = (request.method().clone(), request.uri().clone());
    (*copy.version_mut(), *copy.headers_mut()) = (request.version(), request.headers().clone());
    copy
}

/// Returns whether an HTTP/2 instance guarantees that it has not processed a stream (RFC 9113, section 8.7). A stream
/// fails with its GOAWAY only if it comes after the last one that the frame names.
fn is_refused(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|it| it.downcast_ref::<h2::Error>());
    cause.is_some_and(|it| {
        it.is_remote() && (it.is_go_away() || it.reason() == Some(h2::Reason::REFUSED_STREAM))
    })
}
