//! Isolator that adds a container's output to the log of its service, job or framework.

use std::path::PathBuf;

use agent_config::Flags;
use agent_model::launch::IsolateError;
use agent_model::layout::WORKLOAD_LOGS;
use agent_shim::container::spec::{Spec, StoredLog, Streams};
use container_model::LogDriver;
use nix::sys::statvfs::statvfs;
use task_logs::api::Stream;
use task_logs::layout::Log;
use task_logs::write::Target;

use super::Isolator;
use crate::container::Container;

const DEFAULT_BYTES: u64 = 100 << 20;
/// All logs together may use this part of the disk.
const DISK_DIVISOR: u64 = 10;
/// Unless a flag sets its size, one log may use this part of that.
const LOG_DIVISOR: u64 = 4;

/// The place and the limits of an agent's logs.
#[derive(Clone, Debug)]
pub struct LogStore {
    pub root: PathBuf,
    /// The size of one log. 0 stores none.
    pub bytes_max: u64,
    pub total_bytes_max: u64,
}

impl LogStore {
    pub fn new(config: &Flags) -> Self {
        let disk = statvfs(&config.work_dir).ok().filter(|disk| disk.blocks() > 0);
        let size = disk.map_or(u64::MAX, |disk| disk.blocks().saturating_mul(disk.fragment_size()));
        let total_bytes_max = size / DISK_DIVISOR;
        let default = DEFAULT_BYTES.min(total_bytes_max / LOG_DIVISOR);
        let bytes_max = config.workload_log_size.unwrap_or(default);
        Self { root: config.work_dir.join(WORKLOAD_LOGS), bytes_max, total_bytes_max }
    }
}

impl Isolator for LogStore {
    fn name(&self) -> &'static str {
        "logs"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let logging = &container.settings.logging;
        // The output that a client receives may be a whole database.
        let is_wanted =
            self.bytes_max > 0 && !spec.awaits_owner && logging.driver != LogDriver::None;
        let Some(log) = container.log.as_ref().filter(|_| is_wanted) else { return Ok(()) };
        let directory =
            Log::of(&self.root, &log.framework_id, &log.workload, Stream::Stdout).directory;
        let bytes_max = logging.rotation().map_or(self.bytes_max, |(bytes, files)| {
            bytes.saturating_mul(files.into()).min(self.total_bytes_max / LOG_DIVISOR)
        });
        let target = Target { directory, bytes_max };
        spec.stored_log = Some(StoredLog { target, task: log.source.clone() });
        spec.streams.get_or_insert(Streams::OUTPUT);
        Ok(())
    }
}
