//! The conditions that a template must meet, whichever format it came from.
//!
//! Errors name a field of the typed definition, such as `template/containers(0)/command`.

use std::collections::{BTreeMap, BTreeSet};

use platform_state::secrets::is_digest;
use scheduler_core::model::Path;
use scheduler_core::services::DEPENDENCIES_MAX;
use scheduler_core::template::{
    Amount, Command, Container, File, Lifecycle, Limit, Limits, MountSource, Network,
    PortReference, Probe, Restart, Runtime, Template, Variable,
};
use task_checks::CHECKS_MAX;

use crate::definition::Update;
use crate::schema::ITEMS_MAX;

/// The maximum number of containers in a pod.
const CONTAINERS_MAX: usize = 64;
const SCRATCH_BYTES_MAX: usize = 4096;
/// The maximum length of the name of a container or volume.
const NAME_BYTES_MAX: usize = 63;
/// The maximum number of routes of a service.
const ROUTES_MAX: usize = 100;
/// The maximum length of the `Host` header of a health check.
const HOST_BYTES_MAX: usize = 255;
/// The maximum lengths of the path of an uploaded file, and of each name in it.
const PATH_BYTES_MAX: usize = 1024;
const FILE_NAME_BYTES_MAX: usize = 255;
const MODE_MAX: u32 = 0o777;
const DIRECTORY_MODE_MAX: u32 = 0o7777;
const GPUS_MAX: u32 = 1024;
const VOLUME_MB_MAX: u64 = 1 << 40;

/// Receives the path of a field and what is wrong with it.
pub(crate) type Errors<'a> = &'a mut dyn FnMut(&str, &str);

pub(crate) fn check(template: &Template, errors: Errors<'_>) {
    let error = &mut |field: &str, cause: &str| errors(&format!("template/{field}"), cause);
    let maximum = if template.pod.is_some() { CONTAINERS_MAX } else { 1 };
    if !(1..=maximum).contains(&template.containers.len()) {
        return error("containers", &format!("must have 1 to {maximum} items"));
    }
    check_names(template, error);
    check_network(template, error);
    check_ports(template, error);
    check_volumes(template, error);
    check_routes(template, error);
    for (index, container) in template.containers.iter().enumerate() {
        let error =
            &mut |field: &str, cause: &str| error(&format!("containers({index})/{field}"), cause);
        check_sizes(container, error);
        check_command(template, container, error);
        check_resources(container, error);
        check_mounts(template, container, error);
        check_files(container, error);
        check_probes(template, container, error);
        check_hooks(container, error);
    }
}

/// Returns whether a text can be part of a task id or a host name.
fn is_label(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && !name.contains(['/', '.'])
        && name.parse::<Path>().is_ok_and(|it| !it.is_root())
}

fn check_names(template: &Template, error: Errors<'_>) {
    let mut names = BTreeSet::new();
    for (index, container) in template.containers.iter().enumerate() {
        let field = format!("containers({index})/name");
        match (&container.name, &template.pod) {
            (None, None) => {}
            (Some(_), None) => error(&field, "is allowed only in a pod"),
            (Some(name), Some(_)) if is_label(name) && names.insert(name) => {}
            (_, Some(_)) => error(
                &field,
                &format!(
                    "must be unique, and at most {NAME_BYTES_MAX} lowercase letters, digits and hyphens"
                ),
            ),
        }
    }
}

fn check_network(template: &Template, error: Errors<'_>) {
    let Network::Named(networks) = &template.network else { return };
    if !(1..=ITEMS_MAX).contains(&networks.len()) || networks.iter().any(|it| it.name.is_empty()) {
        error("network", "must name at least one network");
    } else if networks.len() > 1 && template.containers.iter().any(Container::is_docker) {
        error("network", "a DOCKER container can join only one network");
    }
}

