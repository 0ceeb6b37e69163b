//! Parses the `volume`, `mount` and `tmpfs` parameters.

use std::collections::BTreeMap;
use std::path::{Component, PathBuf};

use serde::{Deserialize, Serialize};

use crate::flag::Flag;
use crate::setting::Setting;
use crate::values::{Parsed, boolean, integer, size};

/// The default mount point of the sandbox in an image.
pub const SANDBOX: &str = "/mnt/mesos/sandbox";
const TMPFS_MAX: usize = 64;
/// Options for `SELinux` and macOS, and propagation modes that never affect the host.
const HARMLESS_OPTIONS: [&str; 11] = [
    "",
    "rw",
    "z",
    "Z",
    "cached",
    "delegated",
    "consistent",
    "private",
    "rprivate",
    "slave",
    "rslave",
];

/// The filesystem of a container.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct MountOptions {
    pub is_read_only: bool,
    /// Parents come first.
    pub tmpfs: Vec<(PathBuf, Tmpfs)>,
    pub shm_bytes: Option<u64>,
    pub volumes: Vec<Volume>,
    pub default_driver: Option<String>,
    pub anonymous_volumes: Vec<PathBuf>,
    /// The persistent volumes that receive the image's files and keep their owner, by their path in the sandbox, each
    /// with its directory in the image.
    pub seeded_volumes: BTreeMap<String, PathBuf>,
}

/// What a `volume`, `mount` or `tmpfs` parameter mounts.
#[derive(Debug, Clone, PartialEq)]
pub enum Mount {
    Volume(Volume),
    /// A directory that belongs to the container.
    Anonymous(PathBuf),
    Tmpfs(PathBuf, Tmpfs),
}

/// Storage that outlasts the container.
#[derive(Debug, Clone, PartialEq)]
pub struct Volume {
    pub source: VolumeSource,
    pub target: String,
    pub is_read_only: bool,
}

/// Where the files of a [`Volume`] are.
#[derive(Debug, Clone, PartialEq)]
pub enum VolumeSource {
    Host(HostPath),
    Named(NamedVolume),
}

/// The source of a bind mount.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct HostPath {
    pub path: String,
    /// Whether mounts propagate to the host.
    pub is_shared: bool,
}

/// A volume of a Docker volume driver.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct NamedVolume {
    pub name: String,
    /// Defaults to [`MountOptions::default_driver`], and then to `local`.
    pub driver: Option<String>,
    pub driver_options: Vec<(String, String)>,
    /// Whether a new volume stays empty, instead of receiving the image's files.
    pub no_copy: bool,
}

impl NamedVolume {
    /// Iterates over the driver's options.
    pub fn options(&self) -> impl Iterator<Item = (&str, &str)> + Clone {
        self.driver_options.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }
}

/// The options of a tmpfs mount. The shim stores them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Tmpfs {
    /// Defaults to half of the host's memory.
    pub size_bytes: Option<u64>,
    /// Whether it is mounted `noexec`.
    #[serde(default)]
    pub has_no_programs: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<u32>,
}

impl Tmpfs {
    /// Formats the value of a `tmpfs` parameter.
    pub fn format(target: &str, size_bytes: Option<u64>, mode: Option<u64>) -> String {
        let size = size_bytes.map(|bytes| format!("size={bytes}"));
        let flags = size.into_iter().chain(mode.map(|mode| format!("mode={mode:o}")));
        format!("{target}:{}", flags.collect::<Vec<_>>().join(","))
    }
}

impl MountOptions {
    pub(crate) fn add(&mut self, mount: Mount) -> Parsed<()> {
        match mount {
            Mount::Volume(volume) => self.volumes.push(volume),
            Mount::Anonymous(path) => self.anonymous_volumes.push(path),
            Mount::Tmpfs(..) if self.tmpfs.len() == TMPFS_MAX => {
                return Err(format!("exceeds the maximum of {TMPFS_MAX} tmpfs mounts").into());
            }
            Mount::Tmpfs(path, tmpfs) => {
                self.tmpfs.push((path, tmpfs));
                self.tmpfs.sort_by(|(one, _), (other, _)| one.cmp(other));
            }
        }
        Ok(())
    }
}

