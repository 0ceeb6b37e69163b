//! Authorizes secrets and files, and checks the references of definitions to them.
//!
//! A secret belongs to the namespace or role that the first segment of its name names, whether the masters store it or
//! a resolver provides it. A file belongs to the principals that uploaded it: knowing its digest is not enough.

use std::collections::BTreeSet;

use platform_state::namespaces::prefix_of;
use platform_state::secrets::{self, FILE_BYTES_MAX, folder};
use protocol::access::{Action, Rights};
use scheduler_core::model::{Spec, project_of_job};
use scheduler_core::{jobs, services};

use crate::context::Context;
use crate::error::Error;
use crate::http::Request;
use crate::intent::Command;
use crate::permissions::check_administrator;

/// Checks that the principal may set, remove and use a secret.
pub fn check_use(permissions: &Rights, name: &str) -> Result<(), Error> {
    let folder = folder(name);
    if permissions.is_operator_of(folder)
        || permissions.may(Action::RegisterFrameworks, Some(folder))
    {
        return Ok(());
    }
    Err(Error::Forbidden(format!(
        "Not authorized for the secret '{name}': it requires an operator of the namespace '{folder}', or \
         'register_frameworks' for the role '{folder}'"
    )))
}

/// Returns whether the principal may list a secret.
pub fn may_view(permissions: &Rights, name: &str) -> bool {
    permissions.is_member_of(folder(name)) || check_use(permissions, name).is_ok()
}

/// Returns the name under which the principal's uploads are recorded.
pub fn uploader(permissions: &Rights) -> &str {
    permissions.principal().unwrap_or_default()
}

/// Returns whether the principal may use every stored file.
pub fn may_use_all_files(permissions: &Rights) -> bool {
    permissions.may_all(Action::RegisterFrameworks)
}

/// Authorizes a client's command. Setting a secret needs no permission for the services that it updates.
pub fn authorize(permissions: &Rights, command: &secrets::Command) -> Result<(), Error> {
    match command {
        secrets::Command::SetSecret { name, .. } | secrets::Command::RemoveSecret { name } => {
            check_use(permissions, name)
        }
        secrets::Command::StoreFile { .. }
            if permissions.may_any(Action::RegisterFrameworks)
                || permissions.namespaces().any(|(_, is_operator)| is_operator) =>
        {
            Ok(())
        }
        _ => check_administrator(permissions).map_err(Error::Forbidden),
    }
}

/// Returns the secrets and files that a request stores with its definitions, if the principal may store them.
pub fn contents_of(context: Context<'_>, request: &Request) -> Result<services::Contents, Error> {
    let commands = request.release_parts().map_or(&[][..], |parts| &parts.contents);
    commands.iter().try_for_each(|command| authorize(context.permissions, command))?;
    let commands = commands.iter().cloned().map(Into::into).collect();
    Ok(services::Contents { at: context.view.now, commands })
}

/// Rejects contents that replace a login to a registry. A dry run shows whether a value differs from the stored one, so it
/// compares only the secrets that the principal could read in a container anyway.
pub fn check_logins(context: Context<'_>, contents: &services::Contents) -> Result<(), Error> {
    let mut logins = None;
    for command in &contents.commands {
        if let platform_state::Command::Secrets(secrets::Command::SetSecret { name, .. }) = command
            && context.state.platform.secrets.secrets.contains_key(name)
            && (secrets::is_login(name)
                || logins.get_or_insert_with(|| pull_secrets(context)).contains(&**name))
        {
            let cause =
                format!("'{name}' is a login to a registry; store it with `mesolith secret set`");
            return Err(Error::invalid("/secrets", cause));
        }
    }
    Ok(())
}

/// Checks that the secrets and files of a command's definitions exist, and that the principal may use those that it
/// adds. A dry run may name files that are not uploaded yet.
pub fn check_references(
    context: Context<'_>,
    command: &Command,
    is_dry_run: bool,
) -> Result<(), Error> {
    let state = context.state;
    match command {
        Command::Services(services::Command::Change(change)) => {
            change.services.iter().try_for_each(|it| {
                let service = state.service(&it.id);
                let current = service.map(|it| &*it.current.spec);
                check_secrets(context, &it.spec, current, !it.spec.definition.is_empty())?;
                let earlier = service.into_iter().flat_map(|it| it.versions.values());
                let earlier = earlier.chain(state.archive.get(&it.id).map(|it| &it.version));
                let released = state
                    .releases_of(it.id.parent().as_ref())
                    .filter_map(|release| release.content.services.get(&it.id));
                // A copy of a project mounts the files of the original, which a colleague may have uploaded.
                let namespace = prefix_of(it.id.as_str());
                let may_copy = service.is_none() && context.permissions.is_operator_of(namespace);
                let originals = state.services.values().take_while(|_| may_copy).filter(|other| {
                    prefix_of(other.id.as_str()) == namespace
                        && other.id.segments().last() == it.id.segments().last()
                });
                let originals = originals.map(|other| &*other.current.spec);
                check_files(
                    context,
                    &it.spec,
                    earlier.chain(released).map(|it| &*it.spec).chain(originals),
                    is_dry_run && it.restores.is_none(),
                )
            })
        }
        // Nothing new is named, but the principal must be allowed what the current definition lacks.
        Command::Jobs(jobs::Command::Repeat { job, run, uses_latest: false }) => {
            let Some((job, run)) = state.job(job).and_then(|it| Some((it, it.run(*run)?))) else {
                return Ok(());
            };
            check_secrets(context, &job.spec_of(&run).task, Some(&job.spec.task), true)
        }
        Command::Jobs(command) => command.definitions().iter().try_for_each(|(name, spec)| {
            let current = state.job(name).map(|it| &*it.spec.task);
            check_secrets(context, &spec.task, current, !spec.definition.is_empty())?;
            let released = state
                .releases_of(project_of_job(name).as_ref())
                .filter_map(|release| release.content.jobs.get(name));
            check_files(
                context,
                &spec.task,
                current.into_iter().chain(released.map(|job| &*job.task)),
                is_dry_run,
            )
        }),
        Command::Services(_) => Ok(()),
    }
}

