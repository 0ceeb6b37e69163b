//! The conditions that a template must meet, whichever format it came from.
//!
//! Errors name a field of the typed definition, such as `template/containers(0)/command`.

mod container;
mod lifecycle;
mod members;
mod ports;
mod storage;

use std::collections::BTreeSet;

use scheduler_core::model::Path;
use scheduler_core::template::Template;

use self::container::{check_command, check_hooks, check_probes, check_resources, check_sizes};
pub(crate) use self::lifecycle::check_lifecycle;
use self::ports::{check_network, check_ports, check_routes};
pub(crate) use self::storage::check_group;
use self::storage::{check_files, check_mounts, check_volumes};

/// The maximum number of containers in a pod.
const CONTAINERS_MAX: usize = 64;
/// The maximum length of the name of a container or volume.
const NAME_BYTES_MAX: usize = 63;
/// The maximum length of a path.
const PATH_BYTES_MAX: usize = 1024;

/// Receives the path of a field and what is wrong with it.
pub(crate) type Errors<'a> = &'a mut dyn FnMut(&str, &str);

pub(crate) fn check(template: &Template, errors: Errors<'_>) {
    let error = &mut |field: &str, cause: &str| errors(&format!("template/{field}"), cause);
    let maximum = if template.pod.is_some() { CONTAINERS_MAX } else { 1 };
    if !(1..=maximum).contains(&template.containers.len()) {
        return error("containers", &format!("must have 1 to {maximum} items"));
    }
    check_names(template, error);
    check_network(template, error);
    check_ports(template, error);
    check_volumes(template, error);
    check_routes(template, error);
    for (index, container) in template.containers.iter().enumerate() {
        let error =
            &mut |field: &str, cause: &str| error(&format!("containers({index})/{field}"), cause);
        check_sizes(container, error);
        check_command(template, container, error);
        check_resources(container, error);
        check_mounts(template, container, error);
        check_files(container, error);
        check_probes(template, container, error);
        check_hooks(container, error);
    }
}

/// Returns whether a text can be part of a task id or a host name.
fn is_label(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && !name.contains(['/', '.'])
        && name.parse::<Path>().is_ok_and(|it| !it.is_root())
}

fn check_names(template: &Template, error: Errors<'_>) {
    let mut names = BTreeSet::new();
    for (index, container) in template.containers.iter().enumerate() {
        let field = format!("containers({index})/name");
        match (&container.name, &template.pod) {
            (None, None) => {}
            (Some(_), None) => error(&field, "is allowed only in a pod"),
            (Some(name), Some(_)) if is_label(name) && names.insert(name) => {}
            (_, Some(_)) => error(
                &field,
                &format!(
                    "must be unique, and at most {NAME_BYTES_MAX} lowercase letters, digits and hyphens"
                ),
            ),
        }
    }
}
