//! Reads `/flags` from one master or agent.

use std::collections::BTreeMap;
use std::time::Duration;

use http::{Method, StatusCode};
use http_body_util::{BodyExt, Limited};
use serde::Deserialize;

use super::address::Address;
use super::http::{self as wire, HttpError};

/// Timeout for the whole request, including the connection and the body.
const TIMEOUT: Duration = Duration::from_secs(10);
const BODY_BYTES_MAX: usize = 4 << 20;

/// Why the flags cannot be read. The messages omit the address, so that equal failures can be grouped, and the body,
/// which may contain secrets.
#[derive(Debug, thiserror::Error)]
pub enum FlagsError {
    #[error("cannot connect: {0}")]
    Connect(std::io::Error),
    #[error("no response within {TIMEOUT:?}")]
    Timeout,
    #[error("the response is {0}")]
    Status(StatusCode),
    #[error("the response is incomplete or invalid")]
    Invalid,
}

#[derive(Deserialize)]
struct FlagsResponse {
    flags: BTreeMap<String, String>,
}

/// Returns a daemon's flags by name.
pub async fn read_flags(address: &Address) -> Result<BTreeMap<String, String>, FlagsError> {
    let response = tokio::time::timeout(TIMEOUT, Box::pin(request(address))).await;
    response.map_err(|_| FlagsError::Timeout)?
}

async fn request(address: &Address) -> Result<BTreeMap<String, String>, FlagsError> {
    let response = match wire::request(address, (Method::GET, "/flags"), &[], Vec::new()).await {
        Ok(response) => response,
        Err(HttpError::Connect(_, cause)) => return Err(FlagsError::Connect(cause)),
        Err(_) => return Err(FlagsError::Invalid),
    };
    if !response.status().is_success() {
        return Err(FlagsError::Status(response.status()));
    }
    let body = Limited::new(response.into_body(), BODY_BYTES_MAX).collect().await;
    let body = body.map_err(|_| FlagsError::Invalid)?.to_bytes();
    let parsed = serde_json::from_str::<FlagsResponse>(&String::from_utf8_lossy(&body));
    parsed.map(|it| it.flags).map_err(|_| FlagsError::Invalid)
}
