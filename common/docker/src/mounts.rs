//! Parses the `volume`, `mount` and `tmpfs` parameters.

use std::collections::BTreeMap;
use std::path::{Component, PathBuf};

use serde::{Deserialize, Serialize};

use crate::flag::Flag;
use crate::values::{Error, Parsed, boolean, integer, size};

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
    /// Mount points of named volumes that do not receive the image's files.
    pub no_copy: Vec<String>,
    /// The persistent volumes that receive the image's files and keep their owner, by their path in the sandbox, each
    /// with its directory in the image.
    pub seeded_volumes: BTreeMap<String, PathBuf>,
}

/// A named volume, or a bind mount if the name is an absolute path.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Volume {
    pub name: String,
    pub driver: Option<String>,
    pub driver_options: Vec<(String, String)>,
    pub target: String,
    pub is_read_only: bool,
    /// Whether mounts propagate to the host.
    pub is_shared: bool,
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
    pub(crate) fn add(&mut self, flag: Flag, value: &str) -> Parsed<()> {
        match flag {
            Flag::ReadOnly => self.is_read_only = boolean(value)?,
            Flag::ShmSize => self.shm_bytes = Some(size(value)? as u64).filter(|bytes| *bytes > 0),
            Flag::Tmpfs => {
                let (target, flags) = value.split_once(':').unwrap_or((value, ""));
                add_tmpfs(self, target, flags.split(','))?;
            }
            Flag::Volume => {
                let (name, rest) = value.split_once(':').unwrap_or(("", value));
                let (target, flags) = rest.split_once(':').unwrap_or((rest, ""));
                let source = Volume { name: name.into(), ..Volume::default() };
                add_volume(self, source, target, flags.split(','))?;
            }
            Flag::Mount => add_mount(self, value)?,
            Flag::SeedVolume => {
                let (name, target) = value.split_once(':').ok_or("requires VOLUME:PATH")?;
                self.seeded_volumes.entry(name.into()).or_insert(mount_point(target)?);
            }
            Flag::VolumeDriver => self.default_driver = Some(value.into()),
            _ => {}
        }
        Ok(())
    }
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

fn add_volume<'a>(
    options: &mut MountOptions,
    mut source: Volume,
    target: &str,
    flags: impl Iterator<Item = &'a str>,
) -> Parsed<()> {
    let (path, is_bind) = (mount_point(target)?, source.name.starts_with('/'));
    for flag in flags.filter(|flag| !HARMLESS_OPTIONS.contains(flag)) {
        match flag {
            "ro" if !source.name.is_empty() => source.is_read_only = true,
            "shared" | "rshared" if is_bind => source.is_shared = true,
            "nocopy" if !source.name.is_empty() => options.no_copy.push(target.into()),
            _ if flag.starts_with("bind-") || flag.starts_with("volume-") => {
                return Err(unsupported(flag));
            }
            _ => return Err(format!("has the invalid option '{flag}'").into()),
        }
    }
    if source.name.is_empty() {
        options.anonymous_volumes.push(path);
    } else {
        options.volumes.push(Volume { target: target.into(), ..source });
    }
    Ok(())
}

fn add_tmpfs<'a>(
    options: &mut MountOptions,
    target: &str,
    flags: impl Iterator<Item = &'a str>,
) -> Parsed<()> {
    let path = mount_point(target)?;
    if path.starts_with(SANDBOX) {
        return Err("cannot mount a tmpfs in the sandbox".into());
    }
    if options.tmpfs.len() == TMPFS_MAX {
        return Err(format!("exceeds the maximum of {TMPFS_MAX} tmpfs mounts").into());
    }
    let mut tmpfs = Tmpfs { has_no_programs: true, ..Tmpfs::default() };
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
            _ => return Err(unsupported(flag)),
        }
    }
    if tmpfs.size_bytes == Some(0) {
        return Err("requires a size above 0".into());
    }
    options.tmpfs.push((path, tmpfs));
    options.tmpfs.sort_by(|(one, _), (other, _)| one.cmp(other));
    Ok(())
}

/// Parses the comma-separated `KEY=VALUE` fields of `mount`.
fn add_mount(options: &mut MountOptions, text: &str) -> Parsed<()> {
    let (mut kind, mut source, mut target, mut flags) =
        ("volume", Volume::default(), "", Vec::new());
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
    if source.name.is_empty() && source != Volume::default() {
        return Err("requires a source for a volume with a driver or options".into());
    }
    match (kind, source.name.starts_with('/')) {
        ("tmpfs", false) => add_tmpfs(options, target, flags.into_iter()),
        ("bind", true) | ("volume", false) => {
            add_volume(options, source, target, flags.into_iter())
        }
        _ => Err(
            "requires type bind with an absolute source, type volume with a name, or type tmpfs"
                .into(),
        ),
    }
}

fn unsupported(option: &str) -> Error {
    Error::Unsupported(format!("has the unsupported option '{option}'"))
}
