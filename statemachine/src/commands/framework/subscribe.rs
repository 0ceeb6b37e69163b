//! SUBSCRIBE: first subscription, resubscription and scheduler failover.

use std::sync::Arc;

use crate::allocator::candidate::is_eligible_for;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::framework::subscription::{FrameworkResubscribed, FrameworkSubscribed};
use crate::model::constraints::OfferConstraints;
use crate::model::context::Context;
use crate::model::framework::{Description, Framework};
use crate::model::state::State;
use crate::types::id::{FrameworkId, OfferId, Role, Session};
use crate::types::rejection::Rejection;

/// The maximum number of roles per framework. Mesos has no limit.
pub const ROLES_MAX: usize = 1000;

/// The maximum length of a role name. Mesos has no limit.
pub const ROLE_BYTES_MAX: usize = 255;

/// SUBSCRIBE, after syntactic validation.
#[derive(Clone, Debug, PartialEq)]
pub struct Subscribe {
    /// The framework's id; none for a new framework.
    pub wire_id: Option<Arc<str>>,
    /// The framework's description.
    pub description: Description,
    /// The initially suppressed roles, a subset of its roles.
    pub suppressed: Vec<Role>,
    /// Offer constraints for some of its roles.
    pub constraints: OfferConstraints,
    /// The session that carried the call.
    pub session: Session,
}

impl Decide for Subscribe {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        super::tenancy::check_subscription(draft.state(), self)?;
        check_description(&self.description, draft.context())?;
        match self.target(draft.state())? {
            Some(id) => self.resubscribe(id, draft),
            None => super::tenancy::check_capacity(draft.state(), &self.description)
                .map(|()| self.subscribe(draft)),
        }
    }
}

/// Rejects a description that the master's flags or limits do not allow.
pub(super) fn check_description(
    description: &Description,
    context: &Context,
) -> Result<(), Rejection> {
    // An empty user means the agent's own user.
    if matches!(&*description.user, "root" | "") && !context.settings.root_submissions {
        return Err(Rejection::FrameworkInvalid(
            "frameworks with user 'root' are not allowed to subscribe (--root_submissions=false)"
                .into(),
        ));
    }
    check_roles(&description.roles)?;
    let Some(allowed) = &context.settings.roles else { return Ok(()) };
    match description.roles.iter().find(|role| &***role != "*" && !allowed.contains(*role)) {
        Some(role) => Err(Rejection::FrameworkInvalid(
            format!("role '{role}' is not present in the master's --roles").into(),
        )),
        None => Ok(()),
    }
}

/// Rejects too many or too long roles, because each is stored, displayed and sorted with all its ancestors.
fn check_roles(roles: &[Role]) -> Result<(), Rejection> {
    let reason = if roles.len() > ROLES_MAX {
        format!("a framework may have at most {ROLES_MAX} roles, not {}", roles.len())
    } else if roles.iter().any(|role| role.len() > ROLE_BYTES_MAX) {
        format!("a role name may be at most {ROLE_BYTES_MAX} bytes long")
    } else {
        return Ok(());
    };
    Err(Rejection::FrameworkInvalid(reason.into()))
}

impl Subscribe {
    fn subscribe(&self, draft: &mut Draft<'_>) -> Reply {
        let (id, wire_id) = next_id(draft.state(), self.wire_id.as_ref());
        draft.record(FrameworkSubscribed {
            id,
            wire_id: wire_id.clone(),
            description: Arc::new(self.description.clone()),
            suppressed: self.suppressed.clone(),
            constraints: self.constraints.clone(),
            session: self.session,
        });
        Reply::Subscribed(id, wire_id)
    }

