//! Serves this master's own log through `/files/*`, `LIST_FILES` and `READ_FILE`.

use std::path::PathBuf;

use bytes::Bytes;
use futures::TryStreamExt;
use http::Response;
use http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, HeaderValue};
use http::request::Parts;
use http_body_util::StreamBody;
use hyper::body::Frame;
use protocol::access::Action;
use protocol::files::{self, Wanted};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio_util::codec::{BytesCodec, FramedRead};

use super::json_or_jsonp;
use crate::frontends::http::body::{ApiError, Body, boxed, buffered};
use crate::frontends::http::caller;
use crate::frontends::http::route::{Files, parameter};
use crate::service::master::Master;
use crate::service::operator::log_file::{LOG, blocking, resolve};
use crate::views::json::to_vec;

const BYTES: &str = "application/octet-stream";

/// Handles a request to `/files/*`.
pub(crate) async fn handle(
    master: &Master,
    endpoint: Files,
    parts: &Parts,
) -> Result<Response<Body>, ApiError> {
    let query = parts.uri.query().unwrap_or_default();
    let (action, object) = match endpoint {
        Files::Debug => (Action::GetEndpoints, Some("/files/debug")),
        _ => (Action::AccessMesosLogs, None),
    };
    caller::permissions(master, parts).check(action, object).map_err(ApiError::Forbidden)?;
    let query_value = |name: &str| parameter(query, name);
    let path = query_value("path");
    let result: Value = match endpoint {
        Files::Debug => {
            let log = master.config.served_log();
            log.map_or_else(|| json!({}), |log| json!({ LOG: log.display().to_string() }))
        }
        Files::Browse => {
            let path = files::path_of(path.as_deref()).map_err(ApiError::BadRequest)?.to_owned();
            let resolved = resolve(master, &path)?;
            let found = blocking(move || files::list(&resolved, &path, files::numbers)).await?;
            found.iter().map(files::classic).collect()
        }
        Files::Read => {
            let (offset, length) = (query_value("offset"), query_value("length"));
            let range = Wanted::parse(path.as_deref(), offset.as_deref(), length.as_deref());
            let range = range.map_err(ApiError::BadRequest)?;
            let resolved = resolve(master, range.path())?;
            blocking(move || range.read(&resolved)).await?
        }
        Files::Download => {
            let path = files::path_of(path.as_deref()).map_err(ApiError::BadRequest)?;
            return download(path, resolve(master, path)?).await;
        }
    };
    json_or_jsonp(query, to_vec(&result).into())
}

async fn download(path: &str, resolved: PathBuf) -> Result<Response<Body>, ApiError> {
    let (file, size) = blocking(move || files::open(&resolved)).await?;
    // The log may grow during the download, and the body must not exceed its Content-Length.
    let content = tokio::fs::File::from_std(file).take(size);
    let frames =
        FramedRead::new(content, BytesCodec::new()).map_ok(|bytes| Frame::data(Bytes::from(bytes)));
    let mut response = buffered(BYTES, Bytes::new());
    *response.body_mut() = boxed(StreamBody::new(frames));
    response.headers_mut().insert(CONTENT_LENGTH, size.into());
    if let Ok(disposition) = HeaderValue::from_str(&files::disposition(path)) {
        response.headers_mut().insert(CONTENT_DISPOSITION, disposition);
    }
    Ok(response)
}
