//! Renders resources in the flat JSON form of the classic endpoints.

use protocol::v1;
use protocol_server::flat_resources::FlatResources;
use serde_json::{Value, json};

/// Sums by name, the four well-known scalars always there; ranges and sets as text.
pub(super) fn flat<'a>(resources: impl IntoIterator<Item = &'a v1::Resource>) -> Value {
    json!(resources.into_iter().collect::<FlatResources<'_>>())
}

/// The role that resources of an executor or task were allocated to.
pub(super) fn allocation_role(resources: &[v1::Resource]) -> Option<&str> {
    resources.iter().find_map(|resource| resource.allocation_info.as_ref()?.role.as_deref())
}

/// The role a resource is reserved for; nothing for one that is not.
pub(super) fn reservation(resource: &v1::Resource) -> Option<&str> {
    resource.reservations.last().and_then(|reservation| reservation.role.as_deref())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_four_scalars_are_always_there() {
        let shown = flat(&[
            v1::Resource::scalar("cpus", 0.1),
            v1::Resource::scalar("cpus", 0.2),
            v1::Resource::ranges("ports", &[(1, 2), (5, 6)]),
        ]);
        let expected =
            json!({"cpus": 0.3, "gpus": 0.0, "mem": 0.0, "disk": 0.0, "ports": "[1-2, 5-6]"});
        assert_eq!(shown, expected);
    }

    #[test]
    fn a_set_is_one_whatever_its_items_are_called() {
        let resources = protocol::resource::parse("disks:{sda-1,sda-2};ids:{};ports:[3-4]", "*");
        let shown = flat(&resources.expect("resources"));
        assert_eq!(shown["disks"], "{sda-1, sda-2}");
        assert_eq!(shown["ids"], "{}");
        assert_eq!(shown["ports"], "[3-4]");
    }
}
