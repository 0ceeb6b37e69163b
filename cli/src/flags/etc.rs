//! Reads the layout of the Mesos packages: `/etc/mesos/zk`, and one file per flag in `/etc/mesos-master` or
//! `/etc/mesos-slave`.

use std::path::{Path, PathBuf};
use std::{fs, io};

use protocol::text_file;

use super::Variables;
use super::settings::{Setting, Settings, Source};
use super::values::without_comments;

/// Variables of `/etc/default/mesos*` that stand for flags.
const MASTER_VARIABLES: &[(&str, &str)] =
    &[("ZK", "zk"), ("IP", "ip"), ("PORT", "port"), ("CLUSTER", "cluster"), ("LOGS", "log-dir")];
const AGENT_VARIABLES: &[(&str, &str)] =
    &[("MASTER", "master"), ("IP", "ip"), ("ISOLATION", "isolation"), ("LOGS", "log-dir")];
/// Name endings of the files that package managers and editors leave behind.
const LEFTOVERS: [&str; 8] =
    [".dpkg-dist", ".dpkg-old", ".dpkg-new", ".rpmnew", ".rpmsave", ".bak", ".orig", "~"];

/// Returns the names of a daemon's files in `/etc/default` and of its directories in `/etc`.
pub(super) fn service_names(is_master: bool) -> &'static [&'static str] {
    if is_master { &["mesos-master"] } else { &["mesos-slave", "mesos-agent"] }
}

pub(super) fn read(settings: &mut Settings<'_>, etc: &Path, variables: &Variables) {
    let is_master = settings.is_master();
    for (variable, name) in if is_master { MASTER_VARIABLES } else { AGENT_VARIABLES } {
        if let Some(value) = variables.get(*variable).filter(|value| !value.is_empty()) {
            // A value from `cat` may have a byte order mark and a CR.
            let value = value.to_string_lossy();
            let value = value.trim_start_matches('\u{feff}').trim();
            settings.set(name, Setting::new(Source::WrapperVariable, variable, value));
        }
    }
    for service in service_names(is_master) {
        read_directory(settings, &etc.join(service));
    }
    let (name, zk) = (if is_master { "zk" } else { "master" }, etc.join("mesos/zk"));
    if settings.get(name).is_none()
        && zk.exists()
        && let Some(url) = content(settings, &zk)
    {
        settings.set(name, Setting::new(Source::Fallback, zk.display(), url));
    }
    if !is_master && settings.get(name).is_none() {
        settings.set(name, Setting::new(Source::Fallback, "default", "127.0.0.1:5050"));
    }
    let work_dir = format!("/var/lib/mesolith/{}", settings.daemon.get_name());
    settings.set("work-dir", Setting::new(Source::Fallback, "default", work_dir));
}

fn read_directory(settings: &mut Settings<'_>, directory: &Path) {
    for (name, path) in entries(settings, directory) {
        let origin = path.display().to_string();
        if path.is_dir() {
            if matches!(name.as_str(), "attributes" | "resources") {
                read_pairs(settings, &name, &path);
            }
        } else if let Some(switch) = name.strip_prefix('?') {
            // This switch turned off the syslog redirection of Mesos's wrapper.
            if switch != "no-logger" {
                settings.add(Source::File, &origin, switch, None);
            }
        } else if let Some(value) = content(settings, &path) {
            settings.add(Source::File, &origin, &name, Some(value));
        }
    }
}

/// Joins the files of a directory into `name:content;name:content`.
fn read_pairs(settings: &mut Settings<'_>, flag: &str, directory: &Path) {
    let mut pairs = Vec::new();
    for (name, path) in entries(settings, directory) {
        let value = content(settings, &path).filter(|value| !value.is_empty());
        pairs.extend(value.map(|value| format!("{name}:{value}")));
    }
    if !pairs.is_empty() {
        settings.add(Source::File, &directory.to_string_lossy(), flag, Some(pairs.join(";")));
    }
}

/// Lists a directory by name. A missing directory is empty.
pub(super) fn entries(settings: &mut Settings<'_>, directory: &Path) -> Vec<(String, PathBuf)> {
    let listed = fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let listed = listed.unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            settings.problem(&directory.to_string_lossy(), format!("cannot list: {error}"));
        }
        Vec::new()
    });
    let mut entries: Vec<_> = listed
        .iter()
        .map(|it| (it.file_name().to_string_lossy().into_owned(), it.path()))
        .collect();
    entries.retain(|(name, _)| {
        !name.starts_with('.') && !LEFTOVERS.iter().any(|end| name.ends_with(end))
    });
    entries.sort_unstable();
    entries
}

fn content(settings: &mut Settings<'_>, path: &Path) -> Option<String> {
    text_file::read(path)
        .map(|text| without_comments(&text))
        .inspect_err(|error| {
            settings.problem(&path.to_string_lossy(), format!("cannot read: {error}"));
        })
        .ok()
}
