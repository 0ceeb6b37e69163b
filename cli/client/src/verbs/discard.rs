//! The flag `--discard` of the commands that empty or remove a host.

use clap::Args;

#[derive(Debug, Args)]
pub(super) struct Discard {
    /// Give up data that only this host has: a volume, a kept copy, the results of a job, or the files in the containers of a
    /// service. A group covers everything in it, and / all data. Repeatable
    #[arg(long = "discard", value_name = "NAME")]
    pub(super) names: Vec<String>,
}
