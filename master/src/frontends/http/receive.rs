//! Receives a request body within its size limit, its timeout and the memory budget.

use std::time::Duration;

use bytes::Bytes;
use http::Version;
use http::header::{CONTENT_ENCODING, EXPECT};
use http::request::Parts;
use protocol_server::http::gzip::{self, DecompressError};
use tokio::time::timeout;

use super::body::{ApiError, BODY_TIMEOUT};
use super::caller;
use crate::frontends::transport::{ChargedBuffer, UNAUTHENTICATED_BYTES_MAX, Upload};
use crate::sessions::budget::{Class, Lease};

/// How long the rest of a rejected body is discarded.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(30);

/// Reads a complete body, and decompresses it if it is gzip-encoded. The caller holds the lease for as long as the body.
/// A public route, which has no authentication realm, accepts only a small body.
pub(super) async fn body(
    mut upload: Upload,
    parts: &Parts,
    is_public: bool,
    bytes_max: usize,
) -> Result<(Bytes, Lease), ApiError> {
    let limit = bytes_max.min(if is_public { UNAUTHENTICATED_BYTES_MAX } else { routes::LARGE });
    let expected = upload.declared_bytes().unwrap_or(limit as u64);
    if expected > limit as u64 {
        reject(upload, parts);
        return Err(ApiError::TooLarge(limit));
    }
    let mut buffer = upload.buffer(Class::of_client(caller::authenticated(parts).is_some()));
    if expected > 0 {
        let received =
            timeout(BODY_TIMEOUT, read(&mut upload, &mut buffer, expected as usize)).await;
        if let Err(error) = received.map_err(|_| ApiError::TooSlow)? {
            discard(upload, parts);
            return Err(error);
        }
    }
    upload.received(!is_public);
    if parts.headers.get(CONTENT_ENCODING).is_some_and(|it| it == "gzip") {
        let plain = gzip::decompress(&buffer.bytes, limit).map_err(|error| match error {
            DecompressError::TooLarge => ApiError::TooLarge(limit),
            DecompressError::Invalid(_) => ApiError::BadRequest(error.to_string()),
        })?;
        buffer.replace(plain)?;
    }
    Ok((buffer.bytes.into(), buffer.lease))
}

async fn read(
    upload: &mut Upload,
    buffer: &mut ChargedBuffer,
    limit: usize,
) -> Result<(), ApiError> {
    // Charges the request itself, which may never send a byte.
    buffer.replace(Vec::new())?;
    loop {
        let next = tokio::select! {
            biased;
            evicted = buffer.lease.eviction().wait() => return Err(evicted.into()),
            next = upload.next() => next,
        };
        let Some(data) = next else { return Ok(()) };
        let data = data.map_err(|error| {
            ApiError::BadRequest(format!("cannot read the request body: {error}"))
        })?;
        if buffer.bytes.len() + data.len() > limit {
            return Err(ApiError::TooLarge(limit));
        }
        buffer.extend(&data, limit)?;
    }
}

/// Disposes of a body that is rejected by its head. A client that waits for `100 Continue` is not invited to send it.
pub(crate) fn reject(upload: Upload, parts: &Parts) {
    if !parts.headers.contains_key(EXPECT) {
        discard(upload, parts);
    }
}

/// Discards the rest of a body in the background. Closing an HTTP/1 connection with unread bytes resets it, and a client
/// that is still writing would never receive the response. HTTP/2 resets only the stream, after the response.
fn discard(mut upload: Upload, parts: &Parts) {
    if parts.version < Version::HTTP_2 && upload.declared_bytes() != Some(0) {
        let rest = async move { while let Some(Ok(_)) = upload.next().await {} };
        tokio::spawn(timeout(DISCARD_TIMEOUT, rest));
    }
}
