//! Converts the orders and the report about leases.

use super::macros::{entries, fields, variants};
use super::values::Convert;
use crate::proto;

entries!(task_lease::Orders => LeaseOrders);
variants!(task_lease::Order => LeaseOrder in lease_order {
    Hold { epoch, successor, granted },
    Guarantee { epoch, ticket },
    Release { epoch },
    Relay { epoch, holder, ticket, granted },
});
fields!(task_lease::Peer => Successor { address, hostname, uses_tls });
fields!(task_lease::Report => LeaseReport { request, ticket, leases, departures, relayed, tickets });
variants!(task_lease::Status => LeaseStatus in lease_status {
    Holding { epoch, is_valid, is_used },
    Guaranteeing { epoch, quiet_ms },
    Released { epoch, quiet_ms },
});
