//! `mesolith agent drain` and `mesolith node drain`, which submit the same operation.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use routes::types::StartDrain;

use super::agent_change::{AgentAction, Change};
use super::discard::Discard;
use super::{Masters, block_on, operation};

/// The stage in which the volumes have moved, and the agent's tasks are leaving.
const DRAINING: &str = "draining";

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "one per flag")]
pub(crate) struct AgentDrain {
    #[command(flatten)]
    change: Change,

    /// Leave the volumes on the agent, and stop the services that cannot run elsewhere until it is reactivated
    #[arg(long)]
    stop_services: bool,

    /// Cap the wait for replacements and jobs, and each task's kill grace period, such as 10mins or 30secs. It implies
    /// --stop-services [default: no cap]
    #[arg(long, value_name = "DURATION", value_parser = protocol::duration_text::parse)]
    max_grace_period: Option<Duration>,

    /// Mark the agent gone once it is drained
    #[arg(long)]
    mark_gone: bool,

    #[command(flatten)]
    discard: Discard,

    /// Wait until the agent is drained, and report what it waits for. Moves of volumes are always awaited
    #[arg(long)]
    wait: bool,

    /// Check the drain and print its plan, and change nothing
    #[arg(long, conflicts_with_all = ["wait", "cancel", "json"])]
    dry_run: bool,

    /// Cancel the drain and resume offers; kills already sent are not undone
    #[arg(long, conflicts_with_all = ["stop_services", "max_grace_period", "mark_gone", "wait", "names"])]
    cancel: bool,
}

/// Move a host's volumes to other hosts, one service at a time, and then drain its agent
///
/// It is rejected unless every volume can move and the services fit on other hosts. Each service is down only for the copy of its
/// latest changes. A container with files outside its volumes delays the drain, unless --discard names its service.
#[derive(Debug, Args)]
pub(crate) struct NodeDrain {
    /// The node's name, which is its agent's hostname
    name: String,

    /// Also wait until its other tasks have left. The moves are always awaited
    #[arg(long)]
    wait: bool,

    /// Check the drain and print its plan, and change nothing
    #[arg(long, conflicts_with = "wait")]
    dry_run: bool,

    /// Cancel the drain, and use the host again. What has already moved stays on its new host
    #[arg(long, conflicts_with_all = ["wait", "dry_run", "names"])]
    cancel: bool,

    #[command(flatten)]
    discard: Discard,

    #[command(flatten)]
    masters: Masters,
}

impl AgentDrain {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        if self.cancel {
            return self.change.run(AgentAction::Reactivate);
        }
        let milliseconds = |period: Duration| period.as_millis().try_into().unwrap_or(u64::MAX);
        let request = StartDrain {
            stop_services: self.stop_services,
            leave_no_volume: false,
            max_grace_period_ms: self.max_grace_period.map(milliseconds),
            mark_gone: self.mark_gone,
            discard: self.discard.names,
        };
        let context = format!("cannot drain agent {}", self.change.agent_id);
        drain(self.change, &request, (self.wait, self.dry_run)).context(context)
    }
}

impl NodeDrain {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        if self.cancel {
            return Change::new(self.masters, self.name).run(AgentAction::Reactivate);
        }
        let discard = self.discard.names;
        let request = StartDrain { leave_no_volume: true, discard, ..StartDrain::default() };
        let context = format!("cannot drain node '{}'", self.name);
        drain(Change::new(self.masters, self.name), &request, (self.wait, self.dry_run))
            .context(context)
    }
}

fn drain(
    mut change: Change,
    request: &StartDrain,
    (waits, is_dry_run): (bool, bool),
) -> anyhow::Result<ExitCode> {
    let leader = change.leader()?;
    let submission = || routes::START_DRAIN.at(&change.agent_id).with(request);
    block_on(async {
        if is_dry_run {
            return operation::dry_run(&leader, submission()).await.map(|()| ExitCode::SUCCESS);
        }
        let id = leader.call(submission()).await?.operation;
        operation::follow(&leader, &id, (!waits).then_some(DRAINING)).await?;
        change.print(match (waits, request.mark_gone) {
            (false, _) => "DRAINING",
            (true, false) => "DRAINED",
            (true, true) => "GONE",
        })
    })
}
