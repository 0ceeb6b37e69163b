//! The flags of a simulated agent, and the services that its core requires.

use std::sync::Arc;
use std::time::Duration;

use agent_core::decide::{Settings, UuidSource};
use agent_core::outlet::Outlet;
use journal::runtime;
use task_preparation::Policy;
use uuid::Uuid;

use crate::sim_event::Generation;

pub(super) fn settings(number: u8, generation: Generation, subnet: u8) -> Settings {
    Settings {
        work_dir: "/agent".into(),
        ip: format!("127.0.{subnet}.{number}"),
        address: format!("127.0.{subnet}.{number}:5051"),
        socket: None,
        confined_socket: None,
        speaks_tls: false,
        registration_timeout: Duration::from_secs(60),
        reregistration_timeout: Duration::from_secs(2),
        shutdown_grace: Duration::from_secs(5),
        recovery_timeout: Duration::from_mins(15),
        environment: Vec::new(),
        host_environment: Vec::new(),
        session_id: format!("{number}.{generation}"),
        limited: Vec::new(),
        // Every fourth host has the policy of a Mesos agent, which prepares nothing.
        policy: if number % 4 == 3 { Policy::default() } else { Policy::denying([]) },
        docker_stop_timeout: Some(Duration::ZERO),
        ignores_stop_timeout: false,
        default_container: None,
        tokens: None,
        acls: None,
        uuids: Arc::new(SeededUuids),
    }
}

#[derive(Debug)]
struct SeededUuids;

impl UuidSource for SeededUuids {
    fn generate(&self) -> Uuid {
        Uuid::from_u64_pair(runtime::random(), runtime::random())
    }
}

/// A placeholder: the simulation takes messages from the core's effects.
#[derive(Debug)]
pub(super) struct NullOutlet;

impl<T> Outlet<T> for NullOutlet {
    fn try_send(&self, _message: T) -> bool {
        false
    }

    fn queued(&self) -> usize {
        0
    }
}
