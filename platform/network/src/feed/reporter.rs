//! How a host's part of the network reports to the leader.

use crate::links;
use crate::model::{Findings, Status};

/// Sends reports to the leader. Each replaces the previous one of its kind.
pub trait Reporter: Send + Sync {
    /// Reports the host's configuration and its problems.
    fn report_status(&self, status: &Status);

    /// Reports the results of the current probes.
    fn report_findings(&self, findings: &Findings);

    /// Reports the broken links to other hosts.
    fn report_links(&self, links: &links::Report);
}
