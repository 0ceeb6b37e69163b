//! The permissions of the principals that `mesolith framework create` has created.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use platform_state::namespaces::FrameworkGrant;
use protocol::access::{Acls, Action};
use serde_json::json;
use statemachine::Principal;

/// The ACLs of each principal, with the grant that they were built from.
#[derive(Clone, Debug, Default)]
pub(super) struct GrantedAcls(Arc<Mutex<BTreeMap<Principal, Built>>>);

type Built = (FrameworkGrant, Arc<Acls>);

impl GrantedAcls {
    pub(super) fn of(&self, principal: &Principal, grant: &FrameworkGrant) -> Option<Arc<Acls>> {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if cache.get(principal).is_none_or(|(known, _)| known != grant) {
            cache.insert(principal.clone(), (grant.clone(), Arc::new(build(principal, grant)?)));
        }
        cache.get(principal).map(|(_, acls)| acls.clone())
    }
}

fn build(principal: &str, grant: &FrameworkGrant) -> Option<Acls> {
    let mut acls = json!({"permissive": false});
    let mut allow = |action: Action, objects: &[&str]| {
        let entry = |object: &&str| json!({"principals": {"type": "ANY"}, action.objects(): {"values": [object]}});
        acls[action.name()] = objects.iter().map(entry).collect();
    };
    let descendants = format!("{}/%", grant.role);
    for action in [
        Action::RegisterFrameworks,
        Action::ReserveResources,
        Action::CreateVolumes,
        Action::ResizeVolumes,
    ] {
        allow(action, &[&grant.role, &descendants]);
    }
    for action in [Action::UnreserveResources, Action::DestroyVolumes, Action::TeardownFrameworks] {
        allow(action, &[principal]);
    }
    allow(Action::RunTasks, &grant.users.iter().map(|user| &**user).collect::<Vec<_>>());
    acls.to_string().parse().ok()
}
