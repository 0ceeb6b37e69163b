//! State shared by all parts of a running master.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use history::JournalError;
use identity::token::TokenError;
use journal::{Journal, ReadError};
use platform_state::Sealed;
use protocol::v1::{self, MasterInfo, master_info};
use statemachine::{Command, Principal, Rejection, Reply, Session, Time};
use tokio::sync::Semaphore;

use crate::auth::committed::{Committed, Platform};
use crate::auth::rate_limit::Admission;
use crate::auth::{Access, task_token};
use crate::config::Flags;
use crate::leader::{AgentFaults, Caller, Discovery, Inbox, SubmitError, calendar_time};
use crate::quorum::leadership::LeadershipWatch;
use crate::quorum::replica::Reader;
use crate::service::builtin::Builtin;
use crate::service::documents::Documents;
use crate::service::modules::MasterModules;
use crate::service::names::Names;
use crate::service::queries::Queries;
use crate::service::render::Rendered;
use crate::sessions::budget::Budget;
use crate::sessions::confirmed::Confirmed;
use crate::sessions::rejection_log::RejectionLog;
use crate::sessions::render_pool::RenderPool;
use crate::sessions::streams::Streams;
use crate::telemetry::counters::Counters;

/// A running master.
#[derive(Debug)]
pub(crate) struct Master {
    pub(crate) config: Arc<Flags>,
    pub(crate) builtin: Builtin,
    pub(crate) journal: Journal,
    /// Opens sealed values. New ones are sealed through [`keys`](super::keys).
    pub(crate) keyring: keyring::Keyring,
    pub(crate) key_sender: crate::quorum::keys::KeySender,
    /// Locked while a key is activated. It holds a generated key whose activation has failed so far.
    pub(crate) next_key: tokio::sync::Mutex<Option<u64>>,
    pub(crate) audit: super::audit_backlog::Auditor,
    pub(crate) leadership: LeadershipWatch,
    pub(crate) committed: Reader,
    pub(crate) inbox: Inbox,
    pub(crate) streams: Streams,
    pub(crate) counters: Counters,
    /// Authentication and authorization.
    pub(crate) access: Access,
    pub(crate) modules: MasterModules,
    /// Rate limits for scheduler calls.
    pub(crate) admission: Admission,
    /// The directives that agents have confirmed.
    pub(crate) confirmed: Confirmed,
    pub(crate) agent_faults: AgentFaults,
    pub(crate) nodes: super::nodes_observed::Observations,
    pub(crate) feed: super::feed::Hub,
    pub(crate) checked_hosts: super::checked_hosts::CheckedHosts,
    pub(crate) ingress: super::proxies::SharedProxies,
    pub(crate) images: images::Coordinator,
    pub(crate) discovery: Discovery,
    pub(crate) rejected_agents: RejectionLog,
    /// Renders small responses.
    pub(crate) render_pool: RenderPool<Rendered>,
    pub(crate) queries: Arc<Queries>,
    pub(crate) documents: Arc<Documents>,
    /// Set with `--dns-port`.
    pub(crate) names: Option<Arc<dyn Names>>,
    /// The memory of requests in flight.
    pub(crate) budget: Budget,
    /// Slots for event subscribers.
    pub(crate) listeners: Arc<Semaphore>,
    pub(crate) started: Time,
}

impl Committed for Master {
    fn platform(&self) -> Platform {
        Platform(self.committed.machines())
    }

    fn access_suspended_at(&self) -> Option<Time> {
        self.committed.machines().scheduler.access_suspended_at()
    }

    fn task_token(&self, sealed: &Sealed) -> Result<(Principal, Time), TokenError> {
        let machines = self.committed.machines();
        task_token::open(&self.keyring, (&machines.scheduler, &machines.cluster.state), sealed)
    }

    fn time(&self) -> Time {
        self.now()
    }
}

impl Master {
    /// Returns the time for reads: the cluster's time, but not before the last committed entry.
    pub(crate) fn now(&self) -> Time {
        self.calendar_time().max(self.committed.load().state.cluster.now)
    }

    /// Returns the cluster's time, for dates that others compare with their own clocks. Unlike the journal's time, it
    /// goes back when the clocks are corrected.
    pub(crate) fn calendar_time(&self) -> Time {
        calendar_time(&self.journal, self.committed.load().state.cluster.now)
    }

