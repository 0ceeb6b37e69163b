//! Decides which namespace a framework belongs to, and authorizes the calls of such a framework.

use std::sync::Arc;

use platform_state::namespaces::principal_of;
use protocol::access::Action;
use protocol::v1::FrameworkInfo;
use protocol::v1::framework_info::capability::Type as Capability;
use scheduler_api::permissions::{may_run_frameworks, operated_namespaces};
use statemachine::Rejection;
use statemachine::framework::{Framework, NAMESPACE_PREFIX, Tenant};

use super::{CallError, Client};
use crate::service::master::Master;
use crate::wire::convert;

/// Returns the namespace in which a client subscribes, if any.
pub(super) fn choose(
    master: &Master,
    client: Client<'_>,
    info: &FrameworkInfo,
) -> Result<Option<Tenant>, CallError> {
    let machines = master.committed.machines();
    let (namespaces, state) = (&machines.scheduler.platform.namespaces, &machines.cluster.state);
    let rights = master.access.permissions(client.principal);
    let has_acls = rights.may_any(Action::RegisterFrameworks);
    let known = info.id.as_ref().and_then(|id| state.framework_by_wire_id(&id.value));
    let permitted = |tenant: &Tenant| may_run_frameworks(&rights, tenant);
    let chosen = match (known, named_roles(info).as_slice()) {
        // Nothing ends the session of a v0 client that loses its membership.
        _ if client.pid.is_some() => None,
        (Some(known), _) if has_acls || known.tenant().is_some_and(permitted) => {
            known.tenant().cloned()
        }
        (_, [role]) => namespaces.tenant(role),
        (_, []) if !has_acls => match operated_namespaces(&rights).collect::<Vec<_>>()[..] {
            [only] => namespaces.tenant(only),
            _ => None,
        },
        _ => None,
    };
    match chosen.filter(permitted) {
        Some(tenant) => Ok(Some(tenant)),
        None if !has_acls && operated_namespaces(&rights).next().is_some() => {
            let own: Vec<_> = operated_namespaces(&rights).collect();
            Err(CallError::Forbidden(format!(
                "Not authorized as '{}': its framework must use the v1 API, and have only the role {}",
                rights.principal().unwrap_or_default(),
                own.join(" or ")
            )))
        }
        None if info.principal().starts_with(NAMESPACE_PREFIX) => Err(CallError::Forbidden(
            format!("Principals that start with '{NAMESPACE_PREFIX}' are those of namespaces"),
        )),
        None => Ok(None),
    }
}

/// Checks that a client may act for a framework now. In a namespace, it does not matter which member has subscribed it.
pub(super) fn authorize<'a>(
    master: &Master,
    client: Client<'_>,
    framework: Option<&'a Arc<Framework>>,
) -> Result<&'a Arc<Framework>, CallError> {
    let rights = || master.access.permissions(client.principal);
    let denial = match framework.map(|framework| (framework, framework.tenant())) {
        Some((own, Some(tenant)))
            if client.pid.is_none() && may_run_frameworks(&rights(), tenant) =>
        {
            return Ok(own);
        }
        Some((own, None)) => {
            match client.check_principal(own.description.principal.as_deref().unwrap_or_default()) {
                Ok(()) => return Ok(own),
                Err(mismatch) => mismatch,
            }
        }
        Some((_, Some(_))) | None => Rejection::FrameworkUnknown.into(),
    };
    // A member does not learn whether another team's framework exists.
    let rights = rights();
    if rights.may_any(Action::RegisterFrameworks) || operated_namespaces(&rights).next().is_none() {
        return Err(denial);
    }
    let name = rights.principal().unwrap_or_default();
    Err(CallError::Forbidden(format!(
        "Not authorized as '{name}': its namespaces have no framework with this id"
    )))
}

/// Gives a `FrameworkInfo` the principal, user and default role of a namespace.
#[expect(deprecated, reason = "legacy frameworks have only this field")]
pub(super) fn complete(info: &mut FrameworkInfo, tenant: &Tenant, user: &str) {
    if named_roles(info).is_empty() {
        let role = tenant.namespace.to_string();
        if info.capabilities.iter().any(|it| it.r#type() == Capability::MultiRole) {
            info.roles = vec![role];
        } else {
            info.role = Some(role);
        }
    }
    info.principal = Some(principal_of(&tenant.namespace));
    user.clone_into(&mut info.user);
    convert::framework::set_tenant(info, tenant);
}

/// Lists the roles other than the default one.
#[expect(deprecated, reason = "legacy frameworks have only this field")]
fn named_roles(info: &FrameworkInfo) -> Vec<&str> {
    let all = info.roles.iter().chain(&info.role).map(String::as_str);
    all.filter(|role| *role != protocol::role::DEFAULT).collect()
}
