//! All flags of a master, as one value.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use protocol::redact::redacted;
use protocol_server::listing;
use statemachine::LeaderSettings;

use super::{Config, Options, milliseconds};

/// All flags of a master. Parse them with `clap`, or convert a [`Config`], and then call [`Flags::run`].
#[derive(Clone, Debug, clap::Args, serde::Serialize)]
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
    /// Returns the settings of the state machine.
    pub(crate) fn leader_settings(&self) -> LeaderSettings {
        let mut settings = LeaderSettings::from(Arc::new(self.settings()));
        settings.agent_ping_timeout_ms = Some(milliseconds(self.ping_timeout()));
        settings
    }

    /// Lists the flags for `/flags`, with passwords masked.
    pub(crate) fn list(&self) -> BTreeMap<String, String> {
        listing::list(self).into_iter().map(|(name, value)| (name, redacted(value))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::parse;

    fn list(config: &Config) -> BTreeMap<String, String> {
        Flags::from(config.clone()).list()
    }

    #[test]
    fn values_are_listed_in_their_flag_syntax() {
        let domain = r#"{"fault_domain":{"region":{"name":"eu"},"zone":{"name":"eu-1"}}}"#;
        let flags = [
            ("offer_timeout", "2mins"),
            ("masters", "a:1,b:1,c:1"),
            ("roles", "a,b/c"),
            ("role_sorter", "random"),
            ("weights", "a=2"),
            ("domain", domain),
            ("recovery_agent_removal_limit", "12.5%"),
            ("journal_max_bytes", "100"),
            ("authenticate_agents", "true"),
            ("module_timeout", "3secs"),
            ("advertise_ip", "::1"),
        ];
        let words = flags.map(|(name, value)| format!("--{}={value}", name.replace('_', "-")));
        let listed = list(&parse(&words.each_ref().map(String::as_str)).expect("flags"));
        for (name, value) in flags {
            assert_eq!(listed[name], value, "{name}");
        }
    }

    #[test]
    fn unset_flags_and_passwords_are_omitted() {
        let defaults = list(&parse(&[]).expect("flags"));
        assert_eq!((&*defaults["hooks"], &*defaults["port"]), ("", "5050"));
        for name in ["offer_timeout", "zk_session_timeout", "fair_sharing_excluded_resource_names"]
        {
            assert!(!defaults.contains_key(name), "{name}");
        }
        let listed = list(&parse(&["--zk=zk://user:hush@host:2181/mesos"]).expect("flags"));
        assert_eq!(listed["zk_session_timeout"], "10secs");
        assert!(!listed["zk"].contains("hush"), "{listed:?}");
    }
}
