//! State shared by all parts of a running master.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use history::JournalError;
use journal::{Journal, ReadError};
use protocol::v1::{self, MasterInfo, master_info};
use statemachine::{Command, Rejection, Reply, Session, Time};
use tokio::sync::Semaphore;

use crate::auth::Access;
use crate::auth::rate_limit::Admission;
use crate::config::Config;
use crate::leader::{Caller, Inbox, SubmitError};
use crate::quorum::leadership::LeadershipWatch;
use crate::quorum::replica::Reader;
use crate::service::documents::Documents;
use crate::service::modules::MasterModules;
use crate::service::queries::Queries;
use crate::service::render::Rendered;
use crate::sessions::confirmed::Confirmed;
use crate::sessions::rejection_log::RejectionLog;
use crate::sessions::render_pool::RenderPool;
use crate::sessions::streams::Streams;
use crate::telemetry::counters::Counters;

/// A running master.
#[derive(Debug)]
pub(crate) struct Master {
    pub(crate) config: Arc<Config>,
    pub(crate) journal: Journal,
    pub(crate) stand: LeadershipWatch,
    pub(crate) committed: Reader,
    pub(crate) inbox: Inbox,
    pub(crate) streams: Streams,
    pub(crate) counters: Counters,
    /// Who may ask for what.
    pub(crate) access: Access,
    pub(crate) modules: MasterModules,
    /// How fast schedulers may call.
    pub(crate) admission: Admission,
    /// How far agents have done as they were told.
    pub(crate) confirmed: Confirmed,
    pub(crate) rejected_agents: RejectionLog,
    /// Where long answers are written.
    pub(crate) desk: RenderPool<Rendered>,
    pub(crate) queries: Arc<Queries>,
    pub(crate) documents: Arc<Documents>,
    /// Room for those who listen to events.
    pub(crate) listeners: Arc<Semaphore>,
    pub(crate) started: Time,
}

impl Master {
    /// Has a command decided, and waits until what came of it is committed.
    pub(crate) async fn ask(
        &self,
        term: u64,
        command: impl Into<Command>,
        bytes: usize,
        caller: Caller,
    ) -> Result<Result<Reply, Rejection>, SubmitError> {
        self.inbox.ask(term, (command.into(), bytes), caller).await
    }

    /// Tells the leader that a stream ended before it was known whose it was.
    pub(crate) fn ended(&self, session: Session, command: impl Into<Command>) {
        self.inbox.ended(session.0 >> 32, command);
    }

    /// What its journal's files have, from where nothing is missing before the entry `from`, and up to `to` at least. Takes
    /// a while.
    pub(crate) fn past(&self, from: u64, to: u64) -> Result<history::Journal, JournalError> {
        let first = self.journal.status().first_index.max(from);
        let journal = history::Journal::open_since(&self.config.work_dir, first)?;
        match journal.last() {
            // what comes after nothing leaves no gap
            last if last < Some(to) => {
                let first = last.map_or(0, |last| last + 1);
                Err(ReadError::Gap { first, last: to }.into())
            }
            _ => Ok(journal),
        }
    }

    /// Has mended what kept somebody from reading the past. Whether it is worth to read on: not if the same was `mended`
    /// for him before.
    pub(crate) async fn mend(
        &self,
        error: &JournalError,
        mended: &mut BTreeSet<Option<PathBuf>>,
    ) -> bool {
        let damaged = error.damaged_segment();
        if !mended.insert(damaged.map(Path::to_path_buf)) {
            return false;
        }
        let done = self.journal.mend(damaged).await;
        done.inspect_err(|error| tracing::error!(%error, "cannot repair journal history")).is_ok()
    }

    /// This master as clients know it.
    pub(crate) fn info(&self) -> MasterInfo {
        let (host, port) = self.config.advertised();
        let domain = self.config.allocation.domain.clone();
        MasterInfo { domain, ..self.describe((&host, port), self.config.public_hostname()) }
    }

    /// A master of this cluster as clients know it, but for its domain: the others reach it at this host
    /// and port, clients by this name.
    pub(crate) fn describe(&self, (host, port): (&str, u16), hostname: String) -> MasterInfo {
        let ip: Option<Ipv4Addr> = host.parse().ok();
        let capability =
            |it: master_info::capability::Type| master_info::Capability { r#type: Some(it as i32) };
        MasterInfo {
            id: self.journal.identity().cluster_id,
            // as Mesos has it: the four bytes in the order of the network, read by a little-endian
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

    /// Where this master is for clients that take that apart.
    pub(crate) fn pid(&self) -> String {
        let (host, port) = self.config.advertised();
        pid(&host, port)
    }

    /// Addresses of all masters, this one first.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let own = self.config.address();
        let members = self.journal.status().members;
        let others = members.into_iter().map(|member| member.address).filter(|it| *it != own);
        std::iter::once(own.clone()).chain(others).collect()
    }
}

/// The libprocess address that clients take apart to find a master.
fn pid(host: &str, port: u16) -> String {
    format!("master@{}", protocol::address::join(host, port))
}
