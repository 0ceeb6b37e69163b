//! Bootstraps a new quorum, or waits to be added to an existing one.
//!
//! The initial masters poll one another until all have responded with empty journals. Each then derives the same
//! quorum: node IDs follow the order of the addresses, and the first master's incarnation is the cluster ID.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use journal::{FORMAT, Identity, Journal, Member, MemberStatus, OpenError};
use protocol::quorum::{self, IdentifyRequest, QuorumStatus, ShowRequest};
use protocol::rpc::{self, ConnectOptions};
use tokio::sync::watch;

use crate::config::{Flags, QuorumError};
use crate::quorum::rpc::JoinState;

/// How long an initial member may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before the initial members are polled again.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between log messages about members that have not responded.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Why this master cannot join a quorum.
#[derive(Debug, thiserror::Error)]
pub enum FormError {
    /// The list of initial members is invalid.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// The quorum exists, and this work directory is not a member.
    #[error(
        "{address} belongs to cluster {cluster_id}, and this work directory is not a member of its quorum; \
         start this master with --join and an empty directory, then run `mesolith quorum replace` or \
         `mesolith quorum add`"
    )]
    AlreadyFormed {
        /// The master that reported the quorum.
        address: String,
        /// The quorum's cluster id.
        cluster_id: String,
    },
    /// An initial member belongs to another quorum.
    #[error(
        "{address} belongs to another quorum (cluster {cluster_id}); to join an existing quorum, start this \
         master with --join and an empty directory, then run `mesolith quorum replace` or `mesolith quorum \
         add`"
    )]
    OtherQuorum {
        /// The member's address.
        address: String,
        /// Its cluster id.
        cluster_id: String,
    },
    /// ZooKeeper records a quorum without this master, or of another size.
    #[error(
        "ZooKeeper records the quorum {members}, which does not match this master's address or --quorum; start \
         this master with --join and run `mesolith quorum add`, or, if that cluster no longer exists, delete \
         the znode {path}"
    )]
    OtherMembers {
        /// The recorded addresses.
        members: String,
        /// The znode that holds them.
        path: String,
    },
    /// An initial member uses another journal format.
    #[error("{address} uses journal format {theirs}, but this master uses format {FORMAT}")]
    Format {
        /// The member's address.
        address: String,
        /// Its format.
        theirs: u32,
    },
    /// The journal belongs to a master that other hosts could reach.
    #[error(transparent)]
    Exposed(#[from] protocol_server::exposure::Exposed),
    /// The journal belongs to a member with another address.
    #[error(
        "the journal in {dir} belongs to {recorded} in the quorum {members}, but this master's address is \
         {known}; use the original --ip, --port and --masters, or move the whole quorum with `mesolith quorum \
         recover`"
    )]
    OtherAddress {
        /// The work directory.
        dir: String,
        /// The member's address in the quorum.
        recorded: String,
        /// All members.
        members: String,
        /// Names of this master.
        known: String,
    },
    /// The node id could not be persisted.
    #[error("cannot join the quorum")]
    Join(#[source] OpenError),
    /// The peer service has stopped.
    #[error("this master was stopped before it joined a quorum")]
    Stopped,
}

/// This master's membership in a quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeAssignment {
    /// The node id.
    pub(crate) node: u64,
    /// For initial members: all members, and the cluster id of the quorum to form.
    pub(crate) founding: Option<(BTreeMap<u64, Member>, String)>,
}

/// Determines this master's node id, waiting as long as necessary.
pub(crate) async fn assign_node(
    (config, connect_options): (&Flags, &ConnectOptions),
    identity: &mut Identity,
    join_state: &mut watch::Receiver<JoinState>,
) -> Result<NodeAssignment, FormError> {
    if identity.node != 0 {
        return Ok(NodeAssignment { node: identity.node, founding: None });
    }
    if config.join {
        return accept_invitation(&config.work_dir, identity, join_state).await;
    }
    found((config, connect_options), identity).await
}

/// Waits until a leader's first message assigns this master a node id.
async fn accept_invitation(
    dir: &Path,
    identity: &mut Identity,
    join_state: &mut watch::Receiver<JoinState>,
) -> Result<NodeAssignment, FormError> {
    tracing::info!("waiting to be added to a quorum (mesolith quorum add)");
    let invited =
        join_state.wait_for(|join_state| matches!(join_state, JoinState::Invited(..))).await;
    let invited = invited.map_err(|_| FormError::Stopped)?.clone();
    let JoinState::Invited(_, invitation) = invited else { return Err(FormError::Stopped) };
    identity.join(dir, invitation.node, &invitation.cluster_id).map_err(FormError::Join)?;
    Ok(NodeAssignment { node: invitation.node, founding: None })
}

