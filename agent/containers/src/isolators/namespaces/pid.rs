//! Isolator `namespaces/pid`: gives each container a PID namespace.

use agent_config::linux::LinuxFlags;
use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;

use crate::container::{Container, namespaces};
use crate::isolators::Isolator;

#[derive(Debug)]
pub(crate) struct PidNamespace {
    /// Whether containers may share the host's PID namespace.
    may_share: bool,
}

impl PidNamespace {
    /// Fails if PID namespaces are unavailable.
    pub(crate) fn new(flags: &LinuxFlags) -> Result<Self, String> {
        namespaces::check("pid")?;
        Ok(Self { may_share: !flags.disallow_sharing_agent_pid_namespace })
    }
}

impl Isolator for PidNamespace {
    fn name(&self) -> &'static str {
        "namespaces/pid"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let is_shared = container.settings.security.shares_pids;
        let of_executor = container.executor_settings.as_ref().map(|own| own.security.shares_pids);
        if is_shared && of_executor == Some(false) {
            return Err(IsolateError::Refused(
                "a task can share the default executor's PID namespace only if the executor shares the host's"
                    .to_owned(),
            ));
        }
        if is_shared && container.running_parent.is_none() && !self.may_share {
            let why = "this agent does not share its PID namespace".to_owned();
            return Err(IsolateError::Refused(why));
        }
        let host = container.running_parent.as_ref().filter(|_| is_shared);
        spec.has_own_pids = host.map_or(!is_shared, |host| host.spec.has_own_pids);
        if let Some(outer) = &mut spec.ends_with {
            outer.shares_pids = is_shared;
        }
        Ok(())
    }
}
