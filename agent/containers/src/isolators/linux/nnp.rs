//! Isolator `linux/nnp`: no program gives a container more rights than it starts with, not even one of root's with
//! the setuid bit.

use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;

use crate::container::Container;
use crate::isolators::Isolator;

/// See the module.
#[derive(Debug)]
pub(crate) struct NoNewPrivileges;

impl Isolator for NoNewPrivileges {
    fn name(&self) -> &'static str {
        "linux/nnp"
    }

    fn prepare(&self, _: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        spec.no_new_privileges = true;
        Ok(())
    }
}
