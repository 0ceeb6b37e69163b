//! Takes the secrets and the source out of a request with definitions, and seals them. Neither goes further in plaintext.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use platform_state::projects::SOURCE_BYTES_MAX;
use scheduler_api::types::SecretValue;
use scheduler_api::{Attachment, Error, ReleaseParts, Request, authorize_any_change};
use scheduler_core::model::Path;
use serde_json::value::RawValue;

use super::source;
use crate::auth::Permissions;
use crate::service::master::Master;
use crate::service::{builtin, secrets};

/// The maximum number of secrets in one release. A folder has space for no more.
const SECRETS_MAX: usize = 2048;

/// The parts of a release that must not reach the journal as they are.
#[derive(Default)]
pub(super) struct Plaintext {
    pub(super) source: Option<String>,
    pub(super) secrets: BTreeMap<String, Bytes>,
}

/// If a request of the typed API starts a release, or defines a group or jobs with secrets, attaches its sealed fields.
/// Returns its body without them.
pub(in crate::frontends) async fn detach(
    (master, term): (&Arc<Master>, u64),
    permissions: &Permissions,
    request: &mut Request,
    body: Bytes,
) -> Result<Bytes, Error> {
    let project = match (request.method.as_str(), &request.segments()[..]) {
        ("PUT", ["releases", id @ ..]) => source::project(&id.join("/"))?,
        ("PUT", ["groups", ..] | ["jobs"]) if has_secrets(&body) => {
            return Box::pin(detach_secrets((master, term), permissions, request, body)).await;
        }
        _ => return Ok(body),
    };
    let (own, rights) = (project.clone(), permissions.clone());
    let split = builtin::read(master, move |master, snapshot| {
        snapshot.context(master, &rights).authorize_releases(&own)?;
        Plaintext::split(&body)
    });
    let (plaintext, rest) = split.await.ok_or_else(super::shutting_down)??;
    let is_dry_run = request.flag("dryRun", false)?;
    let parts = plaintext.seal((master, term), permissions, &project, is_dry_run).await?;
    request.attachment = Some(Attachment::Release(Arc::new(parts)));
    Ok(rest)
}

/// Returns whether a body can have the field `secrets`, without parsing it.
fn has_secrets(body: &[u8]) -> bool {
    str::from_utf8(body).is_ok_and(|text| text.contains("\"secrets\""))
}

/// Like [`detach`], for a request that has no source.
async fn detach_secrets(
    (master, term): (&Arc<Master>, u64),
    permissions: &Permissions,
    request: &mut Request,
    body: Bytes,
) -> Result<Bytes, Error> {
    let (whole, rights) = (body.clone(), permissions.clone());
    let split = builtin::read(master, move |master, snapshot| {
        authorize_any_change(snapshot.context(master, &rights))?;
        Plaintext::split(&whole)
    });
    let (plaintext, rest) = split.await.ok_or_else(super::shutting_down)??;
    if plaintext.secrets.is_empty() {
        return Ok(body);
    } else if plaintext.source.is_some() {
        return Err(Error::invalid("/source", "is stored only with a release"));
    }
    let is_dry_run = request.flag("dryRun", false)?;
    let parts = plaintext.seal_secrets((master, term), permissions, is_dry_run).await?;
    request.attachment = Some(Attachment::Release(Arc::new(parts)));
    Ok(rest)
}

impl Plaintext {
    /// Returns the other fields too. The errors of the parser would repeat values, so it has its own.
    fn split(body: &Bytes) -> Result<(Self, Bytes), Error> {
        let Ok(mut fields) = serde_json::from_slice::<BTreeMap<String, &RawValue>>(body) else {
            return Ok((Self::default(), body.clone()));
        };
        let [source, secrets] =
            ["source", "secrets"].map(|key| fields.remove(key).map_or("null", RawValue::get));
        let source = serde_json::from_str(source)
            .map_err(|_| Error::invalid("/source", "must be a text"))?;
        let malformed = || Error::invalid("/secrets", "must map names to values in base64");
        let encoded: Option<BTreeMap<String, SecretValue>> =
            serde_json::from_str(secrets).map_err(|_| malformed())?;
        let decode =
            |(name, SecretValue(text))| Some((name, BASE64_STANDARD.decode(text).ok()?.into()));
        let secrets = encoded
            .into_iter()
            .flatten()
            .map(decode)
            .collect::<Option<_>>()
            .ok_or_else(malformed)?;
        Ok((Self { source, secrets }, serde_json::to_vec(&fields).unwrap_or_default().into()))
    }

    async fn seal_secrets(
        &self,
        leader: (&Master, u64),
        permissions: &Permissions,
        is_dry_run: bool,
    ) -> Result<ReleaseParts, Error> {
        let mut parts = ReleaseParts::default();
        if self.secrets.len() > SECRETS_MAX {
            return Err(Error::invalid("/secrets", format!("must be at most {SECRETS_MAX}")));
        }
        for (name, value) in &self.secrets {
            parts
                .contents
                .push(secrets::of_release(leader, permissions, (name, value), is_dry_run).await?);
            parts.bytes += value.len();
        }
        Ok(parts)
    }

    /// Seals the values. It stores none of them.
    pub(super) async fn seal(
        &self,
        leader: (&Master, u64),
        permissions: &Permissions,
        project: &Path,
        is_dry_run: bool,
    ) -> Result<ReleaseParts, Error> {
        let mut parts = self.seal_secrets(leader, permissions, is_dry_run).await?;
        if let Some(text) = &self.source {
            if text.len() > SOURCE_BYTES_MAX {
                let cause = format!("must be at most {} MiB", SOURCE_BYTES_MAX >> 20);
                return Err(Error::invalid("/source", cause));
            } else if !is_dry_run {
                parts.source = source::seal(leader, project, text).await;
                parts.bytes += text.len();
            }
        }
        Ok(parts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_the_rest_nor_an_error_has_a_value() {
        let body =
            r#"{"remove": ["db"], "source": "hunter2", "secrets": {"shop/key": "aHVudGVyMg=="}}"#;
        let (plaintext, rest) = Plaintext::split(&body.into()).expect("it is valid");
        assert_eq!(plaintext.source.as_deref(), Some("hunter2"));
        assert_eq!(plaintext.secrets["shop/key"], "hunter2");
        assert_eq!(rest, r#"{"remove":["db"]}"#);
        for body in [
            r#"{"secrets": "hunter2"}"#,
            r#"{"secrets": {"shop/key": "hunter2!"}}"#,
            r#"{"secrets": {"shop/key": ["hunter2"]}}"#,
            r#"{"source": ["hunter2"]}"#,
        ] {
            let error = Plaintext::split(&body.into()).err().expect("it is invalid");
            assert!(
                error.status() == 422 && !error.body().to_string().contains("hunter2"),
                "{body}"
            );
        }
    }
}