fn check_ports(template: &Template, error: Errors<'_>) {
    let (mut names, mut hosts, mut services) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let is_name = |name: &str| {
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    };
    for (task, container) in template.containers.iter().enumerate() {
        for (index, port) in container.ports.iter().enumerate() {
            let field = format!("containers({task})/ports({index})");
            if port.name.as_ref().is_some_and(|it| !is_name(it) || !names.insert(it)) {
                let cause = "must be unique, and consist of letters, digits and hyphens";
                error(&format!("{field}/name"), cause);
            }
            if port.host.is_some_and(|it| it != 0 && !hosts.insert(it))
                || port.service.is_some_and(|it| it != 0 && !services.insert(it))
            {
                error(&field, "repeats an earlier port");
            }
            if port.host.is_none() && port.container.is_none() && template.pod.is_some() {
                error(&field, "must have a container port or a host port");
            } else if port.container.is_some() && template.network == Network::Host {
                error(&field, "cannot have a container port on the host network");
            }
            if port.service.is_some() && template.pod.is_some() {
                error(&field, "cannot have a service port in a pod");
            }
            if port.protocols.iter().any(|it| !is_name(it) || it.len() > NAME_BYTES_MAX) {
                error(&format!("{field}/protocols"), "must be names such as tcp, udp or http");
            }
        }
    }
}

fn check_routes(template: &Template, error: Errors<'_>) {
    if template.routes.len() > ROUTES_MAX {
        return error("routes", &format!("must have at most {ROUTES_MAX} items"));
    }
    let mut seen = BTreeSet::new();
    for (index, route) in template.routes.iter().enumerate() {
        if let Err((field, cause)) = route.check() {
            error(&format!("routes({index})/{field}"), cause);
        } else if !seen.insert((&route.host, route.prefix())) {
            error(&format!("routes({index})"), "repeats the host and path of an earlier route");
        } else if route.redirect.is_some() {
            if route.port.is_some() {
                error(&format!("routes({index})/port"), "cannot be combined with a redirect");
            }
        } else if let Some((_, port)) =
            template.routed_port(route).and_then(|it| template.ports().nth(it))
        {
            if port.host.is_none() && matches!(template.network, Network::Bridge { .. }) {
                let cause = "needs a host port, because other hosts cannot reach an agent's bridge";
                error(&format!("routes({index})/port"), cause);
            }
        } else {
            error(&format!("routes({index})/port"), "must refer to a declared TCP port");
        }
    }
}

fn is_authority(text: &str) -> bool {
    (1..=HOST_BYTES_MAX).contains(&text.len())
        && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._:[]".contains(&it))
}

fn is_plain(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && !name.starts_with('.')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}

/// Checks that a service or job mounts only the volumes of its own group.
pub(crate) fn check_group(name: &str, template: &Template, error: Errors<'_>) {
    if !template.has_group_volumes() {
        return;
    }
    let group = match name.strip_prefix('/') {
        Some(path) => path.rsplit_once('/').map(|(it, _)| format!("/{it}")),
        None => name.rsplit_once('.').map(|(it, _)| format!("/{}", it.replace('.', "/"))),
    };
    let group = group.filter(|it| it.parse::<Path>().is_ok_and(|path| path.as_str() == it));
    if template.group_volumes().any(|it| Some(&it.group) != group.as_ref()) {
        let cause = "a group volume must name the group of its service, such as /shop for /shop/db \
                     and for the job shop.backup";
        error("template", cause);
    } else if !template.volumes.is_empty() {
        error("template", "cannot have both group volumes and volumes of its own");
    }
}

