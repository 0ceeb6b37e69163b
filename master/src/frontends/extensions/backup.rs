//! `/backup`: streams a consistent copy of this master's journal as a tar archive.

use http::request::Parts;
use http::{Method, Response};
use journal::BackupScope;
use platform_state::audit::Access;
use tokio::sync::Semaphore;

use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::route::parameter;
use crate::frontends::http::{archive, audit, read};
use crate::service::audit::BACKUP;
use crate::service::master::Master;

/// Each backup holds a thread and a copy of the journal's tail in memory.
static BACKUPS: Semaphore = Semaphore::const_new(2);

pub(crate) async fn handle(master: &Master, parts: &Parts) -> Result<Response<Body>, ApiError> {
    authorize(master, parts)?;
    if parts.method != Method::GET {
        return Err(ApiError::MethodNotAllowed("GET", parts.method.to_string()));
    }
    let scope = match parameter(parts.uri.query().unwrap_or_default(), "history").as_deref() {
        None | Some("true") => BackupScope::Full,
        Some("false") => BackupScope::WithoutHistory,
        Some(_) => return Err(ApiError::BadRequest("'history' must be true or false".into())),
    };
    read::snapshot(master, parts).await?;
    let busy = |_| ApiError::Unavailable("Too many backups are in progress".into());
    let permit = BACKUPS.try_acquire().map_err(busy)?;
    let source = master.journal.backup(scope).await;
    let source = source
        .map_err(|error| ApiError::Unavailable(format!("Cannot read the journal: {error}")))?;
    audit::granted(master, parts, Access { action: BACKUP.into(), ..Access::default() }).await?;
    Ok(archive::respond("the backup", move |output| {
        let _permit = permit;
        source.write_to(output)
    }))
}

/// A backup contains secrets in plaintext. It needs the permission to add a master, which would receive the same data.
fn authorize(master: &Master, parts: &Parts) -> Result<(), ApiError> {
    let header = protocol::access::authorization(&parts.headers);
    if let Some(own) = master.access.security.connect_options().credential
        && !master.access.is_managed()
    {
        let denied = || ApiError::Forbidden("A backup requires the masters' --credential".into());
        return own.is_proven_by(header).then_some(()).ok_or_else(denied);
    }
    let principal = master.access.principal_of(&parts.headers);
    if principal.is_none() && master.access.requires_any() {
        return Err(ApiError::Unauthenticated(crate::auth::Realm::ReadWrite));
    }
    let permissions = master.access.permissions(principal.as_ref());
    permissions.check(protocol::access::Action::ChangeQuorum, None).map_err(ApiError::Forbidden)?;
    permissions.check_all().map_err(ApiError::Forbidden)
}