/// Polls the initial members until this master's node id is determined.
pub(crate) async fn found(
    (config, connect_options): (&Flags, &ConnectOptions),
    identity: &mut Identity,
) -> Result<NodeAssignment, FormError> {
    let founders = initial_members(config).await?;
    let own = config.address();
    let mut reminder = tokio::time::interval(LOG_INTERVAL);
    reminder.tick().await;
    loop {
        let request =
            founders.iter().map(|address| poll_member((address, connect_options), &own, identity));
        let reports = join_all(request).await;
        if let Some((address, status)) = reports.iter().flatten().find_map(PeerReport::formed) {
            return rejoin(config, identity, address, status);
        }
        let missing = founders.iter().zip(&reports).filter_map(|(address, report)| {
            report.as_ref().err().map(|cause| format!("{address}: {cause}"))
        });
        let missing: Vec<_> = missing.collect();
        if missing.is_empty() {
            return agree(&own, reports.into_iter().flatten().collect());
        }
        tokio::select! {
            _ = reminder.tick() => tracing::info!(?missing, "waiting for the other masters"),
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }
}

/// Returns the addresses in `--masters`, or those that the masters agree on in ZooKeeper.
async fn initial_members(config: &Flags) -> Result<Vec<String>, FormError> {
    let Some((url, count)) = config.rendezvous() else { return Ok(config.founders()?) };
    let (own, timeout) = (config.address(), config.zookeeper.zk_session_timeout);
    let members = Box::pin(zookeeper::agree_on_members(url, timeout, &own, count)).await;
    if members.len() != count || !members.contains(&own) {
        return Err(FormError::OtherMembers {
            members: members.join(","),
            path: zookeeper::members_path(url),
        });
    }
    config.zookeeper.discovered.set(members.clone().into());
    Ok(members)
}

/// The response of an initial member.
#[derive(Clone, Debug)]
struct PeerReport {
    address: String,
    identity: quorum::Identity,
    status: QuorumStatus,
}

impl PeerReport {
    /// Returns the member's address and quorum status, if its quorum is formed.
    fn formed(&self) -> Option<(&str, &QuorumStatus)> {
        (!self.status.members.is_empty()).then_some((&*self.address, &self.status))
    }
}

/// Polls one member. The error gives the reason for a missing response.
async fn poll_member(
    (address, connect_options): (&str, &ConnectOptions),
    own: &str,
    identity: &Identity,
) -> Result<PeerReport, String> {
    if address == own {
        let identity = quorum::Identity {
            incarnation: identity.incarnation.clone(),
            cluster_id: identity.cluster_id.clone(),
            format: FORMAT,
            ..quorum::Identity::default()
        };
        let status = QuorumStatus::default();
        return Ok(PeerReport { address: address.to_owned(), identity, status });
    }
    let describe = |status: tonic::Status| match status.code() {
        tonic::Code::Unauthenticated => "authentication failed; check --credential".to_owned(),
        _ => "no response".to_owned(),
    };
    let request = async {
        let channel = rpc::channel(address, connect_options).map_err(|error| error.to_string())?;
        let mut client = rpc::quorum_client(channel);
        let identity = client.identify(IdentifyRequest {}).await.map_err(describe)?.into_inner();
        let status = client.show(ShowRequest {}).await.map_err(describe)?.into_inner();
        Ok(PeerReport { address: address.to_owned(), identity, status })
    };
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, request).await;
    response.unwrap_or_else(|_| Err("no response".to_owned()))
}

/// Recovers this master's node id from an existing quorum, or fails if it is not a member.
fn rejoin(
    config: &Flags,
    identity: &mut Identity,
    address: &str,
    status: &QuorumStatus,
) -> Result<NodeAssignment, FormError> {
    let known = status.members.iter().find(|member| member.incarnation == identity.incarnation);
    let Some(known) = known else {
        let (address, cluster_id) = (address.to_owned(), status.cluster_id.clone());
        return Err(FormError::AlreadyFormed { address, cluster_id });
    };
    identity.join(&config.work_dir, known.node_id, &status.cluster_id).map_err(FormError::Join)?;
    Ok(NodeAssignment { node: known.node_id, founding: None })
}

/// Derives the new quorum from the responses of all initial members.
fn agree(own: &str, reports: Vec<PeerReport>) -> Result<NodeAssignment, FormError> {
    let cluster_id = reports.first().map_or_else(String::new, |first| {
        let incarnation = &first.identity.incarnation;
        uuid::Uuid::parse_str(incarnation).map_or(incarnation.clone(), |it| it.to_string())
    });
    let mut node = 0;
    let mut members = BTreeMap::new();
    for (number, PeerReport { address, identity, .. }) in (1..).zip(reports) {
        if identity.format != FORMAT {
            return Err(FormError::Format { address, theirs: identity.format });
        }
        if !identity.cluster_id.is_empty() && identity.cluster_id != cluster_id {
            return Err(FormError::OtherQuorum { address, cluster_id: identity.cluster_id });
        }
        if address == own {
            node = number;
        }
        members.insert(number, Member { address, incarnation: identity.incarnation });
    }
    Ok(NodeAssignment { node, founding: Some((members, cluster_id)) })
}

