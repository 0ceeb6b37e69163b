//! Isolator that sets the hostname requested by a container or its default executor.

use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use container_model::is_hostname;

use crate::container::{Container, namespaces};
use crate::isolators::Isolator;

#[derive(Debug)]
pub(crate) struct Hostname;

impl Isolator for Hostname {
    fn name(&self) -> &'static str {
        "namespaces/uts"
    }

    fn validate(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        self.prepare(container, spec)
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let name = container
            .inherited_settings()
            .find_map(|own| own.network.hostname.clone().filter(|it| !it.is_empty()));
        let Some(name) = name else { return Ok(()) };
        if !is_hostname(&name) {
            return Err(IsolateError::Refused(format!("invalid hostname '{name}'")));
        }
        namespaces::check("uts").map_err(|why| {
            IsolateError::Refused(format!("cannot set the container's hostname: {why}"))
        })?;
        spec.hostname = Some(name);
        Ok(())
    }
}
