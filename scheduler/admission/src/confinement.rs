//! The templates that reach nothing outside their namespace. Members may define only those.
//!
//! The rules list what is allowed, and name every field, so that a new one does not compile without a decision. The
//! agent adds Docker's isolation to such a task, on either runtime.

use docker_options::{Flag, LogDriver, Namespace, Options, capability_names};
use platform_state::images::{REGISTRY, Reference, namespace_of};
use platform_state::namespaces::{ShareMode, prefix_of};
use scheduler_core::template::{
    Container, ExternalVolume, Image, IpcMode, Linux, Mount, MountSource, Network, Parameter,
    PortReference, Probe, Template, Vantage, Variable,
};

use crate::context::Context;

/// Docker's default capabilities, apart from `NET_RAW` and `MKNOD`.
const CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE \
    SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";
/// The resource limits that give no advantage over other containers.
const ULIMITS: &str = "core fsize nofile nproc stack";

/// Returns the first thing outside the namespace that a template reaches, with the remedy.
pub(crate) fn check(
    context: Context<'_>,
    namespace: &str,
    template: &Template,
) -> Result<(), String> {
    // Routes lead only to its own instances, and a host name belongs to one namespace.
    let Template { containers, pod, network, volumes: _, routes: _ } = template;
    containers.iter().try_for_each(|it| check_container(namespace, template, it))?;
    pod.iter().try_for_each(|it| check_linux(it.linux.as_ref()))?;
    check_shares(context, namespace, template)?;
    check_network(context, network)
}

/// Checks that each mounted path of the host is one of the namespace's shared directories.
pub(crate) fn check_shares(
    context: Context<'_>,
    namespace: &str,
    template: &Template,
) -> Result<(), String> {
    for mount in template.containers.iter().flat_map(|it| &it.mounts) {
        if let MountSource::Host(path) = &mount.source
            && path.starts_with('/')
        {
            let mode = context.state.platform.namespaces.share_of(namespace, path).ok_or(
                "it mounts a path of the host; use a persistent volume, or exactly a directory that \
                 an administrator has granted with `mesolith namespace share`",
            )?;
            let is_allowed = mount.read_only || mode == ShareMode::ReadWrite;
            require(is_allowed, "the directory is shared read-only; mount it with :ro")?;
        }
    }
    Ok(())
}

/// Returns whether a namespace may have a port on the hosts. The others are privileged, or by default those of masters
/// and agents, of the cluster network's tunnels, and of tasks on the host network.
pub(crate) fn is_free_port(port: u16) -> bool {
    !matches!(port, 0..1024 | 5050..=5053 | 8473 | 31000..=32000 | 51873)
}

fn require(is_met: bool, cause: &str) -> Result<(), String> {
    if is_met { Ok(()) } else { Err(cause.to_owned()) }
}

fn is_listed(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|it| it == word)
}

/// Only the cluster network separates namespaces, so the bridge is allowed only without it.
fn check_network(context: Context<'_>, network: &Network) -> Result<(), String> {
    match network {
        Network::Cluster(it) if it.published.iter().any(|it| context.is_offered_port(it.port)) => {
            Err("it publishes a port that agents offer to tasks; publish another".into())
        }
        Network::Cluster(it) => require(
            it.published.iter().all(|it| is_free_port(it.port)),
            "it publishes a port below 1024, or one that the hosts need; publish another, or give it a host name",
        ),
        Network::Named(all) if all.iter().all(|it| it.name == "none" && it.labels.is_empty()) => {
            Ok(())
        }
        _ if context.has_network() => {
            Err("it is not on the cluster network; name no other network".into())
        }
        Network::Bridge { labels } => require(labels.is_empty(), "its network has labels"),
        _ => Err("it uses the host network or a named network; use the bridge".into()),
    }
}

fn check_container(
    namespace: &str,
    template: &Template,
    container: &Container,
) -> Result<(), String> {
    let Container {
        image,
        artifacts,
        environment,
        mounts,
        health_checks,
        linux,
        // These reach only the container, or resources that are allocated to it.
        name: _,
        command: _,
        default_arguments: _,
        user: _,
        resources: _,
        limits: _,
        labels: _,
        ports: _,
        readiness_checks: _,
        post_start: _,
        pre_stop: _,
        expands_hostname: _,
        prints_digest: _,
        kill_grace_period: _,
        tty: _,
    } = container;
    let image = image.as_deref();
    check_image(namespace, image.ok_or("it runs on the host filesystem; give it an image")?)?;
    require(
        artifacts.is_empty(),
        "the agent would fetch its URIs with the host's files and network; download them in the container",
    )?;
    for variable in environment.values() {
        if let Variable::Secret { secret } = variable {
            check_secret(namespace, secret)?;
        }
    }
    mounts.iter().try_for_each(|it| check_mount(namespace, template, it))?;
    let probes_host = health_checks.iter().any(|it| match &it.probe {
        Probe::Http { port, from, .. } | Probe::Tcp { port, from, .. } => {
            *from == Vantage::Client && matches!(port, PortReference::Number(_))
        }
        Probe::Command(_) | Probe::Image { .. } => false,
    });
    require(!probes_host, "a health check connects to a port of the host; use the port's index")?;
    check_linux(linux.as_ref())
}

