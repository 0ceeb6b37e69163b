//! Administrators, and the namespaces that teams own.

mod decide;
mod grants;
mod names;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use statemachine::Time;
use statemachine::framework::Tenant;

pub(crate) use self::decide::decide;
pub use self::decide::{MEMBERS_MAX, NAMESPACES_MAX};
pub use self::grants::{FrameworkGrant, ShareMode};
pub use self::names::{
    FIRST_ADMINISTRATOR, GROUP_PREFIX, is_node, prefix_of, prefix_of_job, prefix_of_task,
    principal_of,
};
use crate::Facts;

/// The name of a namespace, such as `shop`.
pub type Name = Arc<str>;
/// A principal, or [`GROUP_PREFIX`] and the name of a single sign-on group.
pub type Member = Arc<str>;

/// What a member may do in a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Level {
    /// Reads definitions, tasks and logs.
    Viewer,
    /// Also changes them.
    Operator,
}

/// Administrators, and the namespaces that teams own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// When each namespace was created.
    namespaces: OrdMap<Name, Time>,
    administrators: OrdSet<Member>,
    /// A former member keeps its empty entry. Otherwise a cluster without ACLs would allow it everything.
    memberships: OrdMap<Member, OrdMap<Name, Level>>,
    /// The directories of the hosts that each namespace may mount.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    shares: OrdMap<Name, OrdMap<Arc<str>, ShareMode>>,
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    frameworks: OrdMap<Member, FrameworkGrant>,
    /// The reserved ports that each namespace may publish.
    #[serde(skip_serializing_if = "OrdMap::is_empty")]
    ports: OrdMap<Name, OrdSet<u16>>,
    /// The namespaces whose projects cannot connect to each other.
    #[serde(skip_serializing_if = "OrdSet::is_empty")]
    isolated: OrdSet<Name>,
}

named! {
    /// A request that changes the [`State`].
    #[derive(Clone, Debug)]
    pub enum Command {
        /// Creates a namespace unless it exists, and adds members to it.
        CreateNamespace { name: Name, members: Vec<(Member, Level)> },
        /// Deletes a namespace with its memberships.
        DeleteNamespace { name: Name },
        /// Adds a member or changes its level. `None` removes it.
        SetMember { namespace: Name, member: Member, level: Option<Level> },
        /// Adds or removes an administrator.
        SetAdministrator { member: Member, is_administrator: bool },
        /// Lets a namespace mount a directory of the hosts. `None` revokes that.
        SetShare { namespace: Name, path: Arc<str>, mode: Option<ShareMode> },
        /// Lets a principal run a framework. `None` revokes that.
        SetFrameworkGrant { principal: Member, grant: Option<FrameworkGrant> },
        /// Lets a namespace publish reserved ports, or revokes that.
        SetPortGrants { namespace: Name, ports: BTreeSet<u16>, is_granted: bool },
        /// Closes the projects of a namespace to each other, or opens them.
        SetIsolation { namespace: Name, is_isolated: bool },
    }
}

named! {
    /// A committed change of the [`State`].
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    pub enum Event {
        /// A namespace was created.
        NamespaceCreated { name: Name },
        /// A namespace was deleted with its memberships.
        NamespaceDeleted { name: Name },
        /// A member got a level in a namespace or, with `None`, was removed from it.
        MembershipChanged { namespace: Name, member: Member, level: Option<Level> },
        /// An administrator was added or removed.
        AdministratorChanged { member: Member, is_administrator: bool },
        /// A namespace got or lost a directory of the hosts.
        ShareChanged { namespace: Name, path: Arc<str>, mode: Option<ShareMode> },
        /// A principal got or lost the permissions of a framework.
        FrameworkGrantChanged { principal: Member, grant: Option<FrameworkGrant> },
        /// A namespace got or lost a reserved port.
        PortGrantChanged { namespace: Name, port: u16, is_granted: bool },
        /// The projects of a namespace were closed or opened to each other.
        NamespaceIsolationChanged { namespace: Name, is_isolated: bool },
    }
}

impl Level {
    /// Returns `viewer` or `operator`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
        }
    }
}

impl State {
    /// Returns whether a namespace exists.
    pub fn contains(&self, name: &str) -> bool {
        self.namespaces.contains_key(name)
    }

    /// Iterates over the names of the namespaces.
    pub fn names(&self) -> impl Iterator<Item = &Name> {
        self.namespaces.keys()
    }

    /// Returns when a namespace was created. That tells it from earlier ones of its name.
    pub fn created_at(&self, name: &str) -> Option<Time> {
        self.namespaces.get(name).copied()
    }

