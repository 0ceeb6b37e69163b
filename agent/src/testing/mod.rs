//! Helpers for unit tests.

use std::ffi::OsString;

use agent_config::oversubscription::OversubscriptionFlags;
use agent_config::{Flags, accept_underscores};
use clap::{Args, Command, FromArgMatches};

/// Parses space-separated agent flags.
pub(crate) fn parse(flags: &str) -> Result<Flags, clap::Error> {
    let arguments = accept_underscores(format!("agent {flags}").split(' ').map(OsString::from));
    Flags::from_arg_matches(
        &Flags::augment_args(Command::new("agent")).try_get_matches_from(arguments)?,
    )
}

/// Parses the oversubscription flags alone.
pub(crate) fn oversubscription_flags(flags: &str) -> OversubscriptionFlags {
    parse(format!("--master=a:1 --work-dir=/w {flags}").trim())
        .expect("valid flags")
        .oversubscription
}
