//! What an agent's decisions depend on besides its state.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_model::tokens::Tokens;
use protocol::access::Acls;
use uuid::Uuid;

/// Settings that are constant while the agent runs.
#[derive(Debug, Clone)]
pub struct Settings {
    pub work_dir: PathBuf,
    pub ip: String,
    /// The `ip:port` at which executors reach the agent.
    pub address: String,
    /// The Unix socket for executors, if enabled.
    pub socket: Option<PathBuf>,
    /// The path at which confined executors find their socket. It serves only the executor API, and requires a token.
    pub confined_socket: Option<PathBuf>,
    /// Whether that port uses TLS.
    pub speaks_tls: bool,
    pub registration_timeout: Duration,
    pub reregistration_timeout: Duration,
    pub shutdown_grace: Duration,
    /// Replaces the default grace period of DOCKER tasks, and of services and jobs with an image.
    pub docker_stop_timeout: Option<Duration>,
    /// Whether `--docker-ignore-parameters` lists `stop-timeout`.
    pub ignores_stop_timeout: bool,
    /// Container of command tasks and custom executors that specify none.
    pub default_container: Option<protocol::v1::ContainerInfo>,
    pub recovery_timeout: Duration,
    /// Variables that all executors and tasks have.
    pub environment: Vec<(String, String)>,
    /// Variables that name host paths, which containers with an image do not receive.
    pub host_environment: Vec<(String, String)>,
    pub session_id: String,
    /// Resources whose limits an isolator enforces. Tasks may set limits only for these.
    pub limited: Vec<&'static str>,
    /// What it allows containers to do.
    pub policy: task_preparation::Policy,
    /// Signs executor authentication tokens, if a key is configured.
    pub tokens: Option<Tokens>,
    /// The ACLs that authorize `run_tasks`, if any.
    pub acls: Option<Arc<Acls>>,
    pub uuids: Arc<dyn UuidSource>,
}

/// Supplies container ids and status update UUIDs: random in production, reproducible in tests.
pub trait UuidSource: std::fmt::Debug + Send + Sync {
    /// Returns a UUID that has not been used before, even by an earlier run of the agent.
    fn generate(&self) -> Uuid;
}
