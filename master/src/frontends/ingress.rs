//! `/api/ingress`: shows the ingress, and changes its settings, host names and certificates.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use http::request::Parts;
use http::{Response, Uri};
use ingress::certificates::{self, Pair};
use ingress::config::TIMEOUTS;
use ingress::{acme, api};
use platform_state::ingress::{
    Acme, Command, EXTERNAL_CONTEXT, ExternalAccount, Host, Issuer, Settings, names,
};
use scheduler_api::{Transaction as _, permissions};
use scheduler_core::model::Path;
use scheduler_core::services;

use crate::auth::Permissions;
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::{Call, respond, serve};
use crate::frontends::http::{caller, leader, long_poll, route};
use crate::frontends::ui::proxy;
use crate::quorum::leadership::LeaderStatus;
use crate::service::builtin::{self, Snapshot};
use crate::service::ingress::overview::overview;
use crate::service::ingress::store::Store;
use crate::service::master::Master;
use crate::service::preflight;

const PROFILE_BYTES_MAX: usize = 64;

pub(crate) async fn handle(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    let (master, host) = (call.master, Arc::<str>::from(&*call.parameter));
    if call.is(&routes::INGRESS) {
        if call.term().is_ok() {
            let render = || show(master, call.parts, call.permissions());
            return long_poll::serve_json(master, call.parts, render, Clone::clone).await;
        }
        return read(master, call.parts, call.permissions()).await;
    }
    let store = Store { master, term: call.term()? };
    if !host.is_empty() {
        authorize(master, &call.permissions(), &host)?;
        names::check(&host)
            .map_err(|cause| ApiError::BadRequest(format!("a host name {cause}")))?;
    }
    let commit = |command| commit(store, call.parts, command);
    serve! { call;
        CONFIGURE_INGRESS(given) => commit(checked_settings(master, given).await?).await?,
        ENABLE_ACME(given) => commit(enable_acme(store, given).await?).await?,
        DISABLE_ACME => commit(Command::ConfigureAcme { acme: None }).await?,
        ASSIGN_HOST(given) => commit(assignment(host, &given)?).await?,
        RELEASE_HOST => commit(Command::ReleaseHost { host, unless_reserved: false }).await?,
        UPLOAD_CERTIFICATE(given) => commit(upload(store, host, given).await?).await?,
        DELETE_CERTIFICATE => commit(Command::DeleteCertificate { host }).await?,
        RENEW_CERTIFICATE => commit(Command::RenewCertificate { host }).await?,
    }
}

/// Serves the overview. Only the leader has the reports, so a follower asks it.
pub(crate) async fn read(
    master: &Arc<Master>,
    parts: &Parts,
    rights: Permissions,
) -> Result<Response<Body>, ApiError> {
    if let LeaderStatus::Following(address) = master.leadership.now() {
        return proxy::to_leader(master, &address, parts, Bytes::new()).await;
    }
    Ok(respond(&routes::INGRESS, &show(master, parts, rights).await?))
}

async fn show(
    master: &Arc<Master>,
    parts: &Parts,
    rights: Permissions,
) -> Result<api::Overview, ApiError> {
    leader::readable(master, &parts.uri).await?;
    let only = route::parameter(parts.uri.query().unwrap_or_default(), "service");
    let render = move |master: &Master, snapshot: &Snapshot| {
        overview(master, snapshot, &rights, only.as_deref())
    };
    let response = builtin::read(master, render).await;
    response.ok_or_else(|| ApiError::Unavailable("The master is shutting down".into()))
}

/// Operators manage the certificates of their namespace's host names, and administrators everything.
fn authorize(master: &Master, rights: &Permissions, host: &str) -> Result<(), ApiError> {
    let machines = master.committed.machines();
    let owner =
        machines.scheduler.platform.ingress.hosts.get(host).filter(|it| !it.namespace.is_empty());
    let is_operator =
        owner.is_some_and(|it| permissions::may_change_path(rights, &format!("/{}", it.namespace)));
    if is_operator {
        return Ok(());
    }
    permissions::check_administrator(rights).map_err(ApiError::Forbidden)
}

async fn checked_settings(master: &Master, given: api::Settings) -> Result<Command, ApiError> {
    preflight::check_ingress(master, [given.http_port, given.https_port])
        .await
        .map_err(ApiError::Conflict)?;
    settings(master, given)
}

