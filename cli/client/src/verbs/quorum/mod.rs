//! `mesolith quorum`: shows and changes the membership of the Raft quorum.

mod backup;
mod change;
mod show;

pub(super) use change::hand_over;
pub(super) use show::best;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context;
use clap::{Args, Subcommand};
use protocol::quorum::quorum_client::QuorumClient;
use protocol::rpc::{self, AuthInterceptor, Channel};
use tonic::Code;
use tonic::service::interceptor::InterceptedService;

pub(super) use backup::Backup;

use super::{Masters, block_on};
use crate::client::{self, Address, Undecided};
use crate::exit;
use crate::host::{FirstMaster, HostCommand, RunOnHost};
use crate::say::say;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Long, because a new member first receives the whole journal.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(600);

const EXAMPLES: &str = "\
Examples:
  mesolith quorum show
  mesolith quorum replace 2 10.0.0.9:5050   replace lost node 2 with a master started with --join
  mesolith quorum transfer 3                make node 3 the leader, for example before maintenance";

/// Show or change the masters' Raft quorum
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Quorum {
    #[command(flatten)]
    masters: Masters,

    /// Print JSON instead of a table
    #[arg(long, global = true)]
    json: bool,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Show the members, their reachability and replication progress; exit with 1 if there is no leader
    Show,
    /// Add a master that was started with --join
    Add {
        /// Address of the new master, as host:port
        address: Address,
    },
    /// Remove a member
    Remove {
        /// Node ID, as printed by `show`
        node: u64,
    },
    /// Replace a member with a master that was started with --join
    Replace {
        /// Node ID of the member to replace
        node: u64,
        /// Address of the new master, as host:port
        address: Address,
    },
    /// Force a stopped master into a new one-master quorum, after a majority was lost permanently
    ///
    /// Works offline, on the work directory. All other old masters must stay stopped.
    Recover(FirstMaster),
    /// Transfer leadership to a member
    Transfer {
        /// Node ID, as printed by `show`
        node: u64,
    },
}

impl Quorum {
    pub(super) fn run(self, on_host: RunOnHost) -> anyhow::Result<ExitCode> {
        let masters = &block_on(async { Ok(self.masters.leader().addresses().await?) })?;
        let json = self.json;
        let (context_text, change) = match self.verb {
            Verb::Show => {
                let has_leader =
                    block_on(show::show(masters, json)).context("cannot show the quorum")?;
                if has_leader {
                    return Ok(ExitCode::SUCCESS);
                }
                say(
                    "the quorum has no leader: a majority is unreachable, or an election is in progress",
                );
                return Ok(exit::FAILED.into());
            }
            Verb::Recover(survivor) => {
                return on_host(HostCommand::RecoverQuorum { survivor, json });
            }
            Verb::Add { address } => (format!("cannot add {address}"), change::add(&address)),
            Verb::Remove { node } => (format!("cannot remove node {node}"), change::remove(node)),
            Verb::Replace { node, address } => (
                format!("cannot replace node {node} with {address}"),
                change::replace(node, &address),
            ),
            Verb::Transfer { node } => {
                (format!("cannot transfer leadership to node {node}"), change::transfer(node))
            }
        };
        block_on(change::request(masters, change, json)).context(context_text)?;
        Ok(ExitCode::SUCCESS)
    }
}

async fn connect(address: &Address) -> anyhow::Result<QuorumClient<Channel>> {
    let endpoint = rpc::endpoint(address.as_str(), client::trust())?
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(RESPONSE_TIMEOUT);
    let channel =
        endpoint.connect().await.with_context(|| format!("cannot connect to {address}"))?;
    let interceptor = AuthInterceptor::of(client::rpc_credential().as_ref());
    Ok(QuorumClient::new(InterceptedService::new(channel, interceptor)))
}

/// Converts a gRPC status into an error, and marks those after which the outcome is unknown.
fn to_error(status: &tonic::Status) -> anyhow::Error {
    if std::error::Error::source(status).is_some() {
        let why =
            "the connection to the master was lost; the change may or may not have been committed";
        return Undecided(why.into()).into();
    }
    match status.code() {
        Code::Aborted | Code::DeadlineExceeded => Undecided(status.message().into()).into(),
        _ => anyhow::anyhow!("{}", status.message()),
    }
}
