//! What administrators and the members of a namespace may do, whatever the object.

use platform_state::namespaces::prefix_of;
use protocol::access::{Action, Rights};
use statemachine::framework::Tenant;

/// A principal that may do these to every object can gain any other permission.
const ADMINISTRATION: [Action; 3] = [Action::ChangeQuorum, Action::UpdateQuotas, Action::RunTasks];

/// Returns whether the principal may administer the cluster. Without ACLs and memberships, every client may.
pub fn is_administrator(rights: &Rights) -> bool {
    ADMINISTRATION.into_iter().all(|it| rights.may_all(it))
}

/// Like [`is_administrator`], but returns a message for the client on denial.
pub fn check_administrator(rights: &Rights) -> Result<(), String> {
    if is_administrator(rights) {
        return Ok(());
    }
    Err(format!("Not authorized {}: this requires an administrator", name(rights)))
}

/// Returns whether the principal is an administrator, or a member of the namespace that starts a path.
pub fn may_view_path(rights: &Rights, path: &str) -> bool {
    rights.is_member_of(prefix_of(path)) || is_administrator(rights)
}

/// Returns whether the principal is an administrator, or an operator of the namespace that starts a path.
pub fn may_change_path(rights: &Rights, path: &str) -> bool {
    rights.is_operator_of(prefix_of(path)) || is_administrator(rights)
}

/// Like [`may_change_path`], but returns a message for the client on denial.
pub fn check_change_path(rights: &Rights, path: &str) -> Result<(), String> {
    if may_change_path(rights, path) { Ok(()) } else { Err(denial(rights)) }
}

/// Returns whether the principal is an administrator, or a member or an identity of a framework's namespace.
pub fn may_view_tenant(rights: &Rights, tenant: &Tenant) -> bool {
    let is_identity = rights.identity_of() == Some(&*tenant.namespace)
        && rights.creation_time(&tenant.namespace) == tenant.created_at.0;
    is_identity || is_member_of_tenant(rights, tenant) || is_administrator(rights)
}

/// Returns whether the principal is an administrator, or an operator of a framework's namespace.
pub fn may_change_tenant(rights: &Rights, tenant: &Tenant) -> bool {
    is_member_of_tenant(rights, tenant) && rights.is_operator_of(&tenant.namespace)
        || is_administrator(rights)
}

/// Iterates over the namespaces in which the principal may run frameworks without being an administrator.
pub fn operated_namespaces(rights: &Rights) -> impl Iterator<Item = &str> {
    rights
        .namespaces()
        .filter_map(|(name, operates)| operates.then_some(name))
        .chain(rights.identity_of())
}

/// Returns whether the principal may subscribe a framework in a namespace, and make its calls.
pub fn may_run_frameworks(rights: &Rights, Tenant { namespace, created_at }: &Tenant) -> bool {
    operated_namespaces(rights).any(|name| *name == **namespace)
        && rights.creation_time(namespace) == created_at.0
        || is_administrator(rights)
}

fn is_member_of_tenant(rights: &Rights, Tenant { namespace, created_at }: &Tenant) -> bool {
    rights.is_member_of(namespace) && rights.creation_time(namespace) == created_at.0
}

/// Returns whether the ACLs let the principal define services and jobs in some role.
pub(crate) fn has_roles(rights: &Rights) -> bool {
    rights.may_any(Action::RegisterFrameworks)
}

/// Returns whether the principal operates a namespace, and the ACLs do not give it that role as well.
pub(crate) fn is_only_member(rights: &Rights, namespace: &str) -> bool {
    rights.is_operator_of(namespace) && !rights.may(Action::RegisterFrameworks, Some(namespace))
}

/// Explains that a member has requested what only an administrator may.
pub(crate) fn for_administrators(rights: &Rights, cause: &str) -> String {
    format!("Not authorized {} without being an administrator: {cause}", name(rights))
}

/// Explains what the principal may change. It names no object, so it does not reveal whether one exists.
pub(crate) fn denial(rights: &Rights) -> String {
    let operated: Vec<&str> =
        rights.namespaces().filter(|(_, operates)| *operates).map(|(name, _)| name).collect();
    let cause = match operated.first() {
        Some(first) => format!(
            "it may change only the namespace {}, with names such as {first}/web for a service \
             and {first}.backup for a job",
            operated.join(" or ")
        ),
        None if rights.namespaces().next().is_some() => {
            "a viewer changes nothing; ask an administrator to make it an operator".into()
        }
        None => "it is not an operator of a namespace, and 'register_frameworks' allows it no role"
            .into(),
    };
    format!("Not authorized {}: {cause}", name(rights))
}

pub(crate) fn name(rights: &Rights) -> String {
    rights.principal().map_or_else(|| "without a principal".into(), |it| format!("as '{it}'"))
}
