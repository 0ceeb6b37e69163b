//! Derives a principal's permissions from the ACLs, its memberships, and whether the cluster is managed.

use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use platform_state::namespaces::{FIRST_ADMINISTRATOR, Level, is_node};
use platform_state::people::{is_metrics_reader, is_sso};
use protocol::access::{Acls, Action, Rights};
use scheduler_core::services::identity::namespace_of;
use statemachine::{Principal, Time};

use super::{Access, Permissions};

static NOTHING: LazyLock<Arc<Acls>> =
    LazyLock::new(|| Arc::new(r#"{"permissive":false}"#.parse().expect("these ACLs are valid")));

static METRICS: LazyLock<Arc<Acls>> = LazyLock::new(|| {
    let acls = r#"{"permissive":false,"get_endpoints":[{"principals":{"type":"ANY"},
        "paths":{"values":["/metrics","/metrics/snapshot"]}}]}"#;
    Arc::new(acls.parse().expect("these ACLs are valid"))
});

/// The latest ACLs of `--acls`, and the same without a permissive default.
#[derive(Clone, Debug, Default)]
pub(super) struct StrictAcls(Arc<Mutex<Option<[Arc<Acls>; 2]>>>);

/// What the replicated state says about a principal.
enum Standing {
    /// The cluster is not managed, and the principal never was a member. Only the ACLs apply.
    Unknown,
    Administrator,
    Node,
    MetricsReader,
    /// It is a task with an identity of the namespace that was created at this time.
    Identity(Arc<str>, Time),
    /// It has only these ACLs.
    Framework(Arc<Acls>),
    /// It has only what an entry of the ACLs or one of these memberships grants.
    Limited(Vec<Membership>),
}

struct Membership {
    namespace: Arc<str>,
    operates: bool,
    created_ms: u64,
}

impl StrictAcls {
    fn of(&self, acls: Arc<Acls>) -> Arc<Acls> {
        let mut cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        cached.take_if(|[given, _]| !Arc::ptr_eq(given, &acls));
        let [_, strict] = cached.get_or_insert_with(|| {
            let strict = Arc::new(acls.denying_by_default());
            [acls, strict]
        });
        strict.clone()
    }
}

impl Access {
    /// Returns a principal's current permissions.
    pub(crate) fn permissions(&self, principal: Option<&Principal>) -> Permissions {
        let with = |acls| Rights::new(acls, principal.map(|it| it.0.clone()));
        Permissions(match self.standing(principal) {
            Standing::Unknown => with(self.acls(principal)),
            Standing::Administrator => with(None),
            Standing::Node => with(Some(NOTHING.clone())),
            Standing::MetricsReader => with(Some(METRICS.clone())),
            Standing::Identity(namespace, created_at) => with(Some(NOTHING.clone()))
                .with_creation_times([(namespace.clone(), created_at.0)])
                .with_identity_of(namespace),
            Standing::Framework(acls) => with(Some(acls)).with_own_frameworks(),
            Standing::Limited(namespaces) => {
                let acls = match self.acls(principal) {
                    // A module decides for each principal, so its default is deliberate.
                    Some(acls) if self.authorizer.is_some() => acls,
                    Some(acls) => self.strict_acls.of(acls),
                    None => NOTHING.clone(),
                };
                with(Some(acls))
                    .with_namespaces(
                        namespaces.iter().map(|it| (it.namespace.clone(), it.operates)),
                    )
                    .with_creation_times(
                        namespaces.into_iter().map(|it| (it.namespace, it.created_ms)),
                    )
            }
        })
    }

    /// Returns whether the principal's permissions depend on the replicated state.
    pub(crate) fn has_standing(&self, principal: &Principal) -> bool {
        !matches!(self.standing(Some(principal)), Standing::Unknown)
    }

    fn standing(&self, principal: Option<&Principal>) -> Standing {
        let platform = self.platform();
        let is_managed =
            self.is_managed || platform.as_ref().is_some_and(|it| it.nodes.is_managed());
        // An operator has listed each principal of `--credentials`, but not the users of an identity provider.
        let is_limited = is_managed || principal.is_some_and(|name| is_sso(name));
        let stranger = if is_limited { Standing::Limited(Vec::new()) } else { Standing::Unknown };
        match (principal, platform) {
            (Some(name), _) if is_metrics_reader(name) => Standing::MetricsReader,
            (Some(name), _) if is_managed && is_node(name) => Standing::Node,
            (Some(name), _) if is_managed && &**name == FIRST_ADMINISTRATOR => {
                Standing::Administrator
            }
            (Some(name), Some(platform)) => {
                let (namespaces, groups) = (&platform.namespaces, platform.people.groups_of(name));
                if let Some(namespace) = namespace_of(name).filter(|_| is_managed)
                    && let Some(created_at) = namespaces.created_at(namespace)
                {
                    return Standing::Identity(namespace.into(), created_at);
                }
                // Administrators have an entry among the memberships too.
                if self.suspended_at().is_some()
                    && namespaces.memberships_of(name, groups).is_some()
                {
                    return Standing::Limited(Vec::new());
                }
                if namespaces.is_administrator(name, groups) {
                    return Standing::Administrator;
                }
                let grant = namespaces.frameworks().get(&**name);
                if let Some(acls) = grant.and_then(|grant| self.granted_acls.of(name, grant)) {
                    return Standing::Framework(acls);
                }
                namespaces.memberships_of(name, groups).map_or(stranger, |all| {
                    let membership = |(namespace, level): (Arc<str>, Level)| Membership {
                        created_ms: namespaces.created_at(&namespace).map_or(0, |it| it.0),
                        operates: level == Level::Operator,
                        namespace,
                    };
                    Standing::Limited(all.into_iter().map(membership).collect())
                })
            }
            _ => stranger,
        }
    }
}

impl Permissions {
    /// Returns whether the ACLs allow the principal any action.
    pub(crate) fn has_actions(&self) -> bool {
        Action::all().any(|it| self.may_any(it))
    }

    /// Returns whether the principal may read the metrics that name frameworks, roles and workloads.
    pub(crate) fn can_view_all_metrics(&self) -> bool {
        self.can_view_all() || self.principal().is_some_and(is_metrics_reader)
    }

    /// Returns whether these permissions include the memberships and the administration of earlier ones.
    pub(crate) fn retains(&self, earlier: &Self) -> bool {
        let administers = |it: &Self| scheduler_api::permissions::is_administrator(it);
        let is_kept = |(name, operates): (&str, bool)| {
            if operates { self.is_operator_of(name) } else { self.is_member_of(name) }
        };
        administers(self) || !administers(earlier) && earlier.namespaces().all(is_kept)
    }
}
