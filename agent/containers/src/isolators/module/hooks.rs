//! The hook points inside a container's launch. A failed hook does not fail the launch.

use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use modules::Hooks;
use modules::api::Hook;

use super::{Isolator, check_environment, describe};
use crate::container::Container;

#[derive(Debug)]
pub(super) struct ContainerHooks(pub(super) Hooks);

impl Isolator for ContainerHooks {
    fn name(&self) -> &'static str {
        "hooks"
    }

    fn allows_slots(&self) -> bool {
        false
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let method = Hook::AGENT_LAUNCH_CONTAINER;
        for module in self.0.implementing(method) {
            let Ok(response) = module.call_blocking(method, describe(container)) else { continue };
            if let Err(cause) = check_environment(&response.environment) {
                module.fail(method, &cause);
                continue;
            }
            spec.environment.retain(|(name, _)| !response.environment.contains_key(name));
            spec.environment.extend(response.environment);
        }
        Ok(())
    }

    fn post_fetch(&self, container: &Container, _: &Spec) -> Result<(), IsolateError> {
        if !container.command.uris.is_empty() {
            for module in self.0.implementing(Hook::AGENT_POST_FETCH) {
                let _ = module.call_blocking(Hook::AGENT_POST_FETCH, describe(container));
            }
        }
        Ok(())
    }
}
