//! Routes a request, and returns the response of an instance or of the proxy.

use std::rc::Rc;
use std::time::{Duration, Instant};

use http::header::{CONNECTION, CONTENT_LENGTH, STRICT_TRANSPORT_SECURITY, TRANSFER_ENCODING};
use http::request::Parts;
use http::uri::{PathAndQuery, Scheme};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, Version};

use super::body::{ResponseBody, Source};
use super::budget::{Charge, EXCHANGE_BYTES, HEAD_COPIES};
use super::client::{Active, Client};
use super::exchange::{Exchange, Inform};
use super::headers::{self, FORWARDED_PREFIX};
use super::limits::GIVEN_UP_AFTER;
use super::log_line::{LogLine, Wait};
use super::long_poll;
use super::origin::Origin;
use super::reply::{INVALID, Refusal, Reply, plain, redirect, redirect_to};
use super::sticky::Affinity;
use super::table::Target;
use super::upload::{Inbound, RequestBody, Upload};
use super::{access, compress, error_page};
use crate::config::Route;

const CHALLENGES: &str = "/.well-known/acme-challenge/";
const HTTPS_PORT: u16 = 443;
const AMBIGUOUS: Refusal =
    Refusal(StatusCode::BAD_REQUEST, "A request cannot have both a length and a transfer coding\n");
const NO_ROUTE: Refusal = Refusal(StatusCode::NOT_FOUND, "No service has this host and path\n");

/// A request that has been routed. Its connection counts as active until the response's body is dropped.
pub(super) struct Routed {
    step: Step,
    line: LogLine,
    hsts: Option<HeaderValue>,
    active: Active,
    charge: Charge,
    /// The amount of the charge.
    bytes: usize,
    is_http1: bool,
    is_head: bool,
}

/// What happens to a request.
#[expect(clippy::large_enum_variant, reason = "the large one is the common one")]
enum Step {
    Reply(Box<Reply>),
    Send(Exchange, Request<RequestBody>),
}

impl From<Reply> for Step {
    fn from(reply: Reply) -> Self {
        Self::Reply(Box::new(reply))
    }
}

impl Routed {
    pub(super) fn new(client: &Rc<Client>, request: Request<Inbound>) -> Self {
        let active = Active::new(client);
        client.requests.update(|it| it + 1);
        let (is_http1, is_head) =
            (request.version() < Version::HTTP_2, request.method() == Method::HEAD);
        let target = request.uri().path_and_query().map_or(0, |it| it.as_str().len());
        let bytes = EXCHANGE_BYTES + (target + headers::size(request.headers())) * HEAD_COPIES;
        let (charge, mut hsts) = (client.account.charge(bytes), None);
        let has_body = !request.body().is_end_stream();
        let mut line = LogLine::default();
        let step = route(client, request, &mut hsts, &mut line)
            .unwrap_or_else(|it| line.refuse(it).into());
        client.head.borrow_mut().clear();
        client.has_abandoned_body.update(|it| it || has_body && matches!(step, Step::Reply(_)));
        Self { step, line, hsts, active, charge, bytes, is_http1, is_head }
    }

