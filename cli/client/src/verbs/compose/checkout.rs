//! Describes the directory of a project to the masters, which reject the changes from another project of the same name.

use std::fs::read_to_string;
use std::path::{Path, PathBuf};

use anyhow::Context;
use compose::{Names, Project};
use platform_state::projects::Checkouts;
use routes::Endpoint;
use scheduler_core::services::Checkout;
use serde_json::json;

use super::project::ProjectFlags;
use crate::client::Leader;

/// Returns the value of the parameter `checkout`.
pub(super) fn describe(project: &Project) -> String {
    let directory = Path::new(&project.directory);
    let directory = directory.canonicalize().unwrap_or_else(|_| directory.into());
    let identity = Checkouts {
        repositories: Vec::from_iter(repository(&directory)),
        directories: Vec::from_iter(last_names(&directory.to_string_lossy())),
        ..Checkouts::default()
    };
    json!(Checkout { identity, named: project.is_named }).to_string()
}

/// Has the masters check, as part of a change, the checkout of the files that the flags select.
pub(super) fn attach<R>(change: Endpoint<(), R>, flags: &ProjectFlags) -> Endpoint<(), R> {
    match flags.load_if_any() {
        Ok(Some(project)) => change.query("checkout", &describe(&project)),
        _ => change,
    }
}

/// Fails if a project has only its directory's name in common with the deployed one.
pub(super) async fn check(leader: &Leader, names: &Names, project: &Project) -> anyhow::Result<()> {
    if !project.is_named {
        leader
            .call(routes::PROJECT.at(&names.group()).query("checkout", &describe(project)))
            .await?;
    }
    Ok(())
}

/// Like [`check`], for the files that the flags select. The command itself reports those that do not load.
pub(super) async fn check_files(leader: &Leader, flags: &ProjectFlags) -> anyhow::Result<()> {
    let Ok(Some(project)) = flags.load_if_any() else { return Ok(()) };
    let names = Names::new(flags.namespace.as_deref(), &project.name);
    check(leader, &names, &project).await.context("cannot use the project")
}

/// Returns the last two names of a path. Azure's URLs have `_git` between the owner and the repository.
fn last_names(path: &str) -> Option<String> {
    let names: Vec<_> =
        path.split('/').filter(|name| !["", "_git", ".git"].contains(name)).collect();
    Some(names[names.len().saturating_sub(2)..].join("/").to_lowercase())
        .filter(|it| !it.is_empty())
}

/// Returns the owner and the name of a remote, which are the same for all its protocols and mirrors.
fn remote_name(url: &str) -> Option<String> {
    let path = match url.split_once("://") {
        Some((_, rest)) => rest.split_once('/')?.1,
        None => url.split_once(':').map_or(url, |(_, path)| path),
    };
    Some(last_names(path.split('?').next()?)?.trim_end_matches(".git").into())
}

/// Returns the origin of the enclosing Git repository, or else its first remote, followed by the directory's path in it. Other
/// remotes can be a template that several projects share.
fn repository(directory: &Path) -> Option<String> {
    let root = directory.ancestors().find(|parent| parent.join(".git").exists())?;
    let path = directory.strip_prefix(root).ok()?.to_string_lossy().to_lowercase();
    let (config, mut remote) = (read_to_string(git_directory(root).join("config")).ok()?, None);
    let remotes = config.lines().map(str::trim).filter_map(|line| {
        if line.starts_with('[') {
            remote = line.strip_prefix("[remote ");
        }
        let (_, url) = line.split_once('=').filter(|(key, _)| key.trim() == "url")?;
        Some((remote?, remote_name(url.trim().trim_matches('"'))?))
    });
    let (_, name) = remotes.min_by_key(|(remote, _)| !remote.starts_with("\"origin\""))?;
    Some(format!("{name}/{path}").trim_end_matches('/').to_owned())
}

/// Finds the directory with the configuration. In a worktree or a submodule, `.git` is a file that leads to it.
fn git_directory(root: &Path) -> PathBuf {
    let Ok(link) = read_to_string(root.join(".git")) else { return root.join(".git") };
    let own = root.join(link.trim_start_matches("gitdir:").trim());
    own.join(read_to_string(own.join("commondir")).unwrap_or_default().trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_has_one_name_and_no_credentials() {
        for url in [
            "git@example.org:Acme/shop.git",
            "https://ci:token@example.org/acme/shop",
            "ssh://git@example.org:7999/acme/shop.git/",
            "https://example.org/company/acme/_git/shop",
            "/srv/acme/shop/.git",
        ] {
            assert_eq!(remote_name(url).as_deref(), Some("acme/shop"), "{url}");
        }
        assert_eq!(remote_name("https://ci:token@example.org/shop.git").as_deref(), Some("shop"));
    }

    #[test]
    fn a_worktree_has_the_origin_of_its_repository() {
        let root = tempfile::tempdir().expect("a directory");
        let config = "[remote \"upstream\"]\n\turl = /starter/template\n\
                      [remote \"origin\"]\n\turl = git@example.org:acme/shop.git\n[submodule \"a\"]\n\turl = /other/a\n";
        for (name, text) in [
            ("main/.git/config", config),
            ("main/.git/worktrees/fix/commondir", "../..\n"),
            ("fix/.git", "gitdir: ../main/.git/worktrees/fix\n"),
        ] {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().expect("a parent")).expect("it is created");
            std::fs::write(path, text).expect("it is written");
        }
        for (directory, name) in [("main", "acme/shop"), ("fix/deploy", "acme/shop/deploy")] {
            assert_eq!(repository(&root.path().join(directory)).as_deref(), Some(name));
        }
    }
}
