//! Renders a container's identity as a stored directory, and the variables that name its files.

use std::borrow::Cow;
use std::collections::BTreeMap;

use scheduler_core::template::{Container, Mount, MountSource};
use task_launch::identity::{CA, DIRECTORY, MASTERS, TOKEN};

use crate::environment::Variables;

/// Adds the identity's variables, and returns the container with its directory as the last mount.
pub(crate) fn add<'a>(
    mut container: Cow<'a, Container>,
    namespace: Option<&str>,
    variables: &mut Variables,
) -> Cow<'a, Container> {
    if !container.identity {
        return container;
    }
    let files = [("MESOLITH_MASTER", MASTERS), ("MESOLITH_CA", CA), ("MESOLITH_TOKEN", TOKEN)];
    variables.extend(files.map(|(name, file)| (name.into(), format!("file://{DIRECTORY}/{file}"))));
    variables.extend(namespace.map(|name| ("MESOLITH_NAMESPACE".into(), name.into())));
    container.to_mut().mounts.push(Mount {
        path: DIRECTORY.into(),
        source: MountSource::Directory(BTreeMap::new()),
        read_only: true,
        mode: None,
        owner: None,
    });
    container
}
