//! All flags of an agent, as one value.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use protocol::redact::redacted;

use crate::{Config, Options, listing};

/// All flags of an agent. Parse them with `clap`, or convert a [`Config`].
#[derive(Debug, Clone, PartialEq, clap::Args)]
#[non_exhaustive]
pub struct Flags {
    /// The flags that this type dereferences to.
    #[command(flatten)]
    pub base: Config,
    /// The flags that [`Config`] has no field for.
    #[command(flatten)]
    pub options: Options,
}

impl From<Config> for Flags {
    fn from(base: Config) -> Self {
        Self { base, options: Options::default() }
    }
}

impl Deref for Flags {
    type Target = Config;

    fn deref(&self) -> &Config {
        &self.base
    }
}

impl DerefMut for Flags {
    fn deref_mut(&mut self) -> &mut Config {
        &mut self.base
    }
}

impl Flags {
    /// Lists the flags for `/flags`, in the format of Mesos: names with underscores, values as text, passwords masked.
    pub fn list(&self) -> BTreeMap<String, String> {
        let mut flags = self.base.list();
        flags.append(&mut listing::list(&self.options));
        flags.into_iter().map(|(name, value)| (name, redacted(value))).collect()
    }
}
