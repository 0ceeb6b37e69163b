//! The flags that were added after [`Config`](crate::Config) was released.

use clap::Args;

use crate::listing::{Listed, sorted};

/// Further flags of an agent. [`Config`](crate::Config) cannot gain fields without breaking the programs that construct
/// it, so every new flag is declared here.
///
/// A field needs no other registration: the command line, environment, flag files, `--check` and `/flags` all derive from
/// it. Its `Default` must equal its default on the command line.
#[derive(Debug, Clone, Default, PartialEq, Args, Listed)]
#[non_exhaustive]
pub struct Options {
    /// Stop offering resources while less than this is free on the disk of the work or runtime directory. `0B` pauses
    /// offers only when writes fail. Default: 16MB, or 5% of a smaller disk
    #[arg(long, env = "MESOLITH_MIN_FREE_DISK", value_name = "SIZE", help_heading = "Garbage collection",
          value_parser = protocol::size_text::parse_bytes)]
    pub min_free_disk: Option<u64>,

    /// Accept changed --attributes on restart, whatever the reconfiguration policy. Tasks keep running. Default: true,
    /// unless --reconfiguration-policy is set
    #[arg(long, env = "MESOLITH_ALLOW_ATTRIBUTE_CHANGES", value_name = "BOOL", help_heading = None::<&str>)]
    pub allow_attribute_changes: Option<bool>,
}

impl Options {
    /// Lists the flags for `/flags`.
    pub fn flags(&self) -> Vec<(&'static str, String)> {
        sorted(self)
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    #[test]
    fn defaults_equal_those_of_the_command_line() {
        let matches = Options::augment_args(Command::new("agent")).get_matches_from(["agent"]);
        assert_eq!(Options::from_arg_matches(&matches).expect("valid flags"), Options::default());
    }
}
