//! Shared test fixtures: a fake master, agent processes and message builders.

mod agent;
pub(crate) mod busybox;
pub(crate) mod cgroups;
pub(crate) mod containers;
pub(crate) mod disk;
pub(crate) mod executor;
pub(crate) mod http;
pub(crate) mod layout;
mod master;
pub(crate) mod netns;
pub(crate) mod networks;
pub(crate) mod oci;
pub(crate) mod outcome;
pub(crate) mod protobuf;
pub(crate) mod server;
pub(crate) mod session;

use std::path::Path;
use std::time::{Duration, Instant};

use protocol::v1;
use protocol::v1::framework_info::{Capability, capability};

pub(crate) use agent::{AgentProcess, free_port, kill_shims, shim_of};
pub(crate) use agent_sys::testing::skip;
pub(crate) use master::{FakeMaster, Received};

/// The timeout of every wait. It is generous because passing tests never reach it.
pub(crate) const DEADLINE: Duration = Duration::from_secs(300);
pub(crate) const FRAMEWORK: &str = "F-0001";

/// Starts a fake master and a registered agent with additional flags.
pub(crate) async fn connected(work: &Path, flags: &[&str]) -> (FakeMaster, AgentProcess) {
    let master = FakeMaster::start().await;
    let agent = AgentProcess::start_with(&master, work, flags);
    master.wait_connected(1).await;
    (master, agent)
}

pub(crate) fn framework() -> v1::FrameworkInfo {
    let capability = |kind: capability::Type| Capability { r#type: Some(kind.into()) };
    v1::FrameworkInfo {
        user: "root".to_owned(),
        name: "test".to_owned(),
        id: Some(FRAMEWORK.into()),
        checkpoint: Some(true),
        roles: vec!["*".to_owned()],
        capabilities: vec![
            capability(capability::Type::MultiRole),
            capability(capability::Type::PartitionAware),
            capability(capability::Type::TaskKillingState),
        ],
        ..Default::default()
    }
}

/// A command task that runs this script.
pub(crate) fn task(task_id: &str, script: &str) -> v1::TaskInfo {
    v1::TaskInfo {
        name: task_id.to_owned(),
        task_id: task_id.into(),
        agent_id: "cluster-S0".into(),
        resources: vec![v1::Resource::scalar("cpus", 0.1), v1::Resource::scalar("mem", 32.0)],
        command: Some(v1::CommandInfo { value: Some(script.to_owned()), ..Default::default() }),
        ..Default::default()
    }
}

/// Builds a default executor, which the agent emulates.
pub(crate) fn default_executor(executor_id: &str) -> v1::ExecutorInfo {
    v1::ExecutorInfo {
        r#type: Some(v1::executor_info::Type::Default.into()),
        executor_id: executor_id.into(),
        framework_id: Some(FRAMEWORK.into()),
        resources: vec![
            v1::Resource::scalar("cpus", 0.1),
            v1::Resource::scalar("mem", 32.0),
            v1::Resource::scalar("disk", 32.0),
        ],
        ..Default::default()
    }
}

/// Polls until `probe` returns a value.
pub(crate) fn poll<T>(what: &str, mut probe: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = probe() {
            return found;
        }
        assert!(started.elapsed() < DEADLINE, "no {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}
