//! Applies the `log-driver` and `log-opt` parameters.

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::Path;

use agent_shim::container::log::{Rotation, Rotations};
use agent_shim::container::log_driver::{Destination, Format, LogDriver};
use agent_shim::container::spec::Spec;
use container_model::{Error, LogDriver as Kind, SyslogAddress};

use super::parameter_error;
use crate::container::Container;

const JOURNAL_SOCKET: &str = "/run/systemd/journal/socket";
const SYSLOG_SOCKET: &str = "/dev/log";
const SYSLOG_PORT: u16 = 514;
const ROTATION_BYTES_MIN: u64 = 4096;

/// Sets the container's log rotation and log driver. It may block on name resolution.
pub(crate) fn apply(container: &Container, spec: &mut Spec) -> Result<(), String> {
    let options = &container.settings.logging;
    if let Some((bytes, files)) = options.rotation() {
        let rotation =
            Some(Rotation { size_bytes: bytes.max(ROTATION_BYTES_MIN), kept: files - 1 });
        spec.rotations = Rotations { stdout: rotation, stderr: rotation };
    }
    // Only a service's output is discarded: the clients of jobs and frameworks read theirs from the sandbox.
    if options.driver == Kind::None && container.is_service() {
        let discarded = Some(Rotation { size_bytes: 0, kept: 0 });
        spec.rotations = Rotations { stdout: discarded, stderr: discarded };
    }
    let driver = matches!(options.driver, Kind::Journald | Kind::Syslog)
        .then(|| driver(container))
        .transpose();
    spec.docker.get_or_insert_default().log_driver =
        driver.map_err(|why| parameter_error("log-driver", why))?;
    Ok(())
}

fn driver(container: &Container) -> Result<LogDriver, Error> {
    let options = &container.settings.logging;
    let id: String = container.id.chars().filter(char::is_ascii_alphanumeric).collect();
    let short_id = id.get(..12).unwrap_or(&id);
    let container_name =
        container.settings.name.clone().unwrap_or_else(|| format!("mesos-{}", container.id));
    let image = container.requested_image().map_or("", |it| it.name);
    let mut tag = options.option("tag").unwrap_or("{{.ID}}").to_owned();
    let values = [
        ("ID", short_id),
        ("FullID", &id),
        ("Name", &container_name),
        ("ImageName", image),
        ("DaemonName", "docker"),
    ];
    for (field, value) in values {
        tag = tag.replace(&format!("{{{{.{field}}}}}"), value);
    }
    let tag = tag.chars().filter(|it| !it.is_control()).take(256).collect();
    if options.driver == Kind::Journald {
        let fields = [("ID", short_id), ("ID_FULL", &id), ("NAME", &container_name)];
        let mut fields = Vec::from(fields.map(|(name, value)| format!("CONTAINER_{name}={value}")));
        fields.push(format!("IMAGE_NAME={image}"));
        return Ok(LogDriver {
            destination: unix(JOURNAL_SOCKET)?,
            format: Format::Journal { fields },
            tag,
        });
    }
    let (facility, address) = options.syslog()?;
    let destination = match address {
        None => unix(SYSLOG_SOCKET)?,
        // The shim connects as root, from the host's network.
        Some(_) if !container.has_root_authority => {
            return Err(
                "with a syslog-address requires the task user root, or --docker-user=image".into(),
            );
        }
        Some(SyslogAddress::Unix(path)) => unix(path)?,
        Some(SyslogAddress::Udp(host)) => Destination::Udp(resolve(host)?),
        Some(SyslogAddress::Tcp(host)) => Destination::Tcp(resolve(host)?),
    };
    Ok(LogDriver { destination, format: Format::Syslog { facility }, tag })
}

fn unix(path: &str) -> Result<Destination, String> {
    if Path::new(path).exists() {
        return Ok(Destination::Unix(path.into()));
    }
    Err(format!(
        "requires the socket {path}; start its service, or add log-driver to --docker-ignore-parameters"
    ))
}

fn resolve(host: &str) -> Result<SocketAddr, String> {
    let with_port = |_| (host.trim_matches(['[', ']']), SYSLOG_PORT).to_socket_addrs();
    let first = host.to_socket_addrs().or_else(with_port).ok().and_then(|mut all| all.next());
    first.ok_or_else(|| format!("cannot resolve the syslog-address {host}"))
}
