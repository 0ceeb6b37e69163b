//! Translates the `volume`, `mount` and `tmpfs` parameters, and Docker's forms of `Volume`.

use std::path::{Component, PathBuf};

use agent_shim::container::filesystem::Tmpfs;
use agent_shim::container::image_root::SANDBOX;
use protocol::v1::container_info::DockerInfo;
use protocol::v1::volume::source::{self, DockerVolume, HostPath};
use protocol::v1::volume::{Mode, Source};
use protocol::v1::{ContainerInfo, MountPropagation, Parameter, Volume, mount_propagation};

use super::DockerOptions;
use super::values::{Parsed, boolean, integer, size};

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

/// Applies a parameter, and returns whether it concerns mounts.
pub(super) fn apply(
    options: &mut DockerOptions,
    info: &mut ContainerInfo,
    key: &str,
    value: &str,
) -> Parsed<bool> {
    match key {
        "read-only" => options.is_read_only = boolean(value)?,
        "shm-size" => options.shm_bytes = Some(size(value)? as u64).filter(|bytes| *bytes > 0),
        "tmpfs" => {
            let (target, flags) = value.split_once(':').unwrap_or((value, ""));
            add_tmpfs(options, target, flags.split(','))?;
        }
        "volume" => {
            let (name, rest) = value.split_once(':').unwrap_or(("", value));
            let (target, flags) = rest.split_once(':').unwrap_or((rest, ""));
            let source = DockerVolume { name: name.into(), ..Default::default() };
            add_volume(options, info, source, target, flags.split(','))?;
        }
        "mount" => add_mount(options, info, value)?,
        "seed-volume" => {
            let (name, target) = value.split_once(':').ok_or("requires VOLUME:PATH")?;
            options.seeded_volumes.entry(name.into()).or_insert(mount_point(target)?);
        }
        // Read by `finish`.
        "volume-driver" => {}
        _ => return Ok(false),
    }
    Ok(true)
}

/// Treats relative host paths as volume names if `DockerInfo.volume_driver` is set.
pub(super) fn name_relative_paths(info: &mut ContainerInfo, driver: &str) {
    for volume in info.volumes.iter_mut().filter(|_| !driver.is_empty()) {
        if let Some(name) = volume.host_path.take_if(|path| !path.starts_with('/')) {
            volume.source = Some(named(DockerVolume { name, ..Default::default() }));
        }
    }
}

/// Fills in the default driver, and turns volumes named by an absolute path into host paths.
pub(super) fn finish(options: &mut DockerOptions, info: &mut ContainerInfo, docker: &DockerInfo) {
    let parameter = docker.parameters.iter().rfind(|it| it.key == "volume-driver");
    let driver = parameter.map_or(docker.volume_driver(), |it| &it.value);
    for source in info.volumes.iter_mut().flat_map(|volume| &mut volume.source) {
        if let Some(volume) = source.docker_volume.take_if(|it| it.name.starts_with('/')) {
            *source = bind(volume.name, false);
        } else if let Some(volume) = &mut source.docker_volume {
            volume.driver.get_or_insert_with(|| driver.into());
        }
    }
    // Parents are mounted first.
    options.tmpfs.sort_by(|(one, _), (other, _)| one.cmp(other));
}

fn named(volume: DockerVolume) -> Source {
    Source {
        r#type: Some(source::Type::DockerVolume.into()),
        docker_volume: Some(volume),
        ..Default::default()
    }
}

fn bind(path: String, is_shared: bool) -> Source {
    let mode = Some(mount_propagation::Mode::Bidirectional.into());
    let host_path =
        Some(HostPath { path, mount_propagation: is_shared.then_some(MountPropagation { mode }) });
    Source { r#type: Some(source::Type::HostPath.into()), host_path, ..Default::default() }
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
    options: &mut DockerOptions,
    info: &mut ContainerInfo,
    source: DockerVolume,
    target: &str,
    flags: impl Iterator<Item = &'a str>,
) -> Parsed<()> {
    let (path, is_bind) = (mount_point(target)?, source.name.starts_with('/'));
    let (mut mode, mut is_shared) = (Mode::Rw, false);
    for flag in flags.filter(|flag| !HARMLESS_OPTIONS.contains(flag)) {
        match flag {
            "ro" if !source.name.is_empty() => mode = Mode::Ro,
            "shared" | "rshared" if is_bind => is_shared = true,
            "nocopy" if !source.name.is_empty() => options.no_copy.push(target.into()),
            _ => return Err(unsupported(flag)),
        }
    }
    if source.name.is_empty() {
        options.anonymous_volumes.push(path);
        return Ok(());
    }
    let source = Some(if is_bind { bind(source.name, is_shared) } else { named(source) });
    info.volumes.push(Volume {
        mode: mode.into(),
        container_path: target.into(),
        source,
        ..Default::default()
    });
    Ok(())
}

fn add_tmpfs<'a>(
    options: &mut DockerOptions,
    target: &str,
    flags: impl Iterator<Item = &'a str>,
) -> Parsed<()> {
    let path = mount_point(target)?;
    if path.starts_with(SANDBOX) {
        return Err("cannot mount a tmpfs in the sandbox".into());
    }
    if options.tmpfs.len() == TMPFS_MAX {
        return Err(format!("exceeds the maximum of {TMPFS_MAX} tmpfs mounts"));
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
    Ok(())
}

/// Parses the comma-separated `KEY=VALUE` fields of `mount`.
fn add_mount(options: &mut DockerOptions, info: &mut ContainerInfo, text: &str) -> Parsed<()> {
    let (mut kind, mut source, mut target, mut flags) =
        ("volume", DockerVolume::default(), "", Vec::new());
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
                let option = Parameter { key: key.into(), value: value.into() };
                source.driver_options.get_or_insert_default().parameter.push(option);
            }
            "volume-label" => {}
            _ => flags.push(field),
        }
    }
    if source.name.is_empty() && source != DockerVolume::default() {
        return Err("requires a source for a volume with a driver or options".into());
    }
    match (kind, source.name.starts_with('/')) {
        ("tmpfs", false) => add_tmpfs(options, target, flags.into_iter()),
        ("bind", true) | ("volume", false) => {
            add_volume(options, info, source, target, flags.into_iter())
        }
        _ => Err(
            "requires type bind with an absolute source, type volume with a name, or type tmpfs"
                .into(),
        ),
    }
}

fn unsupported(option: &str) -> String {
    format!("has the unsupported option '{option}'")
}