    /// Returns the present namespace of a name.
    pub fn tenant(&self, name: &str) -> Option<Tenant> {
        let (namespace, created_at) = self.namespaces.get_key_value(name)?;
        Some(Tenant { namespace: namespace.clone(), created_at: *created_at })
    }

    /// Returns whether a namespace still exists, and was not replaced by a later one of its name.
    pub fn is_current(&self, tenant: &Tenant) -> bool {
        self.created_at(&tenant.namespace) == Some(tenant.created_at)
    }

    /// Returns the namespace of a service, group, secret or role, such as `/shop/web` or `shop/password`.
    pub fn namespace_of(&self, path: &str) -> Option<&Name> {
        self.find(prefix_of(path))
    }

    /// Returns the namespace of a job, such as `shop.backup`.
    pub fn namespace_of_job(&self, job: &str) -> Option<&Name> {
        self.find(prefix_of_job(job)?)
    }

    /// Returns the namespace that owns a DNS label such as `web-shop`: the one with the longest name that ends it.
    pub fn namespace_of_label(&self, label: &str) -> Option<&Name> {
        let mut suffixes = label.match_indices('-').map(|(at, _)| &label[at + 1..]);
        suffixes.find_map(|it| self.find(it))
    }

    fn find(&self, name: &str) -> Option<&Name> {
        self.namespaces.get_key_value(name).map(|(name, _)| name)
    }

    /// Iterates over the directories of the hosts that a namespace may mount.
    pub fn shares_of(&self, name: &str) -> impl Iterator<Item = (&Arc<str>, &ShareMode)> {
        self.shares.get(name).into_iter().flatten()
    }

    /// Returns how a namespace may mount exactly this directory. A path in it could be a member's symlink.
    pub fn share_of(&self, name: &str, path: &str) -> Option<ShareMode> {
        self.shares.get(name)?.get(path.trim_end_matches('/')).copied()
    }

    /// Iterates over the reserved ports that a namespace may publish.
    pub fn ports_of(&self, name: &str) -> impl Iterator<Item = u16> {
        self.ports.get(name).into_iter().flatten().copied()
    }

    /// Returns whether an administrator has granted a port to a namespace.
    pub fn has_port(&self, name: &str, port: u16) -> bool {
        self.ports.get(name).is_some_and(|granted| granted.contains(&port))
    }

    /// Returns the namespaces whose projects cannot connect to each other.
    pub fn isolated(&self) -> &OrdSet<Name> {
        &self.isolated
    }

    /// Returns the principals that may run frameworks.
    pub fn frameworks(&self) -> &OrdMap<Member, FrameworkGrant> {
        &self.frameworks
    }

    /// Iterates over the administrators that were added.
    pub fn administrators(&self) -> impl Iterator<Item = &Member> {
        self.administrators.iter()
    }

