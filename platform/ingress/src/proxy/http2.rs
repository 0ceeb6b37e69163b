//! Serves an HTTP/2 connection. It uses h2 directly, because hyper's server sends no informational responses.

use std::cell::RefCell;
use std::error::Error;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::SystemTime;

use bytes::Buf;
use h2::server::{Builder, SendResponse};
use h2::{Reason, RecvStream, SendStream};
use http::header::{DATE, USER_AGENT};
use http::{HeaderValue, Method, Request, Response};
use hyper::body::Body;
use tokio::task::spawn_local;
use tokio::time::timeout;

use super::batch::Batch;
use super::body::{Chunk, ResponseBody};
use super::budget::{Account, HTTP2_BYTES};
use super::client::Standstill;
use super::forward::Routed;
use super::limits::{CLIENT_WINDOW_BYTES, HEAD_BYTES_MAX, STREAM_BUFFER_BYTES, STREAMS_MAX};
use super::upload::Inbound;
use super::wire::Wire;

/// The concurrent streams of a connection while memory is short. A client can safely retry the others.
const PRESSED_STREAMS_MAX: u32 = 4;
/// The same as nginx's. With HTTP/2's default, which is one byte less, old clients end up sending frames of one byte.
const INITIAL_WINDOW_BYTES: u32 = 64 << 10;
/// The clients whose streams get [`CLIENT_WINDOW_BYTES`]. Others keep the initial window: with a larger
/// window, Debian 12's libcurl can repeat parts of an upload, and programs such as Git use it under their own names.
const FAST_UPLOADERS: [&str; 3] = ["Mozilla/", "grpc-", "Go-http-client/"];

fn is_fast_upload(request: &Request<RecvStream>) -> bool {
    let is_fast = |agent: &HeaderValue| {
        FAST_UPLOADERS.iter().any(|name| agent.as_bytes().starts_with(name.as_bytes()))
    };
    // The method spares most requests the lookup, and the lock of the stream.
    request.method() != Method::GET
        && request.headers().get(USER_AGENT).is_some_and(is_fast)
        && !request.body().is_end_stream()
}

pub(super) async fn serve(wire: Wire) {
    let (client, batch) = (wire.client.clone(), Batch::new(wire));
    let _charge = client.account.charge(HTTP2_BYTES);
    let handshake = Builder::new()
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(HEAD_BYTES_MAX as u32)
        .max_send_buffer_size(STREAM_BUFFER_BYTES)
        .initial_window_size(INITIAL_WINDOW_BYTES)
        .initial_connection_window_size(CLIENT_WINDOW_BYTES)
        .handshake(batch.clone());
    let opening = Box::pin(timeout(client.limits().head, batch.drive(handshake)));
    let Ok(Some(Ok(mut connection))) = opening.await else { return };
    let (mut reading, mut idle) = (Standstill::default(), Standstill::default());
    let (mut is_closing, mut needs_window, mut has_window) = (false, false, false);
    loop {
        let (requests, limits) = (client.requests.get(), client.limits());
        let quiet = idle.observe(client.active.get() == 0, requests);
        let limit = if requests == 0 { limits.head } else { limits.idle };
        if quiet > limit + limits.head || reading.is_not_reading(&client) {
            return;
        }
        if !is_closing && (quiet > limit || client.shared.is_retired.get()) {
            is_closing = true;
            connection.graceful_shutdown();
        }
        let accepting = async {
            let mut accept = |cx: &mut Context<'_>| {
                ready!(client.account.poll_released(cx));
                let accepted = connection.poll_accept(cx);
                needs_window |= matches!(&accepted, Poll::Ready(Some(Ok((request, _)))) if is_fast_upload(request));
                // It fails until the client has acknowledged the first settings.
                if needs_window
                    && !has_window
                    && connection.set_initial_window_size(CLIENT_WINDOW_BYTES).is_ok()
                {
                    has_window = true;
                    cx.waker().wake_by_ref();
                }
                accepted
            };
            while let Some(Ok((request, mut responder))) = poll_fn(&mut accept).await
                && !client.account.is_shed()
            {
                if client.active.get() >= PRESSED_STREAMS_MAX && client.account.is_under_pressure()
                {
                    responder.send_reset(Reason::REFUSED_STREAM);
                    continue;
                }
                let (account, routed) =
                    (client.account.clone(), Routed::new(&client, request.map(Inbound::Http2)));
                spawn_local(respond(account, routed, responder));
            }
        };
        if timeout(limits.shortest() / 2, batch.drive(accepting)).await.is_ok() {
            return;
        }
    }
}

/// Serves one stream, until it ends or the client resets it.
async fn respond(
    account: Rc<Account>,
    routed: Routed,
    responder: SendResponse<Chunk>,
) -> Option<()> {
    if account.is_shed() {
        return None;
    }
    let responder = RefCell::new(responder);
    let (mut head, body) = {
        let inform = |it| drop(responder.borrow_mut().send_informational(it));
        let mut response = pin!(routed.respond(inform));
        let unless_reset = poll_fn(|cx| match response.as_mut().poll(cx) {
            Poll::Pending => responder.borrow_mut().poll_reset(cx).map(|_| None),
            ready @ Poll::Ready(_) => ready.map(Some),
        });
        unless_reset.await?.into_parts()
    };
    if !head.headers.contains_key(DATE) {
        let now = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now()));
        head.headers.insert(DATE, now.ok()?);
    }
    let is_empty = body.is_end_stream();
    let stream =
        responder.into_inner().send_response(Response::from_parts(head, ()), is_empty).ok()?;
    if is_empty { Some(()) } else { send(body, stream).await }
}

/// Sends a body as fast as the client's flow control allows.
async fn send(mut body: ResponseBody, mut stream: SendStream<Chunk>) -> Option<()> {
    loop {
        let next = poll_fn(|cx| match Pin::new(&mut body).poll_frame(cx) {
            Poll::Pending => stream.poll_reset(cx).map(|_| None),
            ready @ Poll::Ready(_) => ready.map(Some),
        });
        let data = match next.await?.map(|it| it.map(hyper::body::Frame::into_data)) {
            Some(Ok(Ok(data))) => data,
            Some(Ok(Err(frame))) => return stream.send_trailers(frame.into_trailers().ok()?).ok(),
            None => return stream.send_data(body.chunk(bytes::Bytes::new()), true).ok(),
            Some(Err(error)) => {
                let cause = error.source().and_then(|it| it.downcast_ref::<h2::Error>()?.reason());
                stream.send_reset(cause.unwrap_or(Reason::INTERNAL_ERROR));
                return None;
            }
        };
        if body.is_end_stream() {
            return stream.send_data(data, true).ok();
        } else if data.has_remaining() {
            // Capacity is reserved only for data at hand, so a waiting stream takes none of the connection's window.
            stream.reserve_capacity(1);
            let capacity = poll_fn(|cx| {
                while stream.capacity() == 0 {
                    if !matches!(ready!(stream.poll_capacity(cx)), Some(Ok(_))) {
                        return Poll::Ready(None);
                    }
                }
                Poll::Ready(Some(()))
            });
            capacity.await?;
            stream.send_data(data, false).ok()?;
        }
    }
}