fn settings(master: &Master, given: api::Settings) -> Result<Command, ApiError> {
    let current = Settings::clone(&master.committed.machines().scheduler.platform.ingress.settings);
    let constraint = |text: &String| {
        let invalid =
            |cause: String| ApiError::BadRequest(format!("invalid constraint '{text}': {cause}"));
        let parts: Vec<String> = text.splitn(3, ':').map(str::to_owned).collect();
        let parts: [String; 3] =
            parts.try_into().map_err(|_| invalid("must be FIELD:OPERATOR:VALUE".into()))?;
        scheduler_core::ingress::constraint(&parts).map_err(invalid)?;
        Ok(parts)
    };
    let constraints: Option<Result<Vec<_>, ApiError>> =
        given.constraints.map(|it| it.iter().map(constraint).collect());
    let constraints = constraints.transpose()?;
    if constraints.as_ref().is_some_and(|it| would_close_all(master, it)) {
        return Err(ApiError::Conflict(
            "no agent satisfies these constraints, so all routes and published ports would be offline; give an agent the \
             attribute first"
                .into(),
        ));
    }
    let mut timeouts = current.timeouts;
    timeouts.extend(given.timeouts.unwrap_or_default());
    if let Some(name) = timeouts.keys().find(|it| !TIMEOUTS.contains(&it.as_str())) {
        let known = TIMEOUTS.join(", ");
        return Err(ApiError::BadRequest(format!(
            "unknown timeout '{name:.99}': expected one of {known}"
        )));
    }
    timeouts.retain(|_, it| *it > 0);
    let settings = Settings {
        http_port: given.http_port.unwrap_or(current.http_port),
        https_port: given.https_port.unwrap_or(current.https_port),
        constraints: constraints.unwrap_or(current.constraints),
        trusted_proxies: given.trusted_proxies.unwrap_or(current.trusted_proxies),
        proxy_protocol: given.proxy_protocol.unwrap_or(current.proxy_protocol),
        health_path: given.health_path.or(current.health_path).filter(|it| !it.is_empty()),
        timeouts,
    };
    Ok(Command::ConfigureIngress { settings })
}

/// Returns whether constraints select no agent, although a service needs an ingress host.
fn would_close_all(master: &Master, constraints: &[[String; 3]]) -> bool {
    use scheduler_core::ingress::{constraint, routes, selects_by};
    let snapshot = Snapshot::latest(master);
    let is_needed = snapshot.machines.scheduler.services.values().any(|it| {
        let network = it.current.spec.template.network.cluster();
        !routes(it).is_empty()
            || network.is_some_and(|it| it.published.iter().any(|it| !it.loopback))
    });
    let parsed: Vec<_> = constraints.iter().filter_map(|it| constraint(it).ok()).collect();
    let view = snapshot.view();
    is_needed
        && !parsed.is_empty()
        && !view.cluster.agents.values().any(|it| selects_by(&parsed, view, it))
}

async fn enable_acme(store: Store<'_>, given: api::Acme) -> Result<Command, ApiError> {
    let invalid = |cause: &str| ApiError::BadRequest(cause.to_owned());
    let directory = given.directory.unwrap_or_else(|| acme::LETS_ENCRYPT.into());
    if !given.accept_terms {
        return Err(invalid("the server's terms of service must be accepted"));
    } else if !directory.parse::<Uri>().is_ok_and(|it| it.scheme_str() == Some("https")) {
        return Err(invalid("the directory must be an https URL"));
    } else if given
        .email
        .as_ref()
        .is_some_and(|it| !it.contains('@') || it.contains([',', ' ', '?']))
    {
        return Err(invalid("the email address is invalid"));
    }
    let is_name = |it: &String| {
        (1..=PROFILE_BYTES_MAX).contains(&it.len()) && it.bytes().all(|it| it.is_ascii_graphic())
    };
    if !given.profile.iter().all(is_name) {
        return Err(invalid("the profile must be a name such as shortlived"));
    }
    let roots = given.roots.map(|it| certificates::certificates_only(&it)).transpose();
    let roots = roots.map_err(|_| invalid("the server's CA file has no valid PEM certificate"))?;
    let external = match (given.external_id, given.external_key) {
        (None, None) => None,
        (Some(id), Some(key)) => {
            let key = BASE64_URL_SAFE_NO_PAD.decode(key.trim().trim_end_matches('='));
            let key =
                key.map_err(|_| invalid("the key of the external account must be in base64url"))?;
            let key = store.seal(EXTERNAL_CONTEXT, &key).await.map_err(ApiError::Unavailable)?;
            Some(ExternalAccount { id, key })
        }
        _ => return Err(invalid("an external account needs both an id and a key")),
    };
    Ok(Command::ConfigureAcme {
        acme: Some(Acme {
            directory,
            email: given.email,
            roots,
            external,
            account: None,
            profile: given.profile,
        }),
    })
}

fn assignment(
    host: Arc<str>,
    api::Assignment { namespace }: &api::Assignment,
) -> Result<Command, ApiError> {
    if !namespace.parse::<Path>().is_ok_and(|it| it.segments().eq([namespace.as_str()])) {
        return Err(ApiError::BadRequest("the namespace must be a name such as shop".into()));
    }
    Ok(Command::AssignHost {
        host,
        owner: Host { namespace: namespace.as_str().into(), is_reserved: true },
    })
}

async fn upload(store: Store<'_>, host: Arc<str>, given: api::Upload) -> Result<Command, ApiError> {
    let pair = Pair { chain: given.chain, key: given.key };
    let certificate =
        store.prepare(&host, &pair, Issuer::Uploaded).await.map_err(ApiError::BadRequest)?;
    Ok(Command::StoreCertificate { host, certificate })
}

async fn commit(store: Store<'_>, parts: &Parts, command: Command) -> Result<(), ApiError> {
    let deciding = store.master.inbox.transact(store.term, 0, caller::operator(parts), move |it| {
        it.decide(&services::Command::Platform(command.into())).map(drop)
    });
    Ok(deciding.await.map_err(|_| ApiError::OutcomeUnknown)??)
}
