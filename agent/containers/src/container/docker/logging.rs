//! Applies the `log-driver` and `log-opt` parameters.

use std::collections::BTreeMap;
use std::net::ToSocketAddrs;
use std::path::Path;

use agent_shim::container::log::{Rotation, Rotations};
use agent_shim::container::log_driver::{Destination, Format, LogDriver};
use agent_shim::container::spec::Spec;

use super::parameter_error;
use super::values::{Parsed, integer, size};
use crate::container::Container;

const JOURNAL_SOCKET: &str = "/run/systemd/journal/socket";
const SYSLOG_SOCKET: &str = "/dev/log";
const SYSLOG_PORT: u16 = 514;
const ROTATION_BYTES_MIN: u64 = 4096;
/// The syslog facilities, by number.
const FACILITIES: &str = "kern user mail daemon auth syslog lpr news uucp cron authpriv ftp ntp audit alert clock \
    local0 local1 local2 local3 local4 local5 local6 local7";

/// The logging parameters of a DOCKER container.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct LogOptions {
    /// `journald` or `syslog`.
    driver: Option<String>,
    options: BTreeMap<String, String>,
}

impl LogOptions {
    /// Records a parameter, and returns whether it concerns logging.
    pub(super) fn add(&mut self, key: &str, value: &str) -> bool {
        match (key, value.split_once('=')) {
            ("log-driver", _) => {
                self.driver = ["journald", "syslog"].contains(&value).then(|| value.into());
            }
            ("log-opt", option) => {
                self.options.extend(option.map(|(name, value)| (name.into(), value.into())));
            }
            _ => return false,
        }
        true
    }

    fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    /// Returns the rotation for `max-size` and `max-file`. Invalid values mean none, as does Docker's `-1`.
    fn rotation(&self) -> Option<Rotation> {
        let size_bytes = size(self.option("max-size")?).ok().filter(|it| *it > 0)? as u64;
        let files = integer(self.option("max-file").unwrap_or("1"), 1..=1001).ok()?;
        Some(Rotation { size_bytes: size_bytes.max(ROTATION_BYTES_MIN), kept: files as u32 - 1 })
    }
}

/// Sets the container's log rotation and log driver. It may block on name resolution.
pub(crate) fn apply(container: &Container, spec: &mut Spec) -> Result<(), String> {
    let options = &container.docker.logging;
    if let rotation @ Some(_) = options.rotation() {
        spec.rotations = Rotations { stdout: rotation, stderr: rotation };
    }
    let driver = options.driver.as_deref().map(|name| driver(container, name)).transpose();
    spec.docker.get_or_insert_default().log_driver =
        driver.map_err(|why| parameter_error("log-driver", why))?;
    Ok(())
}

fn driver(container: &Container, name: &str) -> Parsed<LogDriver> {
    let options = &container.docker.logging;
    let id: String = container.id.chars().filter(char::is_ascii_alphanumeric).collect();
    let short_id = id.get(..12).unwrap_or(&id);
    let container_name =
        container.docker.name.clone().unwrap_or_else(|| format!("mesos-{}", container.id));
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
    if name == "journald" {
        let fields = [("ID", short_id), ("ID_FULL", &id), ("NAME", &container_name)];
        let mut fields = Vec::from(fields.map(|(name, value)| format!("CONTAINER_{name}={value}")));
        fields.push(format!("IMAGE_NAME={image}"));
        return Ok(LogDriver {
            destination: unix(JOURNAL_SOCKET)?,
            format: Format::Journal { fields },
            tag,
        });
    }
    let facility = options.option("syslog-facility").unwrap_or("daemon");
    let facility = FACILITIES.split_whitespace().position(|it| it == facility);
    let facility = facility.ok_or("has an unknown syslog-facility")? as u8;
    let destination = match options.option("syslog-address") {
        None => unix(SYSLOG_SOCKET)?,
        // The shim connects as root, from the host's network.
        Some(_) if !container.docker.has_root_authority => {
            return Err(
                "with a syslog-address requires the task user root, or --docker-user=image".into(),
            );
        }
        Some(address) => syslog_address(address)?,
    };
    Ok(LogDriver { destination, format: Format::Syslog { facility }, tag })
}

fn unix(path: &str) -> Parsed<Destination> {
    if Path::new(path).is_absolute() && Path::new(path).exists() {
        return Ok(Destination::Unix(path.into()));
    }
    Err(format!(
        "requires the socket {path}; start its service, or add log-driver to --docker-ignore-parameters"
    ))
}

fn syslog_address(address: &str) -> Parsed<Destination> {
    let resolve = |host: &str| {
        let all = host
            .to_socket_addrs()
            .or_else(|_| (host.trim_matches(['[', ']']), SYSLOG_PORT).to_socket_addrs());
        all.ok()
            .and_then(|mut all| all.next())
            .ok_or_else(|| format!("cannot resolve the syslog-address {address}"))
    };
    match address.split_once("://") {
        Some(("unix" | "unixgram", path)) => unix(path),
        Some(("udp", host)) => resolve(host).map(Destination::Udp),
        Some(("tcp", host)) => resolve(host).map(Destination::Tcp),
        _ => Err("supports only udp, tcp, unix and unixgram in syslog-address".into()),
    }
}
