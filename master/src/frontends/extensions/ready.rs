//! `/ready`: succeeds only while this master belongs to a quorum that can commit.

use http::{Response, StatusCode};

use crate::frontends::http::body::{ApiError, Body, status};
use crate::frontends::http::leader;
use crate::service::master::Master;

pub(crate) async fn handle(master: &Master) -> Result<Response<Body>, ApiError> {
    let ready = master.journal.ready().await;
    ready.map_err(|cause| ApiError::Unavailable(format!("Not ready: {cause}")))?;
    // A new leader is not ready until it has finished recovery.
    leader::leader(master)?;
    Ok(status(StatusCode::OK))
}