pub(crate) fn check_secrets(
    context: Context<'_>,
    spec: &Spec,
    current: Option<&Spec>,
    is_document: bool,
) -> Result<(), Error> {
    let platform = &context.state.platform;
    let store = &platform.secrets;
    let known: BTreeSet<&str> = current.into_iter().flat_map(|it| it.template.secrets()).collect();
    // Agents of Apache Mesos do not report their resolver.
    let may_have_resolver = || {
        store.resolvers.iter().any(|it| context.view.cluster.agents.contains_key(it))
            || is_document && store.secrets.is_empty() && !platform.nodes.is_managed()
    };
    for name in spec.template.secrets() {
        if !known.contains(name) {
            check_use(context.permissions, name)?;
        }
        let is_newly_delivered =
            spec.template.delivers(name) && !current.is_some_and(|it| it.template.delivers(name));
        let cause = match spec.secrets.get(name) {
            _ if is_newly_delivered && is_pull_secret(context, spec, name) => format!(
                "the secret '{name}' is a login to a registry, which no task may receive; store the task's value \
                 under another name"
            ),
            Some(version) if store.value(name, *version).is_none() => format!(
                "the value of the secret '{name}' in this version was removed; set the secret, and apply the \
                 definition again"
            ),
            // Only the masters can give it to the proxies.
            None if spec.template.passwords().any(|it| it == name) => {
                format!(
                    "the secret '{name}' does not exist; create it with `mesolith secret set {name}`"
                )
            }
            None if !known.contains(name) && !may_have_resolver() => format!(
                "the secret '{name}' does not exist; create it with `mesolith secret set {name}`, or start an \
                 agent with --secret-resolver"
            ),
            _ => continue,
        };
        return Err(Error::invalid("/secrets", cause));
    }
    Ok(())
}

/// Returns whether a secret is a stored login, or any definition pulls its image with it.
fn is_pull_secret(context: Context<'_>, spec: &Spec, name: &str) -> bool {
    secrets::is_login(name)
        || spec.template.pulls_with(name)
        || pull_secrets(context).contains(name)
}

/// Lists the secrets that the current definitions pull their images with.
fn pull_secrets(context: Context<'_>) -> BTreeSet<&str> {
    let services = context.state.services.values().map(|it| &*it.current.spec);
    let specs = services.chain(context.state.jobs.values().map(|it| &*it.spec.task));
    let containers = specs.flat_map(|spec| &spec.template.containers);
    let names = containers.filter_map(|it| it.image.as_ref()?.pull_secret.as_deref());
    names.map(secrets::normalize).collect()
}

fn check_files<'a>(
    context: Context<'_>,
    spec: &Spec,
    earlier: impl Iterator<Item = &'a Spec>,
    is_dry_run: bool,
) -> Result<(), Error> {
    if spec.template.files().next().is_none() {
        return Ok(());
    }
    let known: BTreeSet<&str> = earlier.flat_map(|it| it.template.files()).collect();
    let (uploader, may_use_all) =
        (uploader(context.permissions), may_use_all_files(context.permissions));
    let mut bytes = 0;
    for digest in spec.template.files() {
        let file = context.state.platform.secrets.files.get(digest);
        match file.filter(|it| may_use_all || known.contains(digest) || it.is_from(uploader)) {
            Some(file) => bytes += file.content.len(),
            None if is_dry_run => {}
            None if known.contains(digest) => {
                let cause =
                    "the files of that version were deleted to store later ones; deploy them again";
                return Err(Error::invalid("/files", cause));
            }
            None => {
                let cause =
                    format!("the file {digest} is not uploaded; send it with PUT files/{digest}");
                return Err(Error::invalid("/files", cause));
            }
        }
    }
    if bytes > FILE_BYTES_MAX {
        let cause = format!(
            "must be at most {} MiB in all; put larger files into the image",
            FILE_BYTES_MAX >> 20
        );
        return Err(Error::invalid("/files", cause));
    }
    Ok(())
}
