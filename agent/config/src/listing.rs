//! Lists flags for `/flags` and `GET_FLAGS`, in the format of Mesos: names with underscores, values as text.
//!
//! A flag is declared once, as a field of a struct with `#[derive(Args, Listed)]`. Its type determines the format, unless
//! `#[listed(function)]` names another. A `u64` is a size in bytes, and an unset `Option` is omitted.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

pub(crate) use agent_config_derive::Listed;
use agent_shim::container::image_root::Backend;
use clap::ValueEnum;
use ipnet::Ipv4Net;
use modules::ManifestFlags;
use protocol::access::OperatorFlags;
use protocol::tls::TlsFlags;
use protocol::v1::{CapabilityInfo, ContainerInfo, DomainInfo};
use protocol::{duration_text, json, size_text};

/// Flag names and their values.
pub(crate) type FlagList = Vec<(&'static str, String)>;

/// A flag's value, or a group of flags.
pub(crate) trait Listed {
    /// Appends the value under `name`. A group appends its flags instead.
    fn list(&self, name: &'static str, flags: &mut FlagList);
}

/// Returns the flags of a group, sorted by name.
pub(crate) fn sorted(group: &impl Listed) -> FlagList {
    let mut flags = Vec::new();
    group.list("", &mut flags);
    flags.sort_unstable();
    flags
}

/// Implements [`Listed`] for types whose value is the text that a closure returns.
macro_rules! listed_as {
    ($($type:ty),+ => |$value:ident| $text:expr) => {$(
        impl $crate::listing::Listed for $type {
            fn list(&self, name: &'static str, flags: &mut $crate::listing::FlagList) {
                let $value = self;
                flags.push((name, $text));
            }
        }
    )+};
}
pub(crate) use listed_as;

listed_as!(bool, u16, u32, f64, IpAddr, Ipv4Net => |value| value.to_string());
listed_as!(String => |text| text.clone());
listed_as!(u64 => |bytes| size_text::format(*bytes));
listed_as!(Duration => |duration| duration_text::format(*duration));
listed_as!(PathBuf => |path| path.display().to_string());
listed_as!(Backend => |backend| choice(backend));
listed_as!(
    CapabilityInfo, ContainerInfo, DomainInfo
        => |message| String::from_utf8_lossy(&json::to_vec(message)).into_owned()
);

impl<T: Listed> Listed for Option<T> {
    fn list(&self, name: &'static str, flags: &mut FlagList) {
        if let Some(value) = self {
            value.list(name, flags);
        }
    }
}

impl<T: Listed> Listed for Vec<T> {
    fn list(&self, name: &'static str, flags: &mut FlagList) {
        flags.push((name, joined(self, ",")));
    }
}

/// Implements [`Listed`] for the groups that the master shares, which list themselves.
macro_rules! shared_groups {
    ($($type:ty),+) => {$(
        impl Listed for $type {
            fn list(&self, _: &'static str, flags: &mut FlagList) {
                flags.extend(self.shown());
            }
        }
    )+};
}
shared_groups!(ManifestFlags, OperatorFlags, TlsFlags);

/// Formats a list with another separator than the comma.
pub(crate) fn joined(values: &[impl Listed], separator: &str) -> String {
    let texts: Vec<_> = values.iter().flat_map(sorted).map(|(_, text)| text).collect();
    texts.join(separator)
}

/// Returns the command-line name of an enum's value.
pub(crate) fn choice(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|it| it.get_name().to_owned()).unwrap_or_default()
}
