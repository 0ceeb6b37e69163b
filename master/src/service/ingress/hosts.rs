//! Finds the host names that services route.

use std::collections::BTreeMap;

use scheduler_core::State;
use scheduler_core::ingress::routes;
use scheduler_core::model::Path;

/// Returns each routed host name with one of its services.
pub(crate) fn routed(state: &State) -> BTreeMap<&str, &Path> {
    let all = state.services.values();
    all.flat_map(|it| routes(it).iter().map(|route| (route.host.as_str(), &it.id))).collect()
}
