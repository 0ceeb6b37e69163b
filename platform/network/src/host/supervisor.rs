//! Keeps the [helper](super::helper) running.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use durable_file::Writer;
use ipnet::Ipv4Net;

use super::DIRECTORY;
use super::helper::{INSTRUCTIONS_FILE, Instructions, VERB, open_lock};
use crate::model::DNS_PORT;

const LOG_FILE: &str = "helper.log";
const RESTART_INTERVAL: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(100);

/// The agent's knowledge of its helper.
#[derive(Debug)]
pub(super) struct Supervisor {
    work_dir: PathBuf,
    executable: PathBuf,
    version: (u64, i64),
    cluster_dns: Option<(String, Ipv4Addr)>,
    written: Option<Instructions>,
    children: Vec<Child>,
    started_at: Option<Instant>,
    is_serving: bool,
    /// The last words of a helper that failed.
    failure: Option<String>,
}

impl Supervisor {
    pub(super) fn new(
        work_dir: &Path,
        executable: PathBuf,
        cluster_dns: Option<(String, Ipv4Addr)>,
    ) -> Self {
        let version = fs::metadata(&executable).map_or_default(|it| (it.size(), it.mtime()));
        Self {
            work_dir: work_dir.to_owned(),
            executable,
            version,
            cluster_dns,
            written: None,
            children: Vec::new(),
            started_at: None,
            is_serving: false,
            failure: None,
        }
    }

    /// Starts a helper, unless one runs with these settings. Returns whether it serves names yet.
    pub(super) fn ensure(&mut self, gateway: Ipv4Addr, services: Ipv4Net) -> io::Result<bool> {
        let directory = self.work_dir.join(DIRECTORY);
        let wanted = Instructions {
            cluster_dns: self.cluster_dns.clone(),
            gateway,
            services,
            executable: self.version,
        };
        let mut is_replaced = false;
        if self.written.as_ref() != Some(&wanted) {
            let (path, text) = (directory.join(INSTRUCTIONS_FILE), serde_json::to_vec(&wanted)?);
            if !fs::read(&path).is_ok_and(|it| it == text) {
                Writer::volatile().replace(&path, &text)?;
                is_replaced = true;
            }
            self.written = Some(wanted);
        }
        self.reap(&directory);
        let is_running = open_lock(&directory)?.try_lock().is_err();
        self.is_serving &= is_running && !is_replaced;
        let may_start = self.children.is_empty()
            && self.started_at.is_none_or(|it| it.elapsed() >= RESTART_INTERVAL);
        if is_replaced || !is_running && may_start {
            self.started_at = Some(Instant::now());
            let mut command = Command::new(&self.executable);
            command.arg(VERB).arg(&self.work_dir).current_dir("/").process_group(0);
            command
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(File::create(directory.join(LOG_FILE))?);
            self.children.push(command.spawn()?);
        }
        if is_running && !self.is_serving {
            self.is_serving =
                TcpStream::connect_timeout(&(gateway, DNS_PORT).into(), CONNECT_TIMEOUT).is_ok();
        }
        match &self.failure {
            Some(failure) if !self.is_serving => return Err(io::Error::other(failure.clone())),
            _ => self.failure = None,
        }
        Ok(self.is_serving)
    }

    fn reap(&mut self, directory: &Path) {
        self.children.retain_mut(|child| match child.try_wait() {
            Ok(None) => true,
            Ok(Some(status)) if !status.success() => {
                let log = fs::read_to_string(directory.join(LOG_FILE)).unwrap_or_default();
                self.failure =
                    Some(format!("{status}: {}", log.lines().last().unwrap_or_default()));
                false
            }
            Ok(Some(_)) | Err(_) => false,
        });
    }

    /// Makes the helper exit.
    pub(super) fn dismiss(&mut self) {
        let _ = fs::remove_file(self.work_dir.join(DIRECTORY).join(INSTRUCTIONS_FILE));
        (self.written, self.is_serving) = (None, false);
    }
}
