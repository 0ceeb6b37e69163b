//! Released methods that list one group of flags. New code calls [`Config::flags`](crate::Config::flags).

use crate::access::AccessFlags;
use crate::docker::DockerFlags;
use crate::executors::ExecutorFlags;
use crate::fetcher::FetcherFlags;
use crate::gc::GcFlags;
use crate::images::ImageFlags;
use crate::isolation::IsolationFlags;
use crate::linux::LinuxFlags;
use crate::listing::sorted;
use crate::logs::LogFlags;
use crate::modules::ModuleFlags;
use crate::network::NetworkFlags;
use crate::oversubscription::OversubscriptionFlags;
use crate::secrets::SecretFlags;
use crate::xfs::XfsFlags;

macro_rules! shown {
    ($($group:ty),+) => {$(
        impl $group {
            /// Lists the flags of this group for `/flags`.
            pub fn shown(&self) -> Vec<(&'static str, String)> {
                sorted(self)
            }
        }
    )+};
}
shown!(AccessFlags, DockerFlags, ExecutorFlags, FetcherFlags, ImageFlags, IsolationFlags);
shown!(LinuxFlags, LogFlags, ModuleFlags, NetworkFlags, SecretFlags);

impl GcFlags {
    /// Lists the flags of this group for `/flags`.
    pub fn shown(&self) -> [(&'static str, String); 4] {
        sorted(self).try_into().unwrap_or_default()
    }
}

impl XfsFlags {
    /// Lists the flags of this group for `/flags`.
    pub fn shown(&self) -> [(&'static str, String); 3] {
        sorted(self).try_into().unwrap_or_default()
    }
}

impl OversubscriptionFlags {
    /// Lists the flags of this group for `/flags`.
    pub fn flags(&self) -> Vec<(&'static str, String)> {
        sorted(self)
    }
}