    /// Iterates over the members of a namespace.
    pub fn members_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a Member, Level)> {
        self.memberships.iter().filter_map(move |(member, own)| Some((member, *own.get(name)?)))
    }

    /// Returns whether a principal, or one of its single sign-on groups, was added as an administrator.
    pub fn is_administrator(
        &self,
        principal: &str,
        groups: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> bool {
        names::identities(principal, groups).any(|it| self.administrators.contains(&*it))
    }

    /// Returns the highest level that a principal or its groups have in each namespace, or `None` if none of them ever
    /// was a member or an administrator.
    pub fn memberships_of(
        &self,
        principal: &str,
        groups: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Option<BTreeMap<Name, Level>> {
        let mut found: Option<BTreeMap<Name, Level>> = None;
        for own in names::identities(principal, groups).filter_map(|it| self.memberships.get(&*it))
        {
            let levels = found.get_or_insert_default();
            for (name, level) in own {
                let highest = levels.entry(name.clone()).or_insert(*level);
                *highest = (*highest).max(*level);
            }
        }
        found
    }

    /// Returns whether groups have permissions, and a principal has none of its own.
    pub(crate) fn depends_on_groups(&self, principal: &str) -> bool {
        let mut members = self.memberships.keys();
        !names::identities(principal, [""; 0]).any(|it| self.has_grants(&it))
            && members.any(|it| it.starts_with(GROUP_PREFIX) && self.has_grants(it))
    }

    fn has_grants(&self, member: &str) -> bool {
        self.administrators.contains(member)
            || self.memberships.get(member).is_some_and(|own| !own.is_empty())
    }

    /// Checks the invariants: valid names, the limits, and no membership in a namespace that does not exist.
    pub fn check(&self) -> Result<(), String> {
        if self.namespaces.len() > NAMESPACES_MAX || self.memberships.len() > MEMBERS_MAX {
            return Err("there are too many namespaces or members".into());
        }
        self.names().try_for_each(|it| names::check_name(it))?;
        if let Some(it) = self.administrators().find(|it| !self.memberships.contains_key(*it)) {
            return Err(format!("administrator '{it}' would keep its access after its removal"));
        }
        if let Some(name) =
            self.ports.keys().chain(&self.isolated).find(|name| !self.contains(name))
        {
            return Err(format!("a later namespace '{name}' would inherit ports or its isolation"));
        }
        for (member, own) in &self.memberships {
            names::check_member(member)?;
            if let Some(name) = own.keys().find(|it| !self.contains(it)) {
                return Err(format!("'{member}' is a member of the unknown namespace '{name}'"));
            }
        }
        Ok(())
    }

    pub(crate) fn apply(&mut self, at: Time, event: &Event) {
        match event {
            Event::NamespaceCreated { name } => {
                self.namespaces.insert(name.clone(), at);
            }
            Event::NamespaceDeleted { name } => {
                self.namespaces.remove(name);
                self.shares.remove(name);
                self.ports.remove(name);
                self.isolated.remove(name);
                let members: Vec<Member> =
                    self.members_of(name).map(|(member, _)| member.clone()).collect();
                for member in members {
                    self.memberships.entry(member).or_default().remove(name);
                }
            }
            Event::MembershipChanged { namespace, member, level } => {
                let own = self.memberships.entry(member.clone()).or_default();
                match level {
                    Some(level) => own.insert(namespace.clone(), *level),
                    None => own.remove(namespace),
                };
            }
            Event::AdministratorChanged { member, is_administrator: true } => {
                self.memberships.entry(member.clone()).or_default();
                self.administrators.insert(member.clone());
            }
            Event::AdministratorChanged { member, is_administrator: false } => {
                self.administrators.remove(member);
            }
            Event::ShareChanged { namespace, path, mode } => {
                let own = self.shares.entry(namespace.clone()).or_default();
                match mode {
                    Some(mode) => own.insert(path.clone(), *mode),
                    None => own.remove(path),
                };
            }
            Event::PortGrantChanged { namespace, port, is_granted: true } => {
                self.ports.entry(namespace.clone()).or_default().insert(*port);
            }
            Event::PortGrantChanged { namespace, port, is_granted: false } => {
                self.ports.entry(namespace.clone()).or_default().remove(port);
            }
            Event::NamespaceIsolationChanged { namespace, is_isolated: true } => {
                self.isolated.insert(namespace.clone());
            }
            Event::NamespaceIsolationChanged { namespace, is_isolated: false } => {
                self.isolated.remove(namespace);
            }
            Event::FrameworkGrantChanged { principal, grant } => {
                self.memberships.entry(principal.clone()).or_default();
                match grant {
                    Some(grant) => self.frameworks.insert(principal.clone(), grant.clone()),
                    None => self.frameworks.remove(principal),
                };
            }
        }
    }
}

impl Event {
    pub(crate) fn facts(&self) -> Facts {
        match self {
            Self::NamespaceCreated { name } | Self::NamespaceDeleted { name } => {
                vec![("namespace", name.to_string())]
            }
            Self::MembershipChanged { namespace, member, level } => vec![
                ("namespace", namespace.to_string()),
                ("member", member.to_string()),
                ("level", level.map_or("none", Level::as_str).to_owned()),
            ],
            Self::ShareChanged { namespace, path, mode } => {
                let mode = match mode {
                    Some(ShareMode::ReadOnly) => "ro",
                    Some(ShareMode::ReadWrite) => "rw",
                    None => "none",
                };
                vec![
                    ("namespace", namespace.to_string()),
                    ("path", path.to_string()),
                    ("mode", mode.into()),
                ]
            }
            Self::PortGrantChanged { namespace, port, is_granted } => vec![
                ("namespace", namespace.to_string()),
                ("port", port.to_string()),
                ("granted", is_granted.to_string()),
            ],
            Self::NamespaceIsolationChanged { namespace, is_isolated } => {
                vec![("namespace", namespace.to_string()), ("isolated", is_isolated.to_string())]
            }
            Self::FrameworkGrantChanged { principal, grant } => {
                let mut facts = vec![("member", principal.to_string())];
                if let Some(FrameworkGrant { role, users, allows_plaintext }) = grant {
                    facts.extend([("role", role.to_string()), ("users", users.join(","))]);
                    facts.push(("plaintext", allows_plaintext.to_string()));
                }
                facts
            }
            Self::AdministratorChanged { member, is_administrator } => {
                vec![
                    ("member", member.to_string()),
                    ("administrator", is_administrator.to_string()),
                ]
            }
        }
    }
}
