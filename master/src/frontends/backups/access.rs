//! Shows administrators the recovery key, and the access that a restore has brought back.

use backup::api::{Grant, RecoveryKey, RestoredAccess};
use platform_state::audit::Access;
use platform_state::grants::grants;

use crate::frontends::http::audit;
use crate::frontends::http::body::ApiError;
use crate::frontends::http::call::Call;
use crate::service::backups::settings;

pub(super) async fn recovery_key(call: &Call<'_>) -> Result<RecoveryKey, ApiError> {
    call.term()?;
    let policy = call.master.committed.machines().scheduler.platform.backups.policy.clone();
    let policy = policy.ok_or_else(|| {
        ApiError::Conflict("backups were never enabled; see `mesolith backup enable --help`".into())
    })?;
    let key = settings::recovery_key(call.master, &policy).map_err(ApiError::Conflict)?;
    let access =
        Access { action: "export".into(), detail: "recovery key".into(), ..Access::default() };
    audit::granted(call.master, call.parts, access).await?;
    Ok(RecoveryKey { key })
}

pub(super) async fn restored(call: &Call<'_>) -> Result<RestoredAccess, ApiError> {
    call.term()?;
    call.read(|_, context| {
        let is_unconfirmed = context.state.is_access_suspended();
        let all = grants(&context.state.platform, context.view.now).into_iter();
        let grants = all.filter(|_| is_unconfirmed).map(|grant| Grant {
            holder: grant.holder().to_owned(),
            access: grant.access(),
            revocation: grant.revocation(),
        });
        RestoredAccess { is_unconfirmed, grants: grants.collect() }
    })
    .await
}
