//! The flags `--secret`, `--file`, `--mount` and `--identity` of `service run` and `job run`.

use std::path::Path;

use anyhow::ensure;
use clap::Args;
use scheduler_core::template::{Mount, MountSource, Template, Variable};

use super::files::Files;

/// The secrets and files of a container.
#[derive(Debug, Args)]
pub(crate) struct ContentFlags {
    /// Secret as a variable, such as `PASSWORD=shop/password`, or as a read-only file at a path with a slash, such as
    /// /run/secrets/db=shop/password; repeatable
    #[arg(long, value_name = "VARIABLE|PATH=NAME", value_parser = parts)]
    secret: Vec<(String, String)>,

    /// Upload a local file or directory, and mount it read-only at PATH, such as /etc/app.conf=app.conf; repeatable.
    /// A relative PATH is in the sandbox
    #[arg(long, value_name = "PATH=LOCAL", value_parser = parts)]
    file: Vec<(String, String)>,

    /// Mount a directory of the host, by default at the same path; repeatable. `:shared` lets several instances on one host write
    /// to it. Members need `namespace share`
    #[arg(long, value_name = "DIRECTORY[:PATH][:ro|:shared]", value_parser = host_mount)]
    mount: Vec<HostMount>,

    /// Give the container a short-lived token with which it can run the frameworks of its namespace, and a path to the masters
    #[arg(long)]
    identity: bool,
}

#[derive(Clone, Debug)]
struct HostMount {
    mount: Mount,
    /// Its directory, if several instances may write to that.
    shared: Option<String>,
}

impl ContentFlags {
    /// Adds the secrets and files to the template's container, and returns the files to upload.
    pub(crate) fn add_to(&self, template: &mut Template) -> anyhow::Result<Files> {
        let mut files = Files::default();
        let Some(container) = template.containers.first_mut() else { return Ok(files) };
        container.identity |= self.identity;
        for (place, name) in &self.secret {
            if place.contains('/') {
                let (path, source) =
                    (place.trim_start_matches("./").into(), MountSource::Secret(name.clone()));
                container.mounts.push(Mount {
                    path,
                    source,
                    read_only: true,
                    mode: None,
                    owner: None,
                });
            } else {
                let earlier = container
                    .environment
                    .insert(place.clone(), Variable::Secret { secret: name.clone() });
                ensure!(earlier.is_none(), "the variable {place} is set more than once");
            }
        }
        container.mounts.extend(self.mount.iter().map(|it| it.mount.clone()));
        container.shared_paths.extend(self.mount.iter().filter_map(|it| it.shared.clone()));
        for (inside, local) in &self.file {
            container.mounts.push(files.add(Path::new(local), inside.trim_start_matches("./"))?);
        }
        Ok(files)
    }
}

fn host_mount(text: &str) -> Result<HostMount, &'static str> {
    let paths = [":ro", ":rw", ":shared"].into_iter().find_map(|it| text.strip_suffix(it));
    let paths = paths.unwrap_or(text);
    let (host, path) = paths.split_once(':').unwrap_or((paths, paths));
    if !host.starts_with('/') || path.is_empty() || path.contains(':') {
        return Err("expected an absolute path of the host, such as /mnt/data:/data:ro");
    }
    let (source, read_only) = (MountSource::Host(host.into()), text.ends_with(":ro"));
    let mount = Mount { path: path.into(), source, read_only, mode: None, owner: None };
    Ok(HostMount { mount, shared: text.ends_with(":shared").then(|| host.into()) })
}

fn parts(text: &str) -> Result<(String, String), &'static str> {
    let parts = text.split_once('=').filter(|(left, right)| !left.is_empty() && !right.is_empty());
    let parts = parts.map(|(left, right)| (left.to_owned(), right.to_owned()));
    parts.ok_or("expected the place in the container, '=' and the source")
}