/// Checks the restart policy and the prerequisites of a service.
pub(crate) fn check_lifecycle(
    lifecycle: &Lifecycle,
    template: &Template,
    update: Update,
    error: Errors<'_>,
) {
    let Lifecycle {
        restart,
        retries,
        step,
        waits_for,
        rollback: _,
        monitor,
        keeps_containers,
        scratch,
        homes,
        stopped,
        stop_timeout,
        autoscale: _,
    } = lifecycle;
    if *keeps_containers && template.pod.is_some() {
        error("lifecycle/keepsContainers", "is not supported in a pod");
    }
    if !keeps_containers && (*stopped || !scratch.is_empty() || homes.is_some()) {
        error("lifecycle/keepsContainers", "is required by scratch, homes and stopped");
    }
    if homes
        .as_ref()
        .is_some_and(|all| all.len() > ITEMS_MAX || all.iter().any(|it| it.len() > PATH_BYTES_MAX))
    {
        error("lifecycle/homes", &format!("must be at most {ITEMS_MAX} hostnames"));
    }
    if stop_timeout.is_some() && !stopped {
        error("lifecycle/stopTimeout", "requires stopped");
    }
    if scratch.iter().any(|path| !path.starts_with('/'))
        || scratch.concat().len() > SCRATCH_BYTES_MAX
    {
        error(
            "lifecycle/scratch",
            &format!("must be absolute paths of at most {SCRATCH_BYTES_MAX} bytes in all"),
        );
    }
    if update.auto_rollback
        && update.deadline.is_none()
        && monitor.is_none()
        && *restart != Restart::Never
        && retries.is_none()
    {
        error("update/autoRollback", "requires a deadline");
    }
    if *restart != Restart::Always && (template.pod.is_some() || !template.volumes.is_empty()) {
        error("lifecycle/restart", "must be always in a pod, and with volumes of its own");
    }
    if retries.is_some() && *restart != Restart::OnFailure {
        error("lifecycle/retries", "requires the policy onFailure");
    }
    if *step && (*restart == Restart::Always || update.canaries > 0) {
        error("lifecycle/step", "requires the policy onFailure or never, and no canaries");
    }
    if template.network.joined().is_some_and(|name| waits_for.iter().all(|it| it.service != name)) {
        error("lifecycle/waitsFor", "must name the service whose network it joins");
    }
    if waits_for.len() > DEPENDENCIES_MAX || waits_for.iter().any(|it| !is_name(&it.service)) {
        let cause = format!("must name at most {DEPENDENCIES_MAX} services, without their group");
        error("lifecycle/waitsFor", &cause);
    }
}

/// Returns whether a text is one segment of an id.
fn is_name(text: &str) -> bool {
    text.split('.').all(is_label)
}

fn check_volumes(template: &Template, error: Errors<'_>) {
    let mut names = BTreeSet::new();
    for (index, volume) in template.volumes.iter().enumerate() {
        let (name, field) = (&volume.name, format!("volumes({index})"));
        if !is_plain(name) || !names.insert(name) {
            error(&field, "a persistent volume needs a unique, plain name such as \"data\"");
        }
        if [volume.size].iter().chain(&volume.max_size).any(|it| !(1..=VOLUME_MB_MAX).contains(it))
        {
            error(&field, &format!("its size must be from 1 to {VOLUME_MB_MAX} MB"));
        }
    }
}

fn check_sizes(container: &Container, error: Errors<'_>) {
    let lists = [
        ("ports", container.ports.len()),
        ("mounts", container.mounts.len()),
        ("artifacts", container.artifacts.len()),
    ];
    for (field, _) in lists.into_iter().filter(|(_, count)| *count > ITEMS_MAX) {
        error(field, &format!("must have at most {ITEMS_MAX} items"));
    }
}

fn check_command(template: &Template, container: &Container, error: Errors<'_>) {
    let is_missing = match &container.command {
        Command::Shell(text) | Command::Exec { program: text, .. } => text.is_empty(),
        Command::Entrypoint(_) => container.image.is_none(),
    };
    if is_missing {
        error("command", "a command, an argument list or an image is required");
    }
    if container.user.as_deref() == Some("") {
        error("user", "must not be empty");
    }
    for (name, value) in &container.environment {
        if name.is_empty() || name.contains('=') {
            error(&format!("environment/{name}"), "the name must not be empty or contain '='");
        } else if matches!(value, Variable::Secret { secret } if secret.is_empty()) {
            error(&format!("environment/{name}"), "must refer to a secret");
        }
    }
    let Some(image) = &container.image else { return };
    if image.name.is_empty() {
        error("image/name", "must not be empty");
    }
    if image.pull_secret.as_deref() == Some("") {
        error("image/pullSecret", "must refer to a secret");
    }
    match image.runtime {
        Runtime::Mesos if image.privileged || !image.parameters.is_empty() => {
            error("image", "privileged and parameters require type DOCKER");
        }
        Runtime::Docker if template.pod.is_some() => error("image", "a pod requires type MESOS"),
        _ => {}
    }
}

fn check_resources(container: &Container, error: Errors<'_>) {
    let (resources, none) = (container.resources, Amount::default());
    if resources.cpus == none && resources.mem == none {
        error("resources/cpus", "cpus or mem must be at least 0.001");
    }
    if resources.gpus > GPUS_MAX {
        error("resources/gpus", &format!("must be at most {GPUS_MAX}"));
    }
    for (name, limit) in container.limits.into_iter().flat_map(Limits::named) {
        let requested = if name == "cpus" { resources.cpus } else { resources.mem };
        if requested == none || matches!(limit, Limit::AtMost(it) if it < requested) {
            let cause = "must be at least the requested amount, which must not be 0";
            error(&format!("limits/{name}"), cause);
        }
    }
}

