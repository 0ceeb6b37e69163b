//! Translates a local path that is uploaded: one that is missing, and the secrets in it.

use std::path::Path;

use scheduler_core::template::{Mount, MountSource};

use super::application::{Secret, Source, Upload};
use super::context::{Context, Draft};
use super::volumes::empty_directory;
use crate::node::Node;

/// Adds the upload of a bind mount, whose source is `shown` to the user.
pub(super) fn add(
    context: &mut Context<'_>,
    draft: &mut Draft<'_>,
    mount: &Node,
    shown: &str,
    mut upload: Upload,
) {
    if !context.project.is_self_contained && !Path::new(mount.str_of("source")).exists() {
        return add_missing(context, draft, mount, shown);
    } else if upload.is_writable {
        let effect = "each instance has its own copy, which is kept like an anonymous volume";
        context.warn(mount, format!("{shown} is uploaded, and {effect}"));
    } else {
        context.notes.push(mount.error(format!("{shown} is uploaded, and mounted read-only")));
    }
    if upload.is_writable {
        reject_secrets(context, mount);
    } else {
        upload.secrets = mount_secrets(context, draft, mount);
    }
    draft.uploads.push(upload);
}

/// Mounts an empty directory, as Docker does, unless that would take deployed files away.
fn add_missing(context: &mut Context<'_>, draft: &mut Draft<'_>, mount: &Node, shown: &str) {
    let is_required =
        mount.get("bind").is_some_and(|bind| bind.str_of("create_host_path") == "false");
    let deployed =
        context.deployed(draft.name).and_then(|deployed| deployed.mount(mount.str_of("target")));
    if is_required {
        context.error(mount, format!("{shown} does not exist; create it"));
    } else if deployed.is_some_and(|deployed| deployed.files().next().is_some()) {
        let choice = "restore it, or create an empty directory to deploy that";
        context.error(
            mount,
            format!("{shown} does not exist, but the deployed service has files there; {choice}"),
        );
    } else {
        context.warn(mount, format!("{shown} does not exist, so an empty directory is mounted"));
        draft.show(mount, MountSource::Directory(empty_directory()));
    }
}

/// Lists the secrets whose files are in a mounted directory, each with its key and its relative path.
fn secrets_in<'a>(context: &Context<'a>, mount: &Node) -> Vec<(&'a str, &'a Node, &'a Path)> {
    let inside = |(key, secret): (&'a str, &'a Node)| {
        let rest = Path::new(secret.str_of("file")).strip_prefix(mount.str_of("source")).ok()?;
        (rest != Path::new("")).then_some((key, secret, rest))
    };
    context.project.secrets.iter().flat_map(Node::entries).filter_map(inside).collect()
}

/// Rejects a directory that has the file of a secret, because its files are not encrypted. An unused secret earns a warning.
pub(super) fn reject_secrets(context: &mut Context<'_>, mount: &Node) {
    for (key, ..) in secrets_in(context, mount) {
        let choice = "move its file out of the directory, or mount the directory only with `:ro`";
        if context.resource("secrets", key).is_some() {
            context
                .error(mount, format!("it would upload the secret '{key}' unencrypted; {choice}"));
        } else {
            context.warn(mount, format!("it uploads the secret '{key}' unencrypted; {choice}"));
        }
    }
}

/// Mounts each secret in a directory from the encrypted store, and returns the local paths of their files.
fn mount_secrets(context: &mut Context<'_>, draft: &mut Draft<'_>, mount: &Node) -> Vec<String> {
    let (directory, mut files) = (Path::new(mount.str_of("source")), Vec::new());
    for (key, secret, rest) in secrets_in(context, mount) {
        let file = secret.str_of("file").to_owned();
        let path = Path::new(mount.str_of("target")).join(rest).display().to_string();
        if context.project.is_self_contained {
            // An edited release keeps its files, and with them the secrets among them.
            if let Some(deployed) =
                context.deployed(draft.name).and_then(|deployed| deployed.mount(&path))
                && !draft.container.mounts.contains(deployed)
            {
                draft.mount(mount, deployed.clone());
            }
            continue;
        }
        // A deployed upload can contain an unused secret, and an unchanged file must restart nothing.
        let deployed =
            context.deployed(draft.name).filter(|deployed| deployed.mount(&path).is_none());
        let mut uploaded = deployed
            .and_then(|deployed| deployed.mount(mount.str_of("target")))
            .into_iter()
            .flat_map(Mount::files);
        if context.resource("secrets", key).is_none()
            && uploaded.any(|(own, ..)| Path::new(own) == rest)
        {
            context.warn(
                mount,
                format!(
                    "it uploads the secret '{key}' unencrypted; add that to the service's `secrets`"
                ),
            );
            continue;
        }
        let Ok(resolved) = Path::new(&file).canonicalize() else { continue };
        if !directory.canonicalize().is_ok_and(|directory| directory.join(rest) == resolved) {
            context.error(
                mount,
                format!("a symlink in it leads to the secret '{key}'; name the secret's real file"),
            );
        } else if !files.contains(&file) {
            let name = context.names.secret(key);
            let stored = Secret {
                name: name.clone(),
                source: Source::Path(file.clone()),
                place: secret.place.clone(),
            };
            context.secrets.insert(name.clone(), stored);
            draft.mount(
                mount,
                Mount {
                    path,
                    source: MountSource::Secret(name),
                    read_only: true,
                    mode: None,
                    owner: None,
                },
            );
            files.push(file);
        }
    }
    files
}
