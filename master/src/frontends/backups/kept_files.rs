//! Relays one file or directory of a kept copy from its agent, as a tar archive.

use backup::api::BACKUP_TIME_HEADER;
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use platform_state::audit::Access;

use super::copies::{self, Visible};
use crate::frontends::http::audit;
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::Call;
use crate::frontends::tasks::agent::{Link, pair};
use crate::frontends::tasks::relay::Relay;
use crate::service::master::Master;

/// The longest error of an agent that is passed on.
const ERROR_BYTES_MAX: usize = 4096;

/// Finds the copy that a request names as its snapshot, or in the place of its volume.
pub(super) async fn find(call: &Call<'_>) -> Result<Option<Visible>, ApiError> {
    let (volume, snapshot) = (call.query("volume").unwrap_or_default(), call.query("snapshot"));
    let id = snapshot.clone().unwrap_or_else(|| volume.trim_start_matches('/').to_owned());
    match call.read(move |master: &Master, context| copies::named(master, context, &id)).await?? {
        Some(Visible { shown, .. }) if snapshot.is_some() && shown.volume != volume => Err(
            ApiError::BadRequest(format!("the copy is of {}, and not of {volume}", shown.volume)),
        ),
        found => Ok(found),
    }
}

/// Responds with a path of the copy, which is empty or starts with a slash, or with the content of that directory.
pub(super) async fn respond(
    call: &Call<'_>,
    Visible { kept, owner, shown }: Visible,
    (path, is_content): (&str, bool),
) -> Result<Response<Body>, ApiError> {
    if let Some(part) =
        kept.part().filter(|part| !format!("{path}/").starts_with(&format!("/{part}/")))
    {
        return Err(ApiError::Unknown(format!("the copy has only {part} of {}", shown.volume)));
    }
    let (link, relay) = (
        Link::to(call.master, call.parts, Some(kept.agent))?,
        Relay::open(call.master, call.parts)?,
    );
    let access = Access {
        action: "export".into(),
        workload: owner.to_string(),
        detail: format!("copy {:.8} of {}: {path}", shown.id, shown.volume),
        ..Access::default()
    };
    audit::granted(call.master, call.parts, access).await?;
    let name = path.rsplit('/').next().filter(|_| !is_content).unwrap_or_default();
    let target = format!(
        "/volumes/copy?{}&{}&{}",
        pair("id", &kept.id),
        pair("file", path),
        pair("name", name)
    );
    let upstream = link.send(|| Request::get(&target), Bytes::new()).await?;
    let status = upstream.status();
    if status != StatusCode::OK {
        let body = Limited::new(upstream.into_body(), ERROR_BYTES_MAX).collect().await;
        let text = body.map_or_default(|it| String::from_utf8_lossy(&it.to_bytes()).into_owned());
        return Err(match status {
            StatusCode::NOT_FOUND => {
                ApiError::Unknown(format!("cannot read the copy on {}: {text}", shown.host))
            }
            StatusCode::BAD_REQUEST => ApiError::BadRequest(text),
            _ => ApiError::BadGateway(format!(
                "the agent on {} returned {status}: {text}",
                shown.host
            )),
        });
    }
    let mut response = relay.respond(upstream);
    response.headers_mut().insert(BACKUP_TIME_HEADER, shown.kept_ms.into());
    Ok(response)
}