/// Parses the value of a flag, if that is about the filesystem.
pub(crate) fn parse(flag: Flag, value: &str) -> Parsed<Option<Setting>> {
    Ok(Some(match flag {
        Flag::ReadOnly => Setting::ReadOnly(boolean(value)?),
        Flag::ShmSize => Setting::ShmSize(Some(size(value)? as u64).filter(|bytes| *bytes > 0)),
        Flag::Tmpfs => {
            let (target, flags) = value.split_once(':').unwrap_or((value, ""));
            parse_tmpfs(target, flags.split(','))?
        }
        Flag::Volume => {
            let (name, rest) = value.split_once(':').unwrap_or(("", value));
            let (target, flags) = rest.split_once(':').unwrap_or((rest, ""));
            let source = NamedVolume { name: name.into(), ..NamedVolume::default() };
            parse_volume(source, target, flags.split(','))?
        }
        Flag::Mount => parse_mount(value)?,
        Flag::SeedVolume => {
            let (name, target) = value.split_once(':').ok_or("requires VOLUME:PATH")?;
            Setting::SeedVolume(name.into(), mount_point(target)?)
        }
        Flag::VolumeDriver => Setting::VolumeDriver(value.into()),
        _ => return Ok(None),
    }))
}

/// The filesystem that a volume of the local driver mounts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LocalMount<'a> {
    pub kind: &'a str,
    pub device: &'a str,
    /// Separated by commas, as for mount(8).
    pub options: &'a str,
}

impl<'a> LocalMount<'a> {
    /// Parses the driver's options, if there are any. Other types, such as `overlay`, could expose the agent's directories.
    pub fn parse(
        options: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> Result<Option<Self>, String> {
        let mut parsed: Option<Self> = None;
        for (key, value) in options {
            let mount = parsed.get_or_insert_default();
            match key {
                "type" => mount.kind = value,
                "device" => mount.device = value,
                "o" => mount.options = value,
                _ => {
                    return Err(
                        "the local driver supports only the 'driver_options' type, device and o"
                            .into(),
                    );
                }
            }
        }
        if parsed.is_some_and(|it| {
            it.device.is_empty() || !["nfs", "nfs4", "cifs", "tmpfs"].contains(&it.kind)
        }) {
            return Err("the local driver's 'driver_options' require a device, and the type nfs, nfs4, cifs or tmpfs".into());
        }
        Ok(parsed)
    }
}

/// Checks a named volume. The agent uses the names of the volume and its driver as file names.
pub fn check_volume<'a>(
    name: &str,
    driver: &str,
    options: impl Iterator<Item = (&'a str, &'a str)>,
) -> Result<(), String> {
    let check = |name: &str, allows_slash: bool| {
        let is_valid = name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.chars().all(|letter| letter.is_ascii_graphic())
            && (allows_slash || !name.contains('/'));
        if is_valid { Ok(()) } else { Err(format!("invalid name '{name}'")) }
    };
    match driver {
        "" | "local" => LocalMount::parse(options).and(check(name, false)),
        _ => check(driver, false).and(check(name, true)),
    }
}

fn mount_point(text: &str) -> Parsed<PathBuf> {
    let path = PathBuf::from(text);
    let has_parent_step = path.components().any(|part| part == Component::ParentDir);
    if !path.is_absolute()
        || has_parent_step
        || path.parent().is_none()
        || path.starts_with("/proc")
    {
        return Err("requires an absolute path other than '/', without '..', outside /proc".into());
    }
    Ok(path)
}

