//! Authorizes pushed images, and checks the references of definitions to them.
//!
//! An image belongs to the namespace or role that the first of its name's segments names. A name without a slash
//! belongs to the administrators.

use platform_state::images::{NO_NAMESPACE, Reference, namespace_of};
use protocol::access::{Action, Rights};
use scheduler_core::model::Spec;
use scheduler_core::services;
use scheduler_core::services::pushed::named;

use crate::context::Context;
use crate::error::Error;
use crate::intent::Command;
use crate::permissions::is_administrator;

/// Checks that the principal may push, remove and run the images of a namespace.
pub fn check_use(permissions: &Rights, namespace: &str) -> Result<(), String> {
    if is_administrator(permissions) {
        Ok(())
    } else if namespace == NO_NAMESPACE {
        Err("Not authorized for an image outside the namespaces: start its name with NAMESPACE/"
            .into())
    } else if permissions.is_operator_of(namespace)
        || permissions.may(Action::RegisterFrameworks, Some(namespace))
    {
        Ok(())
    } else {
        Err(format!(
            "Not authorized for the images of '{namespace}': it requires an operator of that namespace, or \
             'register_frameworks' for that role"
        ))
    }
}

/// Returns whether the principal may list the images of a namespace.
pub fn may_view(permissions: &Rights, namespace: &str) -> bool {
    permissions.is_member_of(namespace) || check_use(permissions, namespace).is_ok()
}

/// Checks that the principal may run the pushed images that a command's definitions add, and that those exist. A dry
/// run may name images that are not pushed yet.
pub fn check_references(
    context: Context<'_>,
    command: &Command,
    is_dry_run: bool,
) -> Result<(), Error> {
    match command {
        Command::Services(services::Command::Change(change)) => {
            change.services.iter().try_for_each(|it| {
                let earlier =
                    context.state.service(&it.id).into_iter().flat_map(|it| it.versions.values());
                check(context, &it.spec, earlier.map(|it| &*it.spec), is_dry_run)
            })
        }
        Command::Jobs(command) => command.definitions().iter().try_for_each(|(name, spec)| {
            let current = context.state.job(name).map(|it| &*it.spec.task);
            check(context, &spec.task, current.into_iter(), is_dry_run)
        }),
        Command::Services(_) => Ok(()),
    }
}

pub(crate) fn check<'a>(
    context: Context<'_>,
    spec: &Spec,
    earlier: impl Iterator<Item = &'a Spec>,
    is_dry_run: bool,
) -> Result<(), Error> {
    if named(spec).next().is_none() {
        return Ok(());
    }
    let known: Vec<Reference<'_>> = earlier.flat_map(named).collect();
    for reference in named(spec).filter(|it| !known.contains(it)) {
        reference.check().map_err(|cause| Error::invalid("/image", cause))?;
        check_use(context.permissions, namespace_of(reference.repository))
            .map_err(Error::Forbidden)?;
        if !is_dry_run && context.state.platform.images.resolve(reference).is_none() {
            let cause = format!(
                "the image '{reference}' does not exist; send it with `mesolith image push`"
            );
            return Err(Error::invalid("/image", cause));
        }
    }
    Ok(())
}
