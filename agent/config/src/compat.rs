//! Released methods that list one group of flags. New code calls [`Flags::list`](crate::Flags::list).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use crate::access::AccessFlags;
use crate::docker::DockerFlags;
use crate::executors::ExecutorFlags;
use crate::fetcher::FetcherFlags;
use crate::gc::GcFlags;
use crate::images::ImageFlags;
use crate::isolation::IsolationFlags;
use crate::linux::LinuxFlags;
use crate::listing::list;
use crate::logs::LogFlags;
use crate::modules::ModuleFlags;
use crate::network::NetworkFlags;
use crate::oversubscription::OversubscriptionFlags;
use crate::secrets::SecretFlags;
use crate::xfs::XfsFlags;
use crate::{Config, Options};

/// Converts a listing to the released form. Each flag's name is leaked once.
fn with_static_names(flags: BTreeMap<String, String>) -> Vec<(&'static str, String)> {
    static NAMES: Mutex<BTreeSet<&'static str>> = Mutex::new(BTreeSet::new());
    let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
    let intern = |(name, value): (String, String)| {
        let known = names.get(name.as_str()).copied();
        let name = known.unwrap_or_else(|| &*name.leak());
        names.insert(name);
        (name, value)
    };
    flags.into_iter().map(intern).collect()
}

impl Config {
    /// Lists the flags for `/flags`, in the format of Mesos: names with underscores, values as text.
    pub fn flags(&self) -> Vec<(&'static str, String)> {
        with_static_names(self.list())
    }
}

impl Options {
    /// Lists the flags for `/flags`.
    pub fn flags(&self) -> Vec<(&'static str, String)> {
        with_static_names(list(self))
    }
}

macro_rules! shown {
    ($($group:ty),+) => {$(
        impl $group {
            /// Lists the flags of this group for `/flags`.
            pub fn shown(&self) -> Vec<(&'static str, String)> {
                with_static_names(list(self))
            }
        }
    )+};
}
shown!(AccessFlags, DockerFlags, ExecutorFlags, FetcherFlags, ImageFlags, IsolationFlags);
shown!(LinuxFlags, LogFlags, ModuleFlags, NetworkFlags, SecretFlags);

impl GcFlags {
    /// Lists the flags of this group for `/flags`.
    pub fn shown(&self) -> [(&'static str, String); 4] {
        with_static_names(list(self)).try_into().unwrap_or_default()
    }
}

impl XfsFlags {
    /// Lists the flags of this group for `/flags`.
    pub fn shown(&self) -> [(&'static str, String); 3] {
        with_static_names(list(self)).try_into().unwrap_or_default()
    }
}

impl OversubscriptionFlags {
    /// Lists the flags of this group for `/flags`.
    pub fn flags(&self) -> Vec<(&'static str, String)> {
        with_static_names(list(self))
    }
}
