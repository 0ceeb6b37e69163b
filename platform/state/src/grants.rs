//! Lists all access that an administrator can revoke, for the review after a restore.

use std::sync::Arc;

use statemachine::{Principal, Time};

use crate::State;
use crate::namespaces::{Level, Member, Name};
use crate::nodes::Role;

/// One token, permission or node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Grant {
    Administrator(Member),
    Membership { member: Member, namespace: Name, level: Level },
    Framework(Member),
    Token { principal: Principal, id: Arc<str>, description: String },
    Node { name: Arc<str>, role: Role },
}

/// Lists the grants that are valid at a time.
pub fn grants(state: &State, now: Time) -> Vec<Grant> {
    let namespaces = &state.namespaces;
    let mut all: Vec<_> = namespaces.administrators().cloned().map(Grant::Administrator).collect();
    for name in namespaces.names() {
        all.extend(namespaces.members_of(name).map(|(member, level)| Grant::Membership {
            member: member.clone(),
            namespace: name.clone(),
            level,
        }));
    }
    all.extend(namespaces.frameworks().keys().cloned().map(Grant::Framework));
    let tokens = state.people.tokens().filter(|(_, token)| token.is_valid(now));
    all.extend(tokens.map(|(id, token)| Grant::Token {
        principal: token.principal.clone(),
        id: id.clone(),
        description: token.description.clone(),
    }));
    all.sort_by(|a, b| a.holder().cmp(b.holder()));
    all.extend(
        state.nodes.nodes().map(|(name, node)| Grant::Node { name: name.clone(), role: node.role }),
    );
    all
}

impl Grant {
    /// Returns the principal, group or node that has it.
    pub fn holder(&self) -> &str {
        match self {
            Self::Administrator(name)
            | Self::Framework(name)
            | Self::Membership { member: name, .. }
            | Self::Node { name, .. } => name,
            Self::Token { principal, .. } => principal,
        }
    }

    /// Describes what it allows.
    pub fn access(&self) -> String {
        match self {
            Self::Administrator(_) => "administrator".into(),
            Self::Membership { namespace, level, .. } => {
                format!("{} of {namespace}", level.as_str())
            }
            Self::Framework(_) => "framework".into(),
            Self::Token { description, .. } if description.is_empty() => "token".into(),
            Self::Token { description, .. } => format!("token: {description}"),
            Self::Node { role, .. } => format!("node: {role}"),
        }
    }

    /// Returns the command that revokes it.
    pub fn revocation(&self) -> String {
        match self {
            Self::Administrator(member) => format!("mesolith admin remove {member}"),
            Self::Membership { member, namespace, .. } => {
                format!("mesolith namespace revoke {namespace} {member}")
            }
            Self::Framework(principal) => format!("mesolith framework revoke {principal}"),
            Self::Token { id, .. } => format!("mesolith token revoke {id}"),
            Self::Node { name, .. } => format!("mesolith node remove {name}"),
        }
    }
}
