//! Classifies parameters by what they can affect. A namespace's members may use only those that stay in the container.

use crate::flag::Flag;
use crate::linux::{Namespace, capability_names};
use crate::logging::LogDriver;
use crate::mounts::Mount;
use crate::parameter::Parameter;
use crate::setting::Setting;

/// Docker's default capabilities, apart from `NET_RAW` and `MKNOD`.
const CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE \
    SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";
/// The resource limits that give no advantage over other containers.
const ULIMITS: &str = "core fsize nofile nproc stack";
/// The resource limits that a container can only lower.
const UNLIMITED: &str = "as cpu data locks rss rttime";

/// What a parameter can affect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Only its container.
    Container,
    /// Only its container, but stored definitions with it may run unconfined. Confining one would restart its instances.
    Conceded,
    /// The host or other containers, or it is not known what.
    Host,
}

fn is_listed(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|listed| listed == word)
}

impl Parameter {
    /// Returns what it can affect. A parameter that stops being [`Reach::Host`] becomes [`Reach::Conceded`].
    pub fn reach(&self) -> Reach {
        let Some(flag) = self.flag() else { return Reach::Host };
        let setting = self.setting().filter(|_| self.error().is_none());
        if flag.is_local() || setting.is_some_and(|setting| self.is_local(flag, setting)) {
            Reach::Container
        } else if setting.is_some_and(|setting| is_conceded(flag, setting)) {
            Reach::Conceded
        } else {
            Reach::Host
        }
    }

    /// Decides about a flag whose reach depends on its value. Where two spellings mean the same, it allows the usual one.
    fn is_local(&self, flag: Flag, setting: &Setting) -> bool {
        let (_, value) = self.spelling();
        match setting {
            Setting::Variable(..) => true,
            Setting::Mount { mount, .. } => {
                matches!(**mount, Mount::Anonymous(_))
                    && flag == Flag::Volume
                    && !value.contains(':')
            }
            Setting::CapAdd(added) => {
                capability_names(*added).all(|name| is_listed(CAPABILITIES, name))
            }
            Setting::Ulimit(limit) => is_listed(ULIMITS, &limit.name),
            Setting::Sysctl(sysctl) => sysctl.namespace == Namespace::Network,
            Setting::NoNewPrivileges(_) => {
                value.trim_end_matches("true").trim_end_matches([':', '=']) == "no-new-privileges"
            }
            Setting::LogDriver(driver) => matches!(driver, LogDriver::Sandbox | LogDriver::None),
            Setting::LogOption(name, _) => ["max-size", "max-file"].contains(&name.as_str()),
            _ => false,
        }
    }
}

fn is_conceded(flag: Flag, setting: &Setting) -> bool {
    match setting {
        Setting::Ulimit(limit) => is_listed(UNLIMITED, &limit.name),
        // The agent applies no SELinux label.
        Setting::NoEffect => flag == Flag::SecurityOpt,
        Setting::SharesIpc(is_shared) => !is_shared,
        // A confined container keeps its AppArmor profile.
        Setting::SkipsAppArmor(_)
        | Setting::CpuPeriod(_)
        | Setting::CpuQuota(_)
        | Setting::DnsOption(_) => true,
        _ => false,
    }
}
