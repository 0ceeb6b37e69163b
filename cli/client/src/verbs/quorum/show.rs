//! `mesolith quorum show`: prints the leader's view of the quorum, or any master's if there is no leader.

use std::time::Duration;

use protocol::quorum::{Member, QuorumStatus, ShowRequest};
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

use super::connect;
use crate::client::{self, Address};
use crate::table::{self, Row};

/// How long the members may take to elect a leader after the previous one was removed.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);
/// A master that hangs is skipped after this long.
const SHOW_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between polls.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Serialize)]
struct MemberRow {
    node: u64,
    address: String,
    voter: bool,
    leader: bool,
    /// The last index that the leader knows it has replicated; unknown while there is no leader.
    matched_index: Option<u64>,
    /// Whether it responds to the leader; unknown while there is no leader.
    reachable: Option<bool>,
    unreachable_seconds: Option<u64>,
}

#[derive(Debug, Serialize)]
struct StatusRow {
    cluster_id: String,
    term: u64,
    leader: Option<u64>,
    feature_level: u32,
    first_index: u64,
    committed_index: u64,
    applied_index: u64,
    state: String,
    members: Vec<MemberRow>,
}

impl Row for MemberRow {
    const HEADINGS: &'static [&'static str] =
        &["NODE", "ADDRESS", "VOTES", "LEADS", "INDEX", "STATUS"];

    fn cells(&self) -> Vec<String> {
        let yes = |is: bool| if is { "yes" } else { "no" }.to_owned();
        vec![
            self.node.to_string(),
            self.address.clone(),
            yes(self.voter),
            yes(self.leader),
            self.matched_index.map_or_else(|| "-".into(), |index| index.to_string()),
            match (self.reachable, self.unreachable_seconds) {
                (_, Some(seconds)) => format!("unreachable for {seconds}s"),
                (Some(_), None) => "reachable".into(),
                (None, None) => "-".into(),
            },
        ]
    }
}

/// Prints the quorum and returns whether it has a leader.
pub(super) async fn show(masters: &[Address], json: bool) -> anyhow::Result<bool> {
    let status = best(masters).await?;
    print(&status, json)?;
    Ok(leader(&status).is_some())
}

/// Returns the new leader's view after a change that may have removed the leader, waiting for the election.
pub(super) async fn wait_for_leader(mut status: QuorumStatus) -> anyhow::Result<QuorumStatus> {
    let members: Vec<Address> =
        status.members.iter().filter_map(|member| member.address.parse().ok()).collect();
    let deadline = Instant::now() + ELECTION_TIMEOUT;
    while leader(&status).is_none() && Instant::now() < deadline {
        sleep(RETRY_INTERVAL).await;
        status = best(&members).await?;
    }
    Ok(status)
}

/// Returns the leader's view if any master leads to it, or else the first view received.
pub(in crate::verbs) async fn best(masters: &[Address]) -> anyhow::Result<QuorumStatus> {
    let mut fallback = None;
    let mut error = anyhow::anyhow!("no master address was given");
    for master in masters {
        match fetch_status(master).await {
            Ok(status) if status.leader > 0 && status.leader == status.node_id => {
                return Ok(status);
            }
            Ok(status) => {
                if let Some(leader) = leader(&status)
                    && let Ok(status) = fetch_status(&leader).await
                {
                    return Ok(status);
                }
                fallback = fallback.or(Some(status));
            }
            Err(failure) => error = failure,
        }
    }
    fallback.ok_or(error)
}

/// Returns the address of the leader in a master's view.
pub(super) fn leader(status: &QuorumStatus) -> Option<Address> {
    let leads = |member: &&Member| member.node_id == status.leader;
    status.members.iter().find(leads)?.address.parse().ok()
}

async fn fetch_status(master: &Address) -> anyhow::Result<QuorumStatus> {
    let mut client = connect(master).await?;
    let response = timeout(SHOW_TIMEOUT, client.show(ShowRequest {})).await;
    let response = response
        .map_err(|_| anyhow::anyhow!("{master} did not respond within {SHOW_TIMEOUT:?}"))?;
    let explain = |status: tonic::Status| match std::error::Error::source(&status) {
        Some(_) if client::trust().is_none() => {
            anyhow::anyhow!("{master} closed the connection; {}", client::LOGIN_HINT)
        }
        Some(_) => anyhow::anyhow!("the connection to {master} was lost"),
        None => anyhow::anyhow!("{}", status.message()),
    };
    Ok(response.map_err(explain)?.into_inner())
}

pub(super) fn print(status: &QuorumStatus, json: bool) -> anyhow::Result<()> {
    use std::io::Write;
    let row = row(status);
    let mut stdout = std::io::stdout();
    if json {
        return Ok(writeln!(stdout, "{}", serde_json::to_string(&row)?)?);
    }
    if row.cluster_id.is_empty() && row.members.is_empty() {
        return Ok(writeln!(stdout, "this master has not formed or joined a quorum yet")?);
    }
    let leader = row.leader.map_or_else(|| "none".into(), |node| format!("node {node}"));
    let (cluster, term, first) = (table::or_dash(&row.cluster_id), row.term, row.first_index);
    writeln!(
        stdout,
        "cluster {cluster}, term {term}, leader {leader}, journal from {first} to {}",
        row.committed_index
    )?;
    table::print(&row.members, false)?;
    Ok(())
}

fn row(status: &QuorumStatus) -> StatusRow {
    let some = |number: u64| Some(number).filter(|number| *number > 0);
    let member = |member: &Member| MemberRow {
        node: member.node_id,
        address: member.address.clone(),
        voter: member.voter,
        leader: member.node_id == status.leader,
        matched_index: some(member.matched_index),
        reachable: member.unreachable_ms.map(|ms| ms == 0),
        unreachable_seconds: member.unreachable_ms.and_then(some).map(|ms| ms / 1000),
    };
    StatusRow {
        cluster_id: status.cluster_id.clone(),
        term: status.term,
        leader: some(status.leader),
        feature_level: status.feature_level.max(1),
        first_index: status.first_index,
        committed_index: status.committed_index,
        applied_index: status.applied_index,
        state: status.state.clone(),
        members: status.members.iter().map(member).collect(),
    }
}
