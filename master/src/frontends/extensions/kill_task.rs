//! `/kill-task`: lets an operator kill a task of any framework.

use http::request::Parts;
use http::{Method, Response, StatusCode};
use protocol::duration_text;

use crate::frontends::http::body::{ApiError, Body, status};
use crate::frontends::http::change;
use crate::frontends::http::route::parameter;
use crate::service::master::Master;
use crate::service::operator::tasks;

/// Handles a POST of the form `frameworkId=ID&taskId=ID`, with an optional `gracePeriod`.
pub(crate) async fn handle(
    master: &Master,
    parts: &Parts,
    body: &[u8],
) -> Result<Response<Body>, ApiError> {
    if parts.method != Method::POST {
        return Err(ApiError::MethodNotAllowed("POST", parts.method.to_string()));
    }
    let change = change::read(master, parts, body)?;
    let form = String::from_utf8_lossy(body);
    let required = |name: &str| {
        parameter(&form, name)
            .ok_or_else(|| ApiError::BadRequest(format!("Missing '{name}' in the request body")))
    };
    let (framework_id, task_id) = (required("frameworkId")?, required("taskId")?);
    let grace = parameter(&form, "gracePeriod").map(|it| duration_text::parse(&it)).transpose();
    let grace = grace.map_err(|it| ApiError::BadRequest(format!("Invalid 'gracePeriod': {it}")))?;
    tasks::kill(master, &change, &framework_id, &task_id, grace).await?;
    Ok(status(StatusCode::ACCEPTED))
}
