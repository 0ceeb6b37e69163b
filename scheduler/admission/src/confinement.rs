//! The templates that reach nothing outside their namespace. Members may define only those.
//!
//! The rules list what is allowed, and name every field, so that a new one does not compile without a decision. The
//! agent adds Docker's isolation to such a task, on either runtime.

use container_model::{Reach, is_public_file};
use platform_state::images::{REGISTRY, Reference, namespace_of};
use platform_state::namespaces::{ShareMode, prefix_of};
use scheduler_core::template::{
    Container, ExternalVolume, Image, IpcMode, Linux, Mount, MountSource, Network, PortReference,
    Probe, Template, Vantage, Variable, VolumeKind,
};

use crate::context::Context;
use crate::error::{FieldError, Report};
use crate::harmless::reach;

const REMOVE: &str = "remove it, or ask an administrator to deploy it";

/// The examination of one template.
pub(crate) struct Review<'a> {
    context: Context<'a>,
    namespace: &'a str,
    refusals: Report,
    /// Whether it has something with which a stored definition may run unconfined.
    pub(crate) has_concessions: bool,
}

/// Returns whether a namespace may have a port on the hosts without a grant. The others are privileged, or by default those of
/// masters and agents, of the cluster network's tunnels, and of tasks on the host network.
pub(crate) fn is_free_port(port: u16) -> bool {
    !matches!(port, 0..1024 | 5050..=5053 | 8473 | 31000..=32000 | 51873)
}

fn climbs(path: &str) -> bool {
    path.split('/').any(|part| part == "..")
}

impl<'a> Review<'a> {
    /// Finds everything outside the namespace that a template reaches.
    pub(crate) fn of(context: Context<'a>, namespace: &'a str, template: &Template) -> Self {
        let mut review =
            Self { context, namespace, refusals: Report::default(), has_concessions: false };
        // Routes lead only to its own instances, and a host name belongs to one namespace.
        let Template { containers, pod, network, volumes: _, routes: _ } = template;
        for (index, container) in containers.iter().enumerate() {
            review.container(&format!("containers({index})"), template, container);
        }
        review.linux("pod/linux", pod.as_ref().and_then(|pod| pod.linux.as_ref()));
        review.grants(template, |port| context.is_offered_port(port));
        review.network(network);
        review
    }

    /// Examines only what an administrator can have revoked since a template was confined.
    pub(crate) fn of_grants(context: Context<'a>, namespace: &'a str, template: &Template) -> Self {
        let mut review =
            Self { context, namespace, refusals: Report::default(), has_concessions: false };
        review.grants(template, |_| false);
        review
    }

    /// Returns the refused fields of the definition, each with the cause and the remedy.
    pub(crate) fn refusals(&self) -> &[FieldError] {
        &self.refusals.errors
    }

    fn refuse(&mut self, field: &str, cause: impl Into<String>) {
        self.refusals.error(format!("template/{field}"), cause);
    }

    fn grants(&mut self, template: &Template, is_offered: impl Fn(u16) -> bool) {
        for (position, container) in template.containers.iter().enumerate() {
            for (index, mount) in container.mounts.iter().enumerate() {
                if let MountSource::Host(path) = &mount.source
                    && path.starts_with('/')
                    && let Err(cause) = self.host_path(path, mount.read_only)
                {
                    self.refuse(&format!("containers({position})/mounts({index})"), cause);
                }
            }
        }
        let (namespace, published) = (
            self.namespace,
            template.network.cluster().into_iter().flat_map(|network| &network.published),
        );
        for (index, port) in published
            .map(|published| published.port)
            .enumerate()
            .take(crate::network::PUBLISHED_MAX)
        {
            let problem = match port {
                0..1024 => "is below 1024",
                _ if is_offered(port) => "is one that agents offer to tasks",
                _ if !is_free_port(port) => "is one that the hosts need",
                _ => continue,
            };
            self.has_concessions = true;
            if !self.context.state.platform.namespaces.has_port(namespace, port) {
                let route = if [80, 443].contains(&port) {
                    "give the service a host name on the ingress, "
                } else {
                    ""
                };
                let grant = format!(
                    "ask an administrator for `mesolith namespace grant-port {namespace} {port}`"
                );
                let cause = format!(
                    "the published port {port} {problem}; {route}publish another, or {grant}"
                );
                self.refuse(&format!("network/cluster/published({index})"), cause);
            }
        }
    }

    fn host_path(&mut self, path: &str, is_read_only: bool) -> Result<(), String> {
        let namespace = self.namespace;
        match self.context.state.platform.namespaces.share_of(namespace, path) {
            Some(ShareMode::ReadOnly) if !is_read_only => {
                Err(format!("the directory {path:.256} is shared read-only; mount it with :ro"))
            }
            Some(_) => Ok(()),
            None if is_public_file(path) => {
                self.has_concessions = true;
                if is_read_only {
                    Ok(())
                } else {
                    Err(format!("it could change {path:.256} of the host; mount it with :ro"))
                }
            }
            None => Err(format!(
                "it mounts a path of the host, {path:.256}; use a volume, or exactly a directory that an administrator has \
                 granted with `mesolith namespace share {namespace} DIRECTORY`"
            )),
        }
    }

