//! Isolator that sets the hostname requested by a container or its default executor.

use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;

use crate::container::{Container, namespaces};
use crate::isolators::Isolator;

/// The kernel's maximum hostname length.
const LENGTH_LIMIT: usize = 64;

#[derive(Debug)]
pub(crate) struct Hostname;

impl Isolator for Hostname {
    fn name(&self) -> &'static str {
        "namespaces/uts"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let name =
            container.infos().find_map(|info| info.hostname.clone().filter(|it| !it.is_empty()));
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

fn is_hostname(name: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty()
            && label
                .chars()
                .all(|character| character.is_ascii_alphanumeric() || "-_".contains(character))
    };
    name.len() <= LENGTH_LIMIT && name.strip_suffix('.').unwrap_or(name).split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_names_are_labels_between_dots() {
        for name in ["a", "web-1.example", "1", "my_app.example."] {
            assert!(is_hostname(name), "{name}");
        }
        for name in ["", "a b", "a..b", "a/b", "a\n", &"a".repeat(65)] {
            assert!(!is_hostname(name), "{name}");
        }
    }
}
