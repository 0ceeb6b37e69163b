//! Namespaces, their members, and administrators.

use std::collections::BTreeMap;

words! {
    /// What a member may do in a namespace.
    MemberLevel { Viewer = "viewer", Operator = "operator" }
}

body! {
    pub struct Namespaces {
        pub namespaces: Vec<Namespace>,
    }

    pub struct Namespace {
        pub name: String,
        pub created: String,
        pub members: Vec<Member>,
        pub services: usize,
        pub jobs: usize,
        /// Of all its jobs since it was created, including removed ones.
        pub job_usage: super::jobs::JobUsage,
        /// The limits of its role's quota, by resource.
        pub limits: BTreeMap<String, f64>,
        /// The services and jobs that members can view and remove, but not start or enter.
        pub unconfined: Vec<String>,
        /// The directories of the hosts that it may mount.
        pub shares: Vec<SharedDirectory>,
        /// The reserved ports that it may publish.
        pub ports: Vec<u16>,
        /// Whether its projects cannot connect to each other.
        pub isolated: bool,
    }

    #[serde(deny_unknown_fields)]
    pub struct GrantedPorts {
        /// Each for both TCP and UDP.
        pub ports: Vec<u16>,
    }

    #[serde(deny_unknown_fields)]
    pub struct SharedDirectory {
        /// The absolute path on every host.
        pub path: String,
        pub read_only: bool,
    }

    /// What the principal of a Mesos framework may do.
    #[serde(deny_unknown_fields)]
    pub struct FrameworkGrant {
        /// The role that it may use, with its descendants.
        pub role: String,
        /// The Unix users of its tasks.
        pub users: Vec<String>,
        /// Whether it may call the scheduler API without TLS.
        pub allow_plaintext: bool,
    }

    pub struct FrameworkGrants {
        pub principals: BTreeMap<String, FrameworkGrant>,
    }

    pub struct Member {
        /// A principal, or `group:` and the name of a single sign-on group.
        pub name: String,
        pub level: MemberLevel,
    }

    /// Creates a namespace unless it exists, and adds members to it.
    #[serde(deny_unknown_fields)]
    pub struct DefineNamespace {
        pub members: Vec<Member>,
    }

    /// Changes one membership.
    #[serde(deny_unknown_fields)]
    pub struct SetMember {
        /// A principal, or `group:` and the name of a single sign-on group.
        pub name: String,
        /// Null removes the member.
        pub level: Option<MemberLevel>,
    }

    pub struct Administrators {
        /// Principals and groups.
        pub administrators: Vec<String>,
        /// Whether principals without a grant are denied everything. Otherwise only `--acls` limits them.
        pub managed: bool,
    }
}