    /// Only the cluster network separates namespaces, so the bridge is allowed only without it.
    fn network(&mut self, network: &Network) {
        let cause = match network {
            Network::Cluster(_) => return,
            Network::Named(all)
                if all.iter().all(|named| named.name == "none" && named.labels.is_empty()) =>
            {
                return;
            }
            _ if self.context.has_network() => {
                "it is not on the cluster network; name no other network, and publish its ports"
            }
            Network::Bridge { labels } if labels.is_empty() => return,
            Network::Bridge { .. } => "its network has labels; remove them",
            _ => "it uses the host network or a named network; use the bridge",
        };
        self.refuse("network", cause);
    }

    fn container(&mut self, field: &str, template: &Template, container: &Container) {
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
            required_paths: _,
            shared_paths: _,
            kill_grace_period: _,
            tty: _,
            // It grants less than the operator has who defines it.
            identity: _,
        } = container;
        match image {
            Some(image) => self.image(&format!("{field}/image"), container, image),
            None => self.refuse(
                &format!("{field}/image"),
                "it runs on the host filesystem; give it an image",
            ),
        }
        if !artifacts.is_empty() {
            let cause = "the agent would fetch its URIs with the host's files and network; download them in the container";
            self.refuse(&format!("{field}/artifacts"), cause);
        }
        for variable in environment.values() {
            if let Variable::Secret { secret } = variable {
                self.secret(&format!("{field}/environment"), secret);
            }
        }
        for (index, mount) in mounts.iter().enumerate() {
            self.mount(&format!("{field}/mounts({index})"), template, mount);
        }
        let probes_host = health_checks.iter().any(|check| match &check.probe {
            Probe::Http { port, from, .. } | Probe::Tcp { port, from, .. } => {
                *from == Vantage::Client && matches!(port, PortReference::Number(_))
            }
            Probe::Command(_) | Probe::Image { .. } => false,
        });
        if probes_host {
            self.refuse(
                &format!("{field}/healthChecks"),
                "a health check connects to a port of the host; use the port's index",
            );
        }
        self.linux(&format!("{field}/linux"), linux.as_ref());
    }

    fn image(&mut self, field: &str, container: &Container, image: &Image) {
        let Image { name, runtime: _, force_pull: _, pull_secret, privileged, parameters } = image;
        if *privileged {
            self.refuse(&format!("{field}/privileged"), format!("it is privileged; {REMOVE}"));
        }
        if Reference::of_image(name)
            .is_some_and(|pushed| namespace_of(pushed.repository) != self.namespace)
        {
            let cause = format!(
                "it names a pushed image that does not start with {REGISTRY}/{}/; push it there",
                self.namespace
            );
            self.refuse(&format!("{field}/name"), cause);
        }
        if let Some(name) = pull_secret {
            self.secret(&format!("{field}/pullSecret"), name);
        }
        for (index, parameter) in parameters.iter().enumerate() {
            let reach = reach(container, parameter);
            self.has_concessions |= reach != Reach::Container;
            if reach == Reach::Host {
                let (key, value) = parameter.spelling();
                let cause = format!(
                    "the Docker parameter '{key:.64}={value:.64}' can reach the host or other containers; {REMOVE}"
                );
                self.refuse(&format!("{field}/parameters({index})"), cause);
            }
        }
    }

    fn secret(&mut self, field: &str, name: &str) {
        let namespace = self.namespace;
        if prefix_of(name) != namespace || !name.trim_matches('/').contains('/') || climbs(name) {
            self.refuse(field, format!("it refers to a secret whose name does not start with {namespace}/; store the value there"));
        }
    }

    fn mount(&mut self, field: &str, template: &Template, mount: &Mount) {
        match &mount.source {
            MountSource::Host(path) => {
                let is_volume =
                    template.volumes.iter().any(|volume| mount.shows(volume)) && !climbs(path);
                // `grants` decides about absolute paths.
                if !is_volume && !path.starts_with('/') {
                    self.refuse(field, "it mounts a path of the host; use a persistent volume");
                }
            }
            MountSource::Secret(name) => self.secret(field, name),
            MountSource::External(ExternalVolume { name, driver, options, size, shared: _ }) => {
                let is_own =
                    name.split_once('_').is_some_and(|(prefix, _)| prefix == self.namespace)
                        && !name.contains('/');
                if !(is_own && driver == "local" && options.is_empty() && size.is_none()) {
                    let rule = format!(
                        "must have the driver local, no options, and a name that starts with {}_",
                        self.namespace
                    );
                    self.refuse(
                        field,
                        format!(
                            "an external volume {rule}; use a plain volume, tmpfs, or a shared directory"
                        ),
                    );
                }
            }
            // The agent would read and replace the directory as root.
            MountSource::Group(volume) if volume.kind == Some(VolumeKind::HostPath) => {
                self.refuse(field, "it backs up a path of the host; use a persistent volume");
            }
            MountSource::Volume(_)
            | MountSource::Group(_)
            | MountSource::Scratch(_)
            | MountSource::File(_)
            | MountSource::Directory(_) => {}
        }
    }

    fn linux(&mut self, field: &str, linux: Option<&Linux>) {
        let Some(Linux { seccomp, ipc }) = linux else { return };
        if seccomp.is_some() {
            self.refuse(field, format!("it replaces the seccomp profile; {REMOVE}"));
        }
        if ipc.is_some_and(|ipc| ipc.mode != IpcMode::Private) {
            self.refuse(field, format!("it shares an IPC namespace; {REMOVE}"));
        }
    }
}
