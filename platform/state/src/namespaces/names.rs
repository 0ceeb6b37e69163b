//! The names of namespaces and members, and the part of an object's name that selects its namespace.

use std::borrow::Cow;

use task_usage::names::NAMESPACE_PREFIX;
pub use task_usage::prefix_of_task;

use crate::people::normalized;

/// The administrator that every managed cluster has.
pub const FIRST_ADMINISTRATOR: &str = "admin";
/// The start of a member that is a single sign-on group.
pub const GROUP_PREFIX: &str = "group:";
const NODE_PREFIX: &str = "node:";
/// Leaves at least 22 bytes of a DNS label for the rest of a service's id.
const NAME_BYTES_MAX: usize = 40;
const MEMBER_BYTES_MAX: usize = 256;
/// The role of stateful services outside all namespaces.
const RESERVED_NAME: &str = "marathon";

/// Returns whether a principal is a master or an agent of a managed cluster.
pub fn is_node(principal: &str) -> bool {
    principal.starts_with(NODE_PREFIX)
}

/// Returns the principal that owns a namespace's volumes. No client can authenticate as it.
pub fn principal_of(namespace: &str) -> String {
    format!("{NAMESPACE_PREFIX}{namespace}")
}

/// Returns the first segment of a path or role.
pub fn prefix_of(path: &str) -> &str {
    path.trim_start_matches('/').split('/').next().unwrap_or_default()
}

/// Returns the part of a job's name before the first dot.
pub fn prefix_of_job(job: &str) -> Option<&str> {
    job.split_once('.').map(|(prefix, _)| prefix)
}

/// Iterates over the members that stand for a principal. A principal cannot pose as a group.
pub(super) fn identities(
    principal: &str,
    groups: impl IntoIterator<Item = impl AsRef<str>>,
) -> impl Iterator<Item = Cow<'_, str>> {
    let own = (!principal.starts_with(GROUP_PREFIX)).then_some(Cow::Borrowed(principal));
    let lowercase = Some(normalized(principal)).filter(|it| *it != principal);
    let groups = groups.into_iter().map(|it| Cow::Owned(format!("{GROUP_PREFIX}{}", it.as_ref())));
    own.into_iter().chain(lowercase).chain(groups)
}

pub(super) fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-';
    let is_label = (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(is_allowed)
        && name.trim_matches('-') == name;
    if name == RESERVED_NAME {
        Err(format!("'{name}' is the default role of stateful services; choose another name"))
    } else if is_label {
        Ok(())
    } else {
        Err(format!(
            "the name of a namespace must be at most {NAME_BYTES_MAX} lowercase letters, digits and hyphens, \
             and start and end with a letter or digit"
        ))
    }
}

pub(super) fn check_member(member: &str) -> Result<(), String> {
    let name = member.strip_prefix(GROUP_PREFIX).unwrap_or(member);
    if name.is_empty()
        || member.len() > MEMBER_BYTES_MAX
        || name.trim() != name
        || name.contains(char::is_control)
    {
        Err(format!(
            "a member must be a principal or {GROUP_PREFIX}NAME, of at most {MEMBER_BYTES_MAX} bytes \
             without control characters"
        ))
    } else if is_node(member) || member.starts_with(NAMESPACE_PREFIX) {
        Err("a node or a namespace cannot be a member; create a token for a principal".into())
    } else {
        Ok(())
    }
}
