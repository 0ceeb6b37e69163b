//! Upgrades the views that agents up to release 0.4.0 have stored.

use network::feed::Table;

const VOLUME_ORDERS_KEY: &str = "volume-orders";
const PROBE_PREFIX: &str = "network/probes/";

/// Removes the orders, which contain credentials, and the probes from a stored table. Returns whether it had any.
pub(crate) fn remove_orders(table: &mut Table) -> bool {
    let keys: Vec<_> =
        table.keys(VOLUME_ORDERS_KEY).chain(table.keys(PROBE_PREFIX)).map(str::to_owned).collect();
    for key in &keys {
        table.remove(key);
    }
    !keys.is_empty()
}
