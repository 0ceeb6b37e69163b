//! The master's message conversions, for the cluster simulation.

use std::sync::LazyLock;

use clap::Parser;
use protocol::agents::{Hello, to_agent};
use protocol::v1;
use statemachine::framework::Description;
use statemachine::resources::Resources;
use statemachine::task::Acknowledge;
use statemachine::{Command, Directive, Rejection, Session, State, Status};

use crate::config::Flags;
use crate::service::effects;
use crate::service::scheduler::acknowledge;
use crate::wire::convert;

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    config: Flags,
}

static DEFAULTS: LazyLock<Cli> =
    LazyLock::new(|| Cli::parse_from(["master", "--work-dir", "unused"]));

/// Converts an agent's registration, or returns its validation error.
pub fn registration(
    state: &State,
    hello: &Hello,
    session: Session,
    is_node: bool,
) -> Result<Command, String> {
    convert::agent::read(state, &DEFAULTS.config, hello, session)
        .and_then(|mut register| {
            if is_node {
                convert::agent::allow_relocation(&mut register);
            }
            convert::agent::command(state, hello, register)
        })
        .map_err(|error| error.to_string())
}

/// Converts a valid status.
pub fn status(status: v1::TaskStatus) -> Option<Status> {
    convert::status::read(status).ok()
}

/// Converts valid resources.
pub fn resources(resources: &[v1::Resource]) -> Option<Resources> {
    convert::resources::read(resources).ok()
}

/// Converts a `FrameworkInfo`.
pub fn framework(info: &v1::FrameworkInfo) -> Description {
    convert::framework::read(info)
}

/// Builds the message for a directive.
pub fn directive(state: &State, directive: Directive) -> to_agent::Message {
    effects::directive_message(state, directive)
}

/// Builds the message for an acknowledgement that may reach its agent before its commit.
pub fn early_acknowledgement(
    committed: &State,
    call: &Acknowledge,
) -> Option<(Session, to_agent::Message)> {
    let (session, early) = acknowledge::early_directive(committed, call)?;
    Some((session, directive(committed, early)))
}

/// Builds the message that rejects a registration.
pub fn rejection(reason: &Rejection) -> to_agent::Message {
    effects::refused(reason)
}