/// Checks that this master's address is the one recorded in the quorum. A single master may move, and a removed one has
/// no recorded address.
pub(crate) fn check_address(
    config: &Flags,
    node: u64,
    members: &[MemberStatus],
) -> Result<(), FormError> {
    let own = members.iter().find(|member| member.node == node);
    // On the loopback interface, the master would lose the agents that know it by the recorded address.
    let recorded = own.map(|it| ("the journal's quorum", it.address.clone()));
    config.exposure().check(config.ip, recorded.as_slice())?;
    let Some(own) = own.filter(|_| members.len() > 1) else { return Ok(()) };
    if config.is_at(&own.address) {
        return Ok(());
    }
    let known = config.names();
    let addresses: Vec<&str> = members.iter().map(|member| member.address.as_str()).collect();
    Err(FormError::OtherAddress {
        dir: config.work_dir.display().to_string(),
        recorded: own.address.clone(),
        members: addresses.join(","),
        known: known.join(" and "),
    })
}

/// Forms the quorum of an open journal, unless the journal has entries. An initial member that crashed halfway repeats
/// this step.
pub(crate) async fn form(
    (config, connect_options): (&Flags, &ConnectOptions),
    journal: &Journal,
    assignment: NodeAssignment,
) -> Result<(), FormError> {
    if journal.status().last_index > 0 || config.join {
        return Ok(());
    }
    let mut applied = journal.watch_applied();
    let formed = async {
        let assignment = match assignment.founding {
            Some(_) => assignment,
            None => found((config, connect_options), &mut journal.identity()).await?,
        };
        let Some((members, cluster_id)) = assignment.founding else { return Ok(()) };
        while let Err(error) = journal.form(members.clone(), &cluster_id).await {
            tracing::warn!(%error, "cannot form the quorum yet; retrying");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    tokio::select! {
        formed = formed => formed,
        // A leader has reached this master in the meantime.
        _ = applied.wait_for(|index| *index > 0) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(address: &str, incarnation: &str, cluster_id: &str) -> PeerReport {
        let identity = quorum::Identity {
            incarnation: incarnation.to_owned(),
            cluster_id: cluster_id.to_owned(),
            format: FORMAT,
            ..quorum::Identity::default()
        };
        PeerReport { address: address.to_owned(), identity, status: QuorumStatus::default() }
    }

    const FIRST: &str = "00112233445566778899aabbccddeeff";
    const NAME: &str = "00112233-4455-6677-8899-aabbccddeeff";

    #[test]
    fn initial_members_derive_the_same_quorum() {
        let reports = || vec![report("a:1", FIRST, ""), report("b:1", "x", NAME)];
        let of_a = agree("a:1", reports()).expect("agreed");
        let of_b = agree("b:1", reports()).expect("agreed");
        assert_eq!((of_a.node, of_b.node), (1, 2));
        assert_eq!(of_a.founding, of_b.founding);
        assert_eq!(of_a.founding.expect("founding").1, NAME);
    }

    fn check_membership(flags: &[&str], members: &[&str], expected: Result<(), &str>) {
        let flags = [flags, &["--allow-unauthenticated"]].concat();
        let config = crate::config::tests::parse(&flags).expect("flags");
        let member = |(node, address): (u64, &&str)| MemberStatus {
            node,
            address: (*address).to_owned(),
            incarnation: String::new(),
            voter: true,
            matched: None,
        };
        let members: Vec<_> = (1..).zip(members).map(member).collect();
        match (check_address(&config, 2, &members), expected) {
            (Ok(()), Ok(())) => {}
            (Err(error), Err(expected)) => {
                assert!(error.to_string().contains(expected), "{error}");
            }
            (found, _) => panic!("{flags:?}: {found:?}"),
        }
    }

    #[test]
    fn a_member_must_keep_its_recorded_address() {
        let members = ["127.0.0.1:10", "127.0.0.1:20", "127.0.0.1:30"];
        let at = |port: &'static str| ["--ip", "127.0.0.1", "--port", port];
        check_membership(&at("20"), &members, Ok(()));
        let text = "belongs to 127.0.0.1:20 in the quorum 127.0.0.1:10,127.0.0.1:20,127.0.0.1:30, but \
                    this master's address is 127.0.0.1:21";
        check_membership(&at("21"), &members, Err(text));
        check_membership(&["--ip", "10.0.0.1", "--port", "20"], &members, Err("10.0.0.1:20"));
        check_membership(&["--port", "20"], &["a:10", "10.0.0.9:20"], Ok(()));
        check_membership(&at("20"), &["a:10", "added.by.name:20"], Ok(()));
        check_membership(&at("21"), &["127.0.0.1:10"], Ok(()));
        check_membership(&at("21"), &[], Ok(()));
    }

    #[test]
    fn an_initial_member_of_another_quorum_is_reported() {
        let error = agree("a:1", vec![report("a:1", FIRST, ""), report("b:1", "x", "other")]);
        assert!(error.expect_err("rejected").to_string().contains("b:1 belongs to another quorum"));
    }
}
