//! Isolator: what a container writes takes no more room than its files are given.

use super::{Container, IsolateError, Isolator};
use crate::shim::log::Rotations;
use crate::shim::spec::{Spec, Streams};

/// See the module.
#[derive(Debug)]
pub(crate) struct LogRotation(pub(crate) Rotations);

impl Isolator for LogRotation {
    fn name(&self) -> &'static str {
        "logrotate"
    }

    fn prepare(&self, _: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        spec.rotations = self.0;
        // Its program must not write to the files itself.
        spec.streams.get_or_insert(Streams::OUTPUT);
        Ok(())
    }
}