    fn resubscribe(&self, id: FrameworkId, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let state = draft.state();
        let Some(framework) = state.frameworks.get(&id) else {
            return Err(Rejection::FrameworkRemoved);
        };
        // A framework without a principal may authenticate as one. Otherwise, enabling authentication would lock it
        // out.
        let (before, after) = (&framework.description.principal, &self.description.principal);
        let is_authenticated = after.is_some() && draft.context().principal == *after;
        if before != after && !(before.is_none() && is_authenticated) {
            return Err(Rejection::FrameworkInvalid(
                "Changing framework's principal is not allowed.".into(),
            ));
        }
        // SUBSCRIBE never changes the user or the checkpoint flag.
        let description = Arc::new(Description {
            user: framework.description.user.clone(),
            checkpoint: framework.description.checkpoint,
            ..self.description.clone()
        });
        let taken_over = framework.connection.is_connected();
        let now = Framework {
            description: description.clone(),
            suppressed: self.suppressed.iter().cloned().collect(),
            constraints: self.constraints.clone(),
            ..Framework::clone(framework)
        };
        let stays = |offer: &OfferId| {
            let offer = state.offers.get(offer);
            !taken_over
                && offer.is_some_and(|it| is_eligible_for((state, draft.context()), &now, it))
        };
        let discarded = framework.offers.iter().filter(|offer| !stays(offer)).copied().collect();
        let wire_id = framework.wire_id.clone();
        draft.record(FrameworkResubscribed {
            id,
            description,
            suppressed: self.suppressed.clone(),
            constraints: self.constraints.clone(),
            session: self.session,
            discarded,
        });
        Ok(Reply::Subscribed(id, wire_id))
    }
}