fn check_image(namespace: &str, image: &Image) -> Result<(), String> {
    let Image { name, runtime: _, force_pull: _, pull_secret, privileged, parameters } = image;
    require(!privileged, "it is privileged")?;
    if Reference::of_image(name).is_some_and(|it| namespace_of(it.repository) != namespace) {
        return Err(format!(
            "it names a pushed image that does not start with {REGISTRY}/{namespace}/"
        ));
    }
    pull_secret.iter().try_for_each(|it| check_secret(namespace, it))?;
    match parameters.iter().find(|it| !is_harmless(it)) {
        Some(it) => Err(format!("the Docker parameter {:.64?} can reach the host", it.key)),
        None => Ok(()),
    }
}

fn is_harmless(Parameter { key, value }: &Parameter) -> bool {
    let Some(flag) = Flag::parse(key) else { return false };
    let Ok(Options { process, security, sysctls, logging, .. }) = Options::of(flag, value) else {
        return flag.is_local();
    };
    match flag {
        // Without a value, a variable would come from the agent's environment.
        Flag::Env => !process.variables.is_empty(),
        // Without a source, the volume is anonymous.
        Flag::Volume => !value.contains(':'),
        Flag::CapAdd => {
            capability_names(security.cap_add).all(|name| is_listed(CAPABILITIES, name))
        }
        Flag::Ulimit => process.ulimits.iter().all(|limit| is_listed(ULIMITS, &limit.name)),
        Flag::Sysctl => sysctls.iter().all(|sysctl| sysctl.namespace == Namespace::Network),
        // Another spelling would become confined, which restarts its instances.
        Flag::SecurityOpt => {
            value.trim_end_matches("true").trim_end_matches([':', '=']) == "no-new-privileges"
        }
        Flag::LogDriver => matches!(logging.driver, LogDriver::Sandbox | LogDriver::None),
        Flag::LogOpt => logging.option("max-size").or(logging.option("max-file")).is_some(),
        _ => flag.is_local(),
    }
}

fn check_secret(namespace: &str, name: &str) -> Result<(), String> {
    if prefix_of(name) == namespace && name.trim_matches('/').contains('/') && !climbs(name) {
        return Ok(());
    }
    Err(format!("it refers to a secret whose name does not start with {namespace}/"))
}

fn climbs(path: &str) -> bool {
    path.split('/').any(|it| it == "..")
}

fn check_mount(namespace: &str, template: &Template, mount: &Mount) -> Result<(), String> {
    match &mount.source {
        MountSource::Host(path) => require(
            // `check_shares` decides about absolute paths.
            path.starts_with('/')
                || template.volumes.iter().any(|it| mount.shows(it)) && !climbs(path),
            "it mounts a path of the host; use a persistent volume",
        ),
        MountSource::Secret(name) => check_secret(namespace, name),
        MountSource::External(ExternalVolume { name, driver, options, size, shared: _ }) => {
            let is_own = name.split_once('_').is_some_and(|(prefix, _)| prefix == namespace);
            if driver == "local"
                && is_own
                && !name.contains('/')
                && options.is_empty()
                && size.is_none()
            {
                return Ok(());
            }
            Err(format!(
                "an external volume must have the driver local, no options, and a name that starts with {namespace}_"
            ))
        }
        MountSource::Volume(_)
        | MountSource::Group(_)
        | MountSource::Scratch(_)
        | MountSource::File(_)
        | MountSource::Directory(_) => Ok(()),
    }
}

fn check_linux(linux: Option<&Linux>) -> Result<(), String> {
    let Some(Linux { seccomp, ipc }) = linux else { return Ok(()) };
    require(seccomp.is_none(), "it replaces the seccomp profile")?;
    require(ipc.is_none_or(|it| it.mode == IpcMode::Private), "it shares an IPC namespace")
}
