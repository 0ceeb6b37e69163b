//! `mesolith framework teardown`: removes a framework and kills its tasks.

use std::io::Write;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use protocol::v1::master::Call;
use protocol::v1::master::call::{Teardown, Type};
use serde::Serialize;

use super::{Masters, block_on};
use crate::plain::{escape_json, plain};

const EXAMPLES: &str = "\
Kills the framework's tasks and removes its offers. Its id cannot be used again. Reservations and
volumes remain (see `mesolith unreserve` and `mesolith volume destroy`).

Example:
  mesolith framework teardown ID";

/// Remove a framework permanently and kill its tasks
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct FrameworkTeardown {
    #[command(flatten)]
    masters: Masters,

    /// Framework id or name from `mesolith framework list`
    #[arg(value_name = "ID")]
    framework_id: String,

    #[command(flatten)]
    json: crate::table::JsonFlag,
}

/// The framework's resulting state.
#[derive(Debug, Serialize)]
struct Outcome<'a> {
    framework_id: &'a str,
    state: &'static str,
}

impl FrameworkTeardown {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = self.masters.leader();
        let id = &*block_on(leader.framework_id(&self.framework_id))?;
        let call = Call {
            r#type: Some(Type::Teardown.into()),
            teardown: Some(Teardown { framework_id: id.into() }),
            ..Call::default()
        };
        block_on(async { Ok(leader.change(&call).await?) })
            .with_context(|| format!("cannot tear down framework {id}"))?;
        let text = if self.json.is_set {
            escape_json(serde_json::to_string_pretty(&Outcome {
                framework_id: id,
                state: "COMPLETED",
            })?)
        } else {
            format!("framework {} is torn down", plain(id))
        };
        writeln!(std::io::stdout(), "{text}").context("cannot print the result")?;
        Ok(ExitCode::SUCCESS)
    }
}