    /// Submits a command, and waits until its result is committed.
    pub(crate) async fn execute(
        &self,
        term: u64,
        command: impl Into<Command>,
        bytes: usize,
        caller: Caller,
    ) -> Result<Result<Reply, Rejection>, SubmitError> {
        self.inbox.execute(term, (command.into(), bytes), caller).await
    }

    /// Reports to the leader that a stream ended before its registration completed.
    pub(crate) fn ended(&self, session: Session, command: impl Into<Command>) {
        self.inbox.ended(session.0 >> 32, command);
    }

    /// Opens the journal files so that they cover the entries from `from` to at least `to`. Blocks.
    pub(crate) fn past(&self, from: u64, to: u64) -> Result<history::Journal, JournalError> {
        let first = self.journal.status().first_index.max(from);
        let journal = history::Journal::open_since(&self.config.work_dir, first)?;
        match journal.last() {
            // Missing entries at the end do not show up as a gap.
            last if last < Some(to) => {
                let first = last.map_or(0, |last| last + 1);
                Err(ReadError::Gap { first, last: to }.into())
            }
            _ => Ok(journal),
        }
    }

    /// Repairs the segment that caused a read error. Returns whether to retry the read, which it does only once per
    /// segment in `repaired`.
    pub(crate) async fn repair(
        &self,
        error: &JournalError,
        repaired: &mut BTreeSet<Option<PathBuf>>,
    ) -> bool {
        let corrupt = error.damaged_segment();
        if !repaired.insert(corrupt.map(Path::to_path_buf)) {
            return false;
        }
        let done = self.journal.mend(corrupt).await;
        done.inspect_err(|error| tracing::error!(%error, "cannot repair journal history")).is_ok()
    }

    /// Returns the flags and their values, for `/flags` and `GET_FLAGS`.
    pub(crate) fn flags(&self) -> BTreeMap<String, String> {
        self.config.list()
    }

    /// Returns this master's `MasterInfo`.
    pub(crate) fn info(&self) -> MasterInfo {
        let (host, port) = self.config.advertised();
        let domain = self.config.allocation.domain.clone();
        MasterInfo { domain, ..self.describe((&host, port), self.config.public_hostname()) }
    }

    /// Builds a `MasterInfo` without a fault domain, from a master's quorum address and public host name.
    pub(crate) fn describe(&self, (host, port): (&str, u16), hostname: String) -> MasterInfo {
        let ip: Option<Ipv4Addr> = host.parse().ok();
        let capability =
            |it: master_info::capability::Type| master_info::Capability { r#type: Some(it as i32) };
        MasterInfo {
            id: self.journal.identity().cluster_id,
            // As in Mesos: the bytes in network order, read as a little-endian integer.
            ip: ip.map_or(0, |ip| u32::from_le_bytes(ip.octets())),
            port: u32::from(port),
            pid: Some(pid(host, port)),
            hostname: Some(hostname.clone()),
            version: Some(protocol::API_VERSION.to_owned()),
            address: Some(v1::Address {
                hostname: Some(hostname),
                ip: host.parse::<IpAddr>().ok().map(|ip| ip.to_string()),
                port: i32::from(port),
            }),
            domain: None,
            capabilities: vec![
                capability(master_info::capability::Type::AgentUpdate),
                capability(master_info::capability::Type::AgentDraining),
                // Mesos 1.11 sends QUOTA_V2 without a type; mesos-go rejects the name in JSON.
                master_info::Capability::default(),
            ],
        }
    }

    /// Returns the URL at which clients reach this master.
    pub(crate) fn public_url(&self) -> String {
        let uses_tls = self.access.security.connect_options().tls.is_some();
        format!("{}://{}", if uses_tls { "https" } else { "http" }, self.config.public_address())
    }

    /// Returns this master's libprocess pid.
    pub(crate) fn pid(&self) -> String {
        let (host, port) = self.config.advertised();
        pid(&host, port)
    }

    /// Returns the addresses of all masters, starting with this one.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let own = self.config.address();
        let members = self.journal.status().members;
        let others = members.into_iter().map(|member| member.address).filter(|it| *it != own);
        std::iter::once(own.clone()).chain(others).collect()
    }
}

/// Formats a master's libprocess pid, which clients parse to find it.
fn pid(host: &str, port: u16) -> String {
    format!("master@{}", protocol::address::join(host, port))
}