fn check_mounts(template: &Template, container: &Container, error: Errors<'_>) {
    // Outside a pod, the persistent volumes are in the task's own sandbox.
    let volumes = template.volumes.iter().filter(|_| template.pod.is_none());
    let mut paths: BTreeSet<&String> = volumes.map(|it| &it.name).collect();
    for (index, mount) in container.mounts.iter().enumerate() {
        let field = format!("mounts({index})");
        if mount.path.is_empty() || !paths.insert(&mount.path) {
            error(&field, "its path in the container must be unique and not empty");
        }
        match &mount.source {
            MountSource::Volume(name) if template.volumes.iter().all(|it| it.name != *name) => {
                error(&field, "must name a persistent volume of the template");
            }
            MountSource::Scratch(name) if !is_label(name) => {
                error(&field, "its name must consist of lowercase letters, digits and hyphens");
            }
            MountSource::Secret(name) if name.is_empty() => error(&field, "must refer to a secret"),
            MountSource::External(volume) if volume.driver.is_empty() => {
                error(&field, "an external volume must name its driver");
            }
            MountSource::Group(_) if !container.is_docker() || !mount.path.starts_with('/') => {
                error(&field, "a group volume requires the runtime docker, and an absolute path");
            }
            MountSource::Group(it)
                if !is_plain(&it.name) || !(1..=VOLUME_MB_MAX).contains(&it.size) =>
            {
                error(
                    &field,
                    "a group volume needs a plain name such as \"data\", and a size in MB",
                );
            }
            MountSource::Group(it) if !it.seed.is_empty() && !it.no_copy => {
                error(&field, "a seed requires noCopy");
            }
            _ => {}
        }
    }
}

fn is_relative(path: &str) -> bool {
    path.len() <= PATH_BYTES_MAX
        && !path.contains('\0')
        && path
            .split('/')
            .all(|it| !matches!(it, "" | "." | "..") && it.len() <= FILE_NAME_BYTES_MAX)
}

/// Checks files with metadata. None is below a symlink, so an agent that writes them follows none.
fn check_tree(files: &BTreeMap<String, File>, is_seed: bool) -> Result<(), &'static str> {
    let root = files.get("").filter(|it| it.is_directory() || !is_seed && it.link().is_none());
    root.ok_or("the empty path must be a directory or, outside a seed, a regular file")?;
    if files.len() > 2 * ITEMS_MAX + 1 {
        return Err("it has too many files and directories");
    }
    for (path, file) in files {
        let parent = files.get(path.rsplit_once('/').map_or("", |(parent, _)| parent));
        let is_target = |it: &str| (1..=PATH_BYTES_MAX).contains(&it.len()) && !it.contains('\0');
        if !(path.is_empty() || is_relative(path) && parent.is_some_and(File::is_directory)) {
            return Err("each path must be relative, and in a listed directory");
        } else if file.metadata.is_none() || file.mode > DIRECTORY_MODE_MAX {
            return Err("each entry must have metadata and a valid mode");
        } else if file.link().is_some_and(|it| !is_target(it) || !file.digest.is_empty()) {
            return Err("a symlink must have a valid target, and no digest");
        }
    }
    Ok(())
}

