//! Frameworks of namespaces.

use super::World;
use crate::framework::{Subscribe, Tenant};
use crate::{FrameworkId, Time};

impl World {
    /// Returns the SUBSCRIBE of a new framework of a namespace, with a failover timeout of a day.
    pub fn tenant_subscription(&mut self, namespace: &str) -> Subscribe {
        let mut subscribe = self.subscription(None, &[namespace]);
        subscribe.description.failover_timeout_ms = 86_400_000;
        subscribe.description.tenant =
            Some(Tenant { namespace: namespace.into(), created_at: Time(0) });
        subscribe
    }

    /// Subscribes a new framework of a namespace.
    pub fn tenant(&mut self, namespace: &str) -> FrameworkId {
        let subscribe = self.tenant_subscription(namespace);
        self.subscribe(subscribe)
    }
}
