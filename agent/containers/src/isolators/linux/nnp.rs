//! Isolator `linux/nnp`: sets `no_new_privs`, so that setuid programs cannot gain privileges.

use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;

use crate::container::Container;
use crate::isolators::Isolator;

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