/// Returns the next framework number with the client's wire id, or with one derived from the number. Ids that clients
/// have already used are skipped.
fn next_id(state: &State, requested: Option<&Arc<str>>) -> (FrameworkId, Arc<str>) {
    let mut number = state.cluster.frameworks;
    if let Some(wire_id) = requested {
        return (FrameworkId(number), wire_id.clone());
    }
    loop {
        let wire_id: Arc<str> = format!("{}-{number:04}", state.cluster.id_prefix()).into();
        if !state.framework_ids.contains_key(&wire_id) {
            return (FrameworkId(number), wire_id);
        }
        number += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offer::{Constraint, Predicate, Selector};
    use crate::testing::{World, resources, revocable};
    use crate::types::capability::Capabilities;
    use crate::{Effect, FrameworkMessage, OperatorMessage};

    fn framework(world: &World, id: FrameworkId) -> Framework {
        Framework::clone(&world.state.frameworks[&id])
    }

    #[test]
    fn new_frameworks_are_numbered_and_named_after_the_cluster() {
        let mut world = World::new();
        let first = world.framework(&["*"]);
        let second = world.framework(&["*"]);
        assert_eq!(&*framework(&world, first).wire_id, "c-0000");
        assert_eq!(&*framework(&world, second).wire_id, "c-0001");
        let added = [first, second]
            .map(|id| Effect::Operators(OperatorMessage::FrameworkAdded(id)))
            .to_vec();
        assert_eq!(world.sent(), added);
    }

    #[test]
    fn a_client_chosen_id_is_accepted_and_never_assigned_again() {
        let mut world = World::new();
        let requested = world.subscription(Some("c-0001"), &["*"]);
        let requested = world.subscribe(requested);
        assert_eq!(&*framework(&world, requested).wire_id, "c-0001");
        let made = world.framework(&["*"]);
        assert_eq!(&*framework(&world, made).wire_id, "c-0002");
        assert_ne!(requested, made);
    }

    #[test]
    fn roles_have_limits() {
        let mut world = World::new();
        let many: Vec<_> = (0..=ROLES_MAX).map(|number| number.to_string()).collect();
        let many: Vec<_> = many.iter().map(String::as_str).collect();
        let deep = ["a"; 129].join("/");
        for (roles, fits) in [
            (&many[..], false),
            (&many[1..], true),
            (&[&deep[..]], false),
            (&[&deep[..ROLE_BYTES_MAX]], true),
        ] {
            let subscribe = world.subscription(None, roles);
            assert_eq!(world.ask(subscribe).is_ok(), fits);
        }
        world.agent("cpus:1;mem:64");
        world.allocate();
        assert_eq!(world.state.offers.len(), 1, "a deep tree is walked");
    }

    #[test]
    fn the_newest_stream_wins() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let id = world.framework(&["*"]);
        let old = framework(&world, id).session().expect("connected");
        world.allocate();
        world.sent();
        let again = world.subscription(Some("c-0000"), &["*"]);
        assert_eq!(world.subscribe(again.clone()), id);
        assert_eq!(framework(&world, id).session(), Some(again.session));
        let failed_over = Effect::Framework {
            to: id,
            session: old,
            message: FrameworkMessage::Failure("Framework failed over".into()),
        };
        // Operator streams learn that the framework is connected.
        let updated = Effect::Operators(OperatorMessage::FrameworkUpdated(id));
        assert_eq!(world.sent(), [failed_over, updated], "offers are not rescinded");
        assert!(world.state.offers.is_empty(), "but they are gone");
    }

    #[test]
    fn offers_survive_a_failover_if_the_framework_is_still_eligible() {
        let check = |change: fn(&mut Subscribe), stays: bool| {
            let mut world = World::new();
            let mut hello = world.hello(None, "cpus:4;mem:4096");
            hello.estimate = revocable(&resources("cpus:2;mem:64"));
            world.must(hello);
            let capability = crate::types::capability::framework::REVOCABLE_RESOURCES;
            let mut before = world.subscription(None, &["a"]);
            before.description.capabilities = before.description.capabilities.with(capability);
            let id = world.subscribe(before.clone());
            world.allocate();
            let offers = world.offers(id);
            assert_eq!(offers.len(), 2, "one of them revocable");
            world.lead(2);
            let mut again = world.subscription(Some("c-0000"), &["a"]);
            again.description = before.description;
            change(&mut again);
            world.subscribe(again);
            let left = world.offers(id);
            assert_eq!(left == offers, stays, "{left:?}");
            let is_revocable = |id| world.state.offers[id].resources.iter().any(|it| it.revocable);
            assert!(stays || !left.iter().any(is_revocable));
        };
        check(|_| (), true);
        check(|again| again.description.capabilities = Capabilities::default(), false);
        check(|again| again.suppressed = vec!["a".into()], false);
        let nowhere = |again: &mut Subscribe| {
            let predicate = Predicate::NotExists;
            let group = vec![Constraint { selector: Selector::Hostname, predicate }];
            again.constraints = OfferConstraints(Arc::new([("a".into(), vec![group])].into()));
        };
        check(nowhere, false);
    }

    #[test]
    fn resubscription_updates_everything_but_user_and_checkpoint() {
        let mut world = World::new();
        let id = world.framework(&["a", "b"]);
        let mut again = world.subscription(Some("c-0000"), &["b"]);
        again.description.user = "root".into();
        again.description.checkpoint = false;
        again.suppressed = vec!["b".into()];
        world.subscribe(again);
        let framework = framework(&world, id);
        assert_eq!(&*framework.description.user, "nobody");
        assert!(framework.description.checkpoint);
        assert_eq!(&framework.description.roles[..], ["b".into()]);
        assert!(framework.suppressed.contains(&Role::from("b")));
        assert!(!framework.wants(&"b".into()));
    }

    #[test]
    fn the_principal_may_not_change() {
        let mut world = World::new();
        world.framework(&["*"]);
        let mut again = world.subscription(Some("c-0000"), &["*"]);
        again.description.principal = Some("other".into());
        let rejected = world.ask(again.clone()).expect_err("rejected");
        assert_eq!(rejected.to_string(), "Changing framework's principal is not allowed.");
        world.principal = Some("other".into());
        again.session = world.session();
        world.must(again.clone());
        world.principal = None;
        again.description.principal = None;
        world.ask(again).expect_err("the framework now has a principal");
    }

    #[test]
    fn without_roles_there_are_no_offers() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let id = world.framework(&[]);
        world.allocate();
        assert!(framework(&world, id).connection.is_connected());
        assert!(world.state.offers.is_empty());
    }

    #[test]
    fn agents_are_named_after_the_cluster_and_so_are_offers() {
        let mut world = World::new();
        let agents = [world.agent("cpus:1;mem:64"), world.agent("cpus:1;mem:64")];
        assert_eq!(agents.map(|agent| world.state.agent_text(agent)), ["c-S0", "c-S1"]);
        let id = world.framework(&["*"]);
        world.allocate();
        let offers: Vec<_> =
            world.offers(id).iter().map(|offer| world.state.offer_text(*offer)).collect();
        assert_eq!(offers, ["c-O0", "c-O1"]);
    }

    #[test]
    fn root_is_rejected_without_root_submissions() {
        let mut world = World::new();
        world.settings.root_submissions = false;
        let mut subscribe = world.subscription(None, &["*"]);
        subscribe.description.user = "root".into();
        world.ask(subscribe.clone()).expect_err("rejected");
        world.settings.root_submissions = true;
        world.must(subscribe);
    }

    #[test]
    fn a_removed_framework_stays_removed_after_a_failover() {
        let mut world = World::new();
        let id = world.framework(&["*"]);
        world.must(crate::framework::Teardown { framework: id });
        world.lead(2);
        let again = world.subscription(Some("c-0000"), &["*"]);
        assert_eq!(world.ask(again), Err(Rejection::FrameworkRemoved));
    }
}
