//! Renders resources in the flat JSON form of the classic endpoints.

use protocol::v1;
use protocol_server::flat_resources::FlatResources;
use serde_json::{Value, json};

/// Sums resources by name. The four standard scalars are always present; ranges and sets are text.
pub(super) fn flat<'a>(resources: impl IntoIterator<Item = &'a v1::Resource>) -> Value {
    json!(resources.into_iter().collect::<FlatResources<'_>>())
}

/// Returns the role to which the resources are allocated.
pub(super) fn allocation_role(resources: &[v1::Resource]) -> Option<&str> {
    resources.iter().find_map(|resource| resource.allocation_info.as_ref()?.role.as_deref())
}

/// Returns the role for which a resource is reserved.
pub(super) fn reservation(resource: &v1::Resource) -> Option<&str> {
    resource.reservations.last().and_then(|reservation| reservation.role.as_deref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standard_scalars_are_always_present() {
        let rendered = flat(&[
            v1::Resource::scalar("cpus", 0.1),
            v1::Resource::scalar("cpus", 0.2),
            v1::Resource::ranges("ports", &[(1, 2), (5, 6)]),
        ]);
        let expected =
            json!({"cpus": 0.3, "gpus": 0.0, "mem": 0.0, "disk": 0.0, "ports": "[1-2, 5-6]"});
        assert_eq!(rendered, expected);
    }

    #[test]
    fn set_items_with_dashes_are_not_ranges() {
        let resources = protocol::resource::parse("disks:{sda-1,sda-2};ids:{};ports:[3-4]", "*");
        let rendered = flat(&resources.expect("resources"));
        assert_eq!(rendered["disks"], "{sda-1, sda-2}");
        assert_eq!(rendered["ids"], "{}");
        assert_eq!(rendered["ports"], "[3-4]");
    }
}
