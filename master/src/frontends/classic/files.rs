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
use crate::frontends::http::body::{ApiError, Body, boxed, whole};
use crate::frontends::http::caller;
use crate::frontends::http::route::{Files, parameter};
use crate::service::master::Master;
use crate::service::operator::log_file::{LOG, blocking, resolve};
use crate::views::json::to_vec;

const BYTES: &str = "application/octet-stream";

/// Answers one request.
pub(crate) async fn answer(
    master: &Master,
    endpoint: Files,
    parts: &Parts,
) -> Result<Response<Body>, ApiError> {
    let query = parts.uri.query().unwrap_or_default();
    let (action, object) = match endpoint {
        Files::Debug => (Action::GetEndpoints, Some("/files/debug")),
        _ => (Action::AccessMesosLogs, None),
    };
    caller::rights(master, parts).check(action, object).map_err(ApiError::Forbidden)?;
    let asked = |name: &str| parameter(query, name);
    let path = asked("path");
    let shown: Value = match endpoint {
        Files::Debug => {
            let log = master.config.shown_log();
            log.map_or_else(|| json!({}), |log| json!({ LOG: log.display().to_string() }))
        }
        Files::Browse => {
            let path = files::path_of(path.as_deref()).map_err(ApiError::BadRequest)?.to_owned();
            let real = resolve(master, &path)?;
            let found = blocking(move || files::list(&real, &path, files::numbers)).await?;
            found.iter().map(files::classic).collect()
        }
        Files::Read => {
            let (offset, length) = (asked("offset"), asked("length"));
            let wanted = Wanted::parse(path.as_deref(), offset.as_deref(), length.as_deref());
            let wanted = wanted.map_err(ApiError::BadRequest)?;
            let real = resolve(master, wanted.path())?;
            blocking(move || wanted.read(&real)).await?
        }
        Files::Download => {
            let path = files::path_of(path.as_deref()).map_err(ApiError::BadRequest)?;
            return download(path, resolve(master, path)?).await;
        }
    };
    json_or_jsonp(query, to_vec(&shown).into())
}

async fn download(path: &str, real: PathBuf) -> Result<Response<Body>, ApiError> {
    let (file, size) = blocking(move || files::open(&real)).await?;
    // a log that grows meanwhile must not make the body longer than its length says
    let content = tokio::fs::File::from_std(file).take(size);
    let frames =
        FramedRead::new(content, BytesCodec::new()).map_ok(|bytes| Frame::data(Bytes::from(bytes)));
    let mut response = whole(BYTES, Bytes::new());
    *response.body_mut() = boxed(StreamBody::new(frames));
    response.headers_mut().insert(CONTENT_LENGTH, size.into());
    if let Ok(disposition) = HeaderValue::from_str(&files::disposition(path)) {
        response.headers_mut().insert(CONTENT_DISPOSITION, disposition);
    }
    Ok(response)
}
