//! The conditions under which a container can have an identity of its namespace.

use std::path::Path;

use protocol::access::Rights;
use scheduler_core::template::Template;
use task_launch::identity::DIRECTORY;

use crate::context::Context;
use crate::permissions;

/// Reports why the containers of a template cannot have the identities that they request.
pub(crate) fn check(
    context: Context<'_>,
    has_namespace: bool,
    template: &Template,
    error: &mut dyn FnMut(&str, &str),
) {
    let has_path =
        template.network.cluster().is_some_and(|own| !own.internal && own.joins.is_none());
    for (index, container) in template.containers.iter().enumerate().filter(|(_, it)| it.identity) {
        let cause = if !has_namespace {
            "an identity requires a namespace; deploy it in one".to_owned()
        } else if !context.state.platform.nodes.is_managed() {
            "an identity requires the CA of a cluster from `mesolith init`; use a token in a secret"
                .to_owned()
        } else if container.image.is_none() || !has_path {
            "an identity requires an image, and its own address on a cluster network that is not internal".to_owned()
        } else if container.mounts.iter().any(|mount| Path::new(&mount.path).starts_with(DIRECTORY))
        {
            format!("an identity's files are in {DIRECTORY}; mount nothing there")
        } else {
            continue;
        };
        error(&format!("template/containers({index})/identity"), &cause);
    }
}

/// Checks that a principal may start a template in a namespace. An ACL for the namespace's role does not grant its identity.
pub(crate) fn authorize(
    rights: &Rights,
    namespace: &str,
    template: &Template,
) -> Result<(), String> {
    if !template.has_identity() || permissions::may_change_path(rights, namespace) {
        return Ok(());
    }
    Err(format!(
        "Not authorized {}: only an operator of the namespace can start a container with its identity",
        permissions::name(rights)
    ))
}
