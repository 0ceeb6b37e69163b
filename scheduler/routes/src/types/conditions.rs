//! The problems of services, hosts and everything else.

words! {
    /// `pending` is not in the journal yet. `clearing` is absent now, and ends unless it returns.
    ConditionState { Pending = "pending", Open = "open", Clearing = "clearing", Ended = "ended" }
}

body! {
    /// A period in which an object has a problem.
    pub struct Condition {
        /// A word such as `service-down`. Clients must accept unknown codes.
        pub code: String,
        /// The kind of the object, such as `service` or `host`.
        pub kind: String,
        pub object: String,
        /// The service, group or job that the object belongs to.
        pub owner: Option<String>,
        /// The host that the object is, is on, or is routed at.
        pub host: Option<String>,
        pub cause: String,
        /// The kind of what a service that lacks instances waits for, as in the service's own `reasonCode`.
        pub reason_code: Option<String>,
        pub state: ConditionState,
        /// Null while it is pending.
        pub start: Option<String>,
        pub end: Option<String>,
    }

    /// The conditions that the client may view.
    pub struct Conditions {
        pub conditions: Vec<Condition>,
    }
}