fn check_files(container: &Container, error: Errors<'_>) {
    for (index, mount) in container.mounts.iter().enumerate() {
        let mut error = |cause: &str| error(&format!("mounts({index})"), cause);
        let is_single = matches!(mount.source, MountSource::Secret(_) | MountSource::File(_));
        if mount.mode.is_some_and(|it| !is_single || it > MODE_MAX) {
            error("only a secret or a single file has a mode, which must be at most 511 (0o777)");
        }
        if mount.is_uploaded() && !is_relative(mount.path.strip_prefix('/').unwrap_or(&mount.path))
        {
            error("its path must not be '/', end with a slash, or contain '.' or '..'");
        }
        if mount.files().any(|(_, digest, mode)| !is_digest(digest) || mode > MODE_MAX) {
            error(
                "a file must have a SHA-256 hash in lowercase hexadecimal, and a mode of at most 511 (0o777)",
            );
        }
        if let MountSource::Group(volume) = &mount.source {
            if volume.subpath.as_deref().is_some_and(|it| !is_relative(it)) {
                error("its subpath must be relative, without '.' and '..'");
            }
            if volume.subpath.is_some() && !volume.seed.is_empty() && !mount.has_metadata() {
                error("with a subpath, its seed must have metadata");
            }
            if [&volume.origin, &volume.host, &volume.checkout]
                .into_iter()
                .flatten()
                .any(|it| it.len() > PATH_BYTES_MAX)
            {
                error(&format!(
                    "its origin, host and checkout must have at most {PATH_BYTES_MAX} bytes"
                ));
            }
        }
        let Some(files) = mount.entries() else { continue };
        if mount.has_metadata() {
            check_tree(files, !mount.is_uploaded()).unwrap_or_else(error);
            continue;
        }
        let is_below_file =
            |path: &str| path.match_indices('/').any(|(end, _)| files.contains_key(&path[..end]));
        if files.len() > ITEMS_MAX || files.keys().any(|it| !is_relative(it) || is_below_file(it)) {
            error(&format!(
                "must have at most {ITEMS_MAX} files, with relative paths that are not below another file"
            ));
        }
    }
}

fn check_hooks(container: &Container, error: Errors<'_>) {
    for (field, hooks) in [("postStart", &container.post_start), ("preStop", &container.pre_stop)] {
        for (index, hook) in hooks.iter().enumerate() {
            let texts = hook.command.iter().chain(&hook.user).chain(&hook.working_directory);
            let cause = if !container.is_docker() {
                "requires the runtime docker"
            } else if hook.command.first().is_none_or(String::is_empty) {
                "requires a command"
            } else if hook.working_directory.as_ref().is_some_and(|it| !it.starts_with('/')) {
                "its working directory must be absolute"
            } else if hook.environment.keys().any(|it| it.is_empty() || it.contains(['=', '\0'])) {
                "has an invalid variable name"
            } else if texts.chain(hook.environment.values()).any(|it| it.contains('\0')) {
                "must not contain a NUL character"
            } else {
                continue;
            };
            error(&format!("{field}({index})"), cause);
        }
    }
}

fn check_probes(template: &Template, container: &Container, error: Errors<'_>) {
    let lists = [
        ("healthChecks", container.health_checks.len()),
        ("readinessChecks", container.readiness_checks.len()),
    ];
    for (field, _) in lists.into_iter().filter(|(_, count)| *count > CHECKS_MAX) {
        error(field, &format!("must have at most {CHECKS_MAX} items"));
    }
    for (index, check) in container.health_checks.iter().enumerate() {
        let field = |name: &str| format!("healthChecks({index})/probe/{name}");
        match &check.probe {
            Probe::Command(Command::Exec { argv0: Some(_), .. }) => {
                error(&field("command"), "cannot set argv0");
            }
            Probe::Command(Command::Shell(text) | Command::Exec { program: text, .. })
                if !text.is_empty() => {}
            Probe::Command(_) => error(&field("command"), "is required"),
            Probe::Image { .. } if container.image.is_some() => {}
            Probe::Image { .. } => error(&field("image"), "requires an image"),
            Probe::Http { path, .. } if !path.starts_with('/') => {
                error(&field("path"), "must start with '/'");
            }
            Probe::Http { host: Some(host), .. } if !is_authority(host) => {
                error(&field("host"), "must be a host name, with or without a port");
            }
            Probe::Http { port, .. } | Probe::Tcp { port, .. } => {
                if matches!(port, PortReference::Index(it) if *it >= template.ports().count()) {
                    error(&field("port"), "must refer to a declared port");
                }
            }
        }
    }
    for (index, check) in container.readiness_checks.iter().enumerate() {
        if template.pod.is_some() {
            error("readinessChecks", "is not supported in a pod");
        }
        if template.ports().all(|(_, it)| it.name.as_ref() != Some(&check.port)) {
            error(&format!("readinessChecks({index})/port"), "must be the name of a declared port");
        }
        if check.statuses.is_empty() {
            error(&format!("readinessChecks({index})/statuses"), "must not be empty");
        }
        if !check.path.starts_with('/') {
            error(&format!("readinessChecks({index})/path"), "must start with '/'");
        }
    }
}
