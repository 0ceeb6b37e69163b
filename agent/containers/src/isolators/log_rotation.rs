//! Isolator that enables rotation of a container's `stdout` and `stderr`.

use agent_model::launch::IsolateError;
use agent_shim::container::log::Rotations;
use agent_shim::container::spec::{Spec, Streams};

use super::Isolator;
use crate::container::Container;

#[derive(Debug)]
pub(super) struct LogRotation(pub Rotations);

impl Isolator for LogRotation {
    fn name(&self) -> &'static str {
        "logrotate"
    }

    fn prepare(&self, _: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        spec.rotations = self.0;
        // The program must write through the shim, not directly to the files.
        spec.streams.get_or_insert(Streams::OUTPUT);
        Ok(())
    }
}