    pub(super) async fn respond(mut self, inform: impl Inform) -> Response<ResponseBody> {
        let client = &self.active.0;
        let mut reply = match self.step {
            Step::Reply(reply) => *reply,
            Step::Send(mut exchange, request) => {
                // A gRPC stream without a timeout may have nothing to send for a long time.
                let expects_response = exchange.timeout.is_some()
                    && !long_poll::is_declared(request.uri(), request.headers());
                self.line.wait = expects_response.then(|| Wait {
                    counts: exchange.rule.traffic.clone(),
                    upload: exchange.upload.clone(),
                    limit: Duration::from_millis(exchange.rule.route.timeout_ms.unwrap_or(0) / 2)
                        .max(GIVEN_UP_AFTER),
                });
                let reply = exchange.send(client, request, inform, &mut self.line).await;
                self.line.wait = None;
                let reply = reply.unwrap_or_else(|refusal| {
                    let own = exchange.rule.error_page.as_ref();
                    error_page::apply(self.line.refuse(refusal), own, exchange.accepts_html)
                });
                let latency_us = exchange.began.elapsed().as_micros() as u64;
                exchange.rule.traffic.borrow_mut().record(
                    self.line.instance.clone(),
                    reply.status().as_u16(),
                    latency_us,
                );
                reply
            }
        };
        let (status, mut is_rejected) = (reply.status().as_u16(), false);
        self.line.status = Some(status);
        if let Source::Proxy(text) = reply.body_mut() {
            is_rejected = matches!(status, 400 | 408 | 501);
            text.take_if(|_| self.is_head);
        }
        if self.is_http1 && status != 101 && (is_rejected || client.shared.is_retired.get()) {
            reply.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        if let Some(policy) = self.hsts {
            reply.headers_mut().entry(STRICT_TRANSPORT_SECURITY).or_insert(policy);
        }
        reply.map(|it| ResponseBody::new(it, self.active, self.charge, self.bytes))
    }
}

/// Checks a request, and finds its route. Sets `hsts` if the response needs that header.
fn route(
    client: &Rc<Client>,
    request: Request<Inbound>,
    hsts: &mut Option<HeaderValue>,
    line: &mut LogLine,
) -> Result<Step, Refusal> {
    let (table, (mut parts, body)) = (client.shared.table.borrow(), request.into_parts());
    let (settings, path) = (&table.settings, parts.uri.path());
    // A load balancer's check may name no host.
    if settings.health_path.as_deref() == Some(path) {
        return Ok(plain(StatusCode::OK, "OK\n".into()).into());
    }
    let host = headers::check(&parts)?;
    let is_streamed = !body.is_end_stream() && !parts.headers.contains_key(CONTENT_LENGTH);
    if is_streamed
        && !client.has_abandoned_body.get()
        && headers::declares_length(&client.head.borrow().bytes)
    {
        return Err(AMBIGUOUS);
    }
    if let Some(text) = path.strip_prefix(CHALLENGES).and_then(|it| table.challenges.get(it)) {
        return Ok(plain(StatusCode::OK, text.clone().into()).into());
    }
    let name = headers::host_name(&host).ok_or(NO_ROUTE)?;
    let (target, siblings) = table.find(&name, path).ok_or(NO_ROUTE)?;
    let route = &target.rule.route;
    let origin = Origin::direct(client.ip(), &client.address, client.is_tls);
    let origin = origin.through(&settings.trusted_proxies, &parts.headers);
    let began = Instant::now();
    line.begin(&table.requests, &target.rule.service, (&origin.client, &name), &parts, began);
    *hsts = target.rule.hsts.clone().filter(|_| origin.is_https);
    let guards = access::guards(siblings, route, path);
    access::check_address(&guards, &origin)?;
    let whole =
        parts.uri.path_and_query().cloned().unwrap_or_else(|| PathAndQuery::from_static("/"));
    if !origin.is_https && !route.allows_http {
        return redirect(&https_url(&name, settings.https_port), whole.as_str()).map(Step::from);
    }
    access::check_password(&guards, &origin, &mut parts.headers, &client.shared.guesses)?;
    let rest = without_prefix(whole, route).ok_or(INVALID)?;
    if let Some(place) = &route.redirect {
        let has_scheme = place.starts_with("http://") || place.starts_with("https://");
        let url = if has_scheme { place.clone() } else { https_url(place, settings.https_port) };
        let reply =
            if route.is_redirect_exact { redirect_to(url) } else { redirect(&url, rest.as_str()) };
        return reply.map(Step::from);
    }
    let uri = target_for_instance(rest, &host, route).ok_or(INVALID)?;
    let exchange = prepare(client, target, &mut parts, body, (host, origin), began);
    if is_streamed && !route.is_h2c {
        parts.headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    parts.uri = uri;
    parts.version = if route.is_h2c { Version::HTTP_2 } else { Version::HTTP_11 };
    let request = Request::from_parts(parts, exchange.upload.body());
    Ok(Step::Send(exchange, request))
}

/// Chooses the instance, and rewrites the headers for it.
fn prepare(
    client: &Rc<Client>,
    target: &Target,
    parts: &mut Parts,
    body: Inbound,
    (host, origin): (HeaderValue, Origin),
    began: Instant,
) -> Exchange {
    let route = &target.rule.route;
    let affinity = Affinity::of(route, &origin, &parts.headers);
    let login = client.login.borrow_mut().take_if(|it| it.is_for(&origin.client, target));
    let (first, private) = login.and_then(|it| it.resume()).unzip();
    let is_private = private.is_some() || headers::logs_in_connection(&parts.headers);
    let is_grpc = route.is_h2c && headers::is_grpc(&parts.headers);
    let timeout = route.timeout_ms.map(Duration::from_millis);
    let length = parts.headers.get(CONTENT_LENGTH).and_then(|it| it.to_str().ok()?.parse().ok());
    let upload = Upload::new(body, length, client, !is_grpc);
    upload.keep(route.is_h2c);
    let exchange = Exchange {
        rule: target.rule.clone(),
        began,
        first: first.or_else(|| target.choose(began, &[], &affinity)),
        private,
        owner: is_private.then(|| origin.client.clone()),
        affinity,
        upload,
        timeout: timeout.or_else(|| (!is_grpc).then(|| client.limits().response)),
        accepts_gzip: route.compresses
            && parts.method != Method::HEAD
            && compress::is_accepted(&parts.headers),
        accepts_html: error_page::is_accepted(&parts.headers),
        is_upgrade: headers::for_instance(parts, host, origin, route.is_h2c),
    };
    if route.strips_prefix
        && let Ok(prefix) = HeaderValue::from_str(&route.prefix)
    {
        parts.headers.insert(FORWARDED_PREFIX, prefix);
    }
    exchange
}

/// Returns the URL of `HOST[/PATH]` on the ingress.
fn https_url(place: &str, port: u16) -> String {
    let (host, path) = place.split_at(place.find('/').unwrap_or(place.len()));
    let port = if port == HTTPS_PORT { String::new() } else { format!(":{port}") };
    format!("https://{host}{port}{path}")
}

/// Removes the route's prefix, if the route does that.
fn without_prefix(target: PathAndQuery, route: &Route) -> Option<PathAndQuery> {
    if !route.strips_prefix {
        return Some(target);
    }
    let rest = target.as_str().strip_prefix(&route.prefix)?;
    format!("/{}", rest.strip_prefix('/').unwrap_or(rest)).parse().ok()
}

/// Returns the request target in the form of the instance's protocol.
fn target_for_instance(path: PathAndQuery, host: &HeaderValue, route: &Route) -> Option<Uri> {
    if !route.is_h2c {
        return Some(path.into());
    }
    let uri = Uri::builder().scheme(Scheme::HTTP).authority(host.as_bytes()).path_and_query(path);
    uri.build().ok()
}
