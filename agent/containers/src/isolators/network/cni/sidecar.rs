//! Lets a container use the network namespace of another task, which keeps the attachments.

use std::path::PathBuf;

use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use container_model::is_hostname;

use super::Networks;
use crate::container::Container;
use crate::isolators::network::etc_files;

impl Networks {
    /// Returns the owner's network directory. As in Docker, the container also gets its host name.
    pub(super) fn join_owner(
        &self,
        container: &Container,
        spec: &mut Spec,
    ) -> Result<PathBuf, IsolateError> {
        let Some(directory) = container.network_of.as_deref().and_then(|id| self.found(id)) else {
            return Err(IsolateError::Refused(
                "the task whose network it joins is not running".to_owned(),
            ));
        };
        let hosts = etc_files::read(&directory.join("hosts")).unwrap_or_default();
        let hosts = String::from_utf8_lossy(&hosts);
        if let Some(name) = hosts.split_whitespace().next_back().filter(|name| is_hostname(name)) {
            spec.hostname = Some(name.to_owned());
        }
        Ok(directory)
    }
}
