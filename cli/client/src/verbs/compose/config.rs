//! `mesolith compose config`: prints the project as it was loaded.

use std::io::{self, Write};
use std::process::ExitCode;

use clap::Args;
use compose::{Options, Project};
use serde_json::Value;

use super::project::{ProjectFlags, warn};
use crate::plain;

/// Print the merged and interpolated project, as Docker Compose does; needs no cluster
#[derive(Debug, Args)]
pub(super) struct Config {
    /// Only these services and their dependencies
    #[arg(value_name = "SERVICE")]
    names: Vec<String>,

    /// Format of the output
    #[arg(long, default_value = "yaml", value_parser = ["yaml", "json"])]
    format: String,

    #[command(flatten)]
    json: crate::table::JsonFlag,

    /// Only check the files
    #[arg(long, short)]
    quiet: bool,

    /// Print the names of the services, one per line
    #[arg(long)]
    services: bool,
}

impl Config {
    pub(super) fn run(self, flags: &ProjectFlags) -> anyhow::Result<ExitCode> {
        let project =
            Project::load(&Options { omits_others: true, ..flags.options(&self.names)? })?;
        warn(&project.warnings);
        let mut out = io::BufWriter::new(io::stdout());
        match if self.json.is_set { "json" } else { self.format.as_str() } {
            _ if self.quiet => {}
            _ if self.services => {
                project
                    .model
                    .entries_of("services")
                    .try_for_each(|(name, _)| writeln!(out, "{name}"))?;
            }
            "json" => writeln!(out, "{:#}", project.to_json())?,
            _ => write_yaml(&mut out, &project.to_json(), 0)?,
        }
        out.flush()?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Writes a mapping or a list in block style. Its first line is already indented.
fn write_yaml(out: &mut impl Write, value: &Value, indent: usize) -> anyhow::Result<()> {
    let items = value.as_array().into_iter().flatten().map(|it| (None, it));
    let entries = value.as_object().into_iter().flatten().map(|(key, it)| (Some(key), it));
    for (index, (key, inner)) in items.chain(entries).enumerate() {
        write!(out, "{:1$}", "", if index == 0 { 0 } else { indent })?;
        let is_block = inner.as_array().is_some_and(|it| !it.is_empty())
            || inner.as_object().is_some_and(|it| !it.is_empty());
        match key {
            Some(key) if is_block => {
                write!(out, "{}:\n{:2$}", scalar(&key.as_str().into())?, "", indent + 2)?;
            }
            Some(key) => write!(out, "{}: ", scalar(&key.as_str().into())?)?,
            None => write!(out, "- ")?,
        }
        if is_block {
            write_yaml(out, inner, indent + 2)?;
        } else {
            writeln!(out, "{}", scalar(inner)?)?;
        }
    }
    Ok(())
}

/// Spells a value as JSON, except for text that cannot be mistaken for anything else.
fn scalar(value: &Value) -> anyhow::Result<String> {
    let is_plain = |text: &&str| {
        text.starts_with(|it: char| it.is_ascii_alphabetic() || it == '/')
            && text.chars().all(|it| it.is_ascii_alphanumeric() || "/._-".contains(it))
            && !text.starts_with("//")
            && !["true", "false", "null", "yes", "no", "on", "off", "y", "n"]
                .contains(&&*text.to_lowercase())
    };
    match value.as_str().filter(is_plain) {
        Some(text) => Ok(text.into()),
        None => Ok(plain::json(value)?),
    }
}
