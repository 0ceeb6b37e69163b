//! Parses the `log-driver` and `log-opt` parameters.

use std::collections::BTreeMap;

use crate::values::{Error, Parsed, integer, size};

/// The syslog facilities, by number.
const FACILITIES: &str = "kern user mail daemon auth syslog lpr news uucp cron authpriv ftp ntp audit alert clock \
    local0 local1 local2 local3 local4 local5 local6 local7";

/// Where output goes. Every driver but `none` also writes it to the sandbox.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum LogDriver {
    #[default]
    Sandbox,
    None,
    Journald,
    Syslog,
}

impl LogDriver {
    /// Looks up one of Docker's drivers.
    pub fn parse(name: &str) -> Parsed<Self> {
        match name {
            "json-file" | "local" => Ok(Self::Sandbox),
            "none" => Ok(Self::None),
            "journald" => Ok(Self::Journald),
            "syslog" => Ok(Self::Syslog),
            _ => Err(Error::only("json-file, local, none, journald, syslog")),
        }
    }
}

/// The path or `HOST[:PORT]` of a syslog server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyslogAddress<'a> {
    Unix(&'a str),
    Udp(&'a str),
    Tcp(&'a str),
}

/// The logging parameters. An option is parsed only if the driver uses it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct LogOptions {
    pub driver: LogDriver,
    pub(crate) options: BTreeMap<String, String>,
}

impl LogOptions {
    /// The options that have an effect.
    pub const NAMES: [&str; 5] =
        ["max-size", "max-file", "tag", "syslog-address", "syslog-facility"];

    /// Checks one option of the driver `syslog`.
    pub fn check_syslog_option(name: &str, value: &str) -> Parsed<()> {
        let options = BTreeMap::from([(name.to_owned(), value.to_owned())]);
        Self { driver: LogDriver::Syslog, options }.syslog().map(drop)
    }

    /// Returns the value of an option.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    /// Returns `max-size` in bytes, and `max-file`. Invalid values mean no rotation, as does Docker's `-1`.
    pub fn rotation(&self) -> Option<(u64, u32)> {
        let bytes = size(self.option("max-size")?).ok().filter(|bytes| *bytes > 0)?;
        let files = integer(self.option("max-file").unwrap_or("1"), 1..=1001).ok()?;
        Some((bytes as u64, files as u32))
    }

    /// Returns the number of the syslog facility, and the server unless it is the default.
    pub fn syslog(&self) -> Parsed<(u8, Option<SyslogAddress<'_>>)> {
        let facility = self.option("syslog-facility").unwrap_or("daemon");
        let facility = FACILITIES.split_whitespace().position(|known| known == facility);
        let address = self.option("syslog-address").map(|text| match text.split_once("://") {
            Some(("unix" | "unixgram", path)) if path.starts_with('/') => {
                Ok(SyslogAddress::Unix(path))
            }
            Some(("udp", host)) => Ok(SyslogAddress::Udp(host)),
            Some(("tcp", host)) => Ok(SyslogAddress::Tcp(host)),
            Some(("tcp+tls", _)) => {
                Err(Error::only("udp, tcp, unix and unixgram in syslog-address"))
            }
            _ => Err("requires a syslog-address such as udp://HOST:PORT or unix:///PATH".into()),
        });
        Ok((facility.ok_or("has an unknown syslog-facility")? as u8, address.transpose()?))
    }
}