/// An absolute name is a path of the host, and an empty one requests an anonymous volume.
fn parse_volume<'a>(
    mut source: NamedVolume,
    target: &str,
    flags: impl Iterator<Item = &'a str>,
) -> Parsed<Setting> {
    let (path, is_bind) = (mount_point(target)?, source.name.starts_with('/'));
    let (mut is_read_only, mut is_shared, mut unsupported_option) = (false, false, None);
    for flag in flags.filter(|flag| !HARMLESS_OPTIONS.contains(flag)) {
        match flag {
            "ro" if !source.name.is_empty() => is_read_only = true,
            "shared" | "rshared" if is_bind => is_shared = true,
            "nocopy" if !source.name.is_empty() => source.no_copy = true,
            // Docker judges the rest of a mount that only it can run.
            _ if unsupported_option.is_some() => {}
            _ if flag.starts_with("bind-") || flag.starts_with("volume-") => {
                unsupported_option = Some(flag.to_owned());
            }
            _ => return Err(format!("has the invalid option '{flag}'").into()),
        }
    }
    let volume = |source| Mount::Volume(Volume { source, target: target.into(), is_read_only });
    let mount = if source.name.is_empty() {
        Mount::Anonymous(path)
    } else if is_bind {
        volume(VolumeSource::Host(HostPath { path: source.name, is_shared }))
    } else {
        volume(VolumeSource::Named(source))
    };
    Ok(Setting::Mount { mount: Box::new(mount), unsupported_option })
}

fn parse_tmpfs<'a>(target: &str, flags: impl Iterator<Item = &'a str>) -> Parsed<Setting> {
    let path = mount_point(target)?;
    if path.starts_with(SANDBOX) {
        return Err("cannot mount a tmpfs in the sandbox".into());
    }
    let mut tmpfs = Tmpfs { has_no_programs: true, ..Tmpfs::default() };
    let mut unsupported_option = None;
    let id = |text| integer(text, 0..=u32::MAX.into()).map(|id| Some(id as u32));
    for flag in flags {
        match flag.split_once('=').unwrap_or((flag, "")) {
            ("size" | "tmpfs-size", text) => tmpfs.size_bytes = Some(size(text)? as u64),
            ("mode" | "tmpfs-mode", text) => {
                tmpfs.mode =
                    Some(u32::from_str_radix(text, 8).map_err(|_| "requires an octal mode")?);
            }
            ("uid", text) => tmpfs.user = id(text)?,
            ("gid", text) => tmpfs.group = id(text)?,
            ("exec" | "noexec", "") => tmpfs.has_no_programs = flag != "exec",
            ("" | "rw" | "nosuid" | "nodev" | "noatime" | "relatime", "") => {}
            _ => {
                unsupported_option = Some(flag.to_owned());
                break;
            }
        }
    }
    if tmpfs.size_bytes == Some(0) && unsupported_option.is_none() {
        return Err("requires a size above 0".into());
    }
    Ok(Setting::Mount { mount: Box::new(Mount::Tmpfs(path, tmpfs)), unsupported_option })
}

/// Parses the comma-separated `KEY=VALUE` fields of `mount`.
fn parse_mount(text: &str) -> Parsed<Setting> {
    let (mut kind, mut source, mut target, mut flags) =
        ("volume", NamedVolume::default(), "", Vec::new());
    for field in text.split(',') {
        let (key, value) = field.split_once('=').unwrap_or((field, ""));
        match key {
            "type" => kind = value,
            "source" | "src" => source.name = value.into(),
            "target" | "destination" | "dst" => target = value,
            "readonly" | "ro" => flags.extend(boolean(value)?.then_some("ro")),
            "volume-nocopy" => flags.extend(boolean(value)?.then_some("nocopy")),
            "bind-propagation" | "consistency" => flags.push(value),
            "volume-driver" => source.driver = Some(value.into()),
            "volume-opt" => {
                let (key, value) = value.split_once('=').unwrap_or((value, ""));
                source.driver_options.push((key.into(), value.into()));
            }
            "volume-label" => {}
            _ => flags.push(field),
        }
    }
    if source.name.is_empty() && source != NamedVolume::default() {
        return Err("requires a source for a volume with a driver or options".into());
    }
    match (kind, source.name.starts_with('/')) {
        ("tmpfs", false) => parse_tmpfs(target, flags.into_iter()),
        ("bind", true) | ("volume", false) => parse_volume(source, target, flags.into_iter()),
        _ => Err(
            "requires type bind with an absolute source, type volume with a name, or type tmpfs"
                .into(),
        ),
    }
}
