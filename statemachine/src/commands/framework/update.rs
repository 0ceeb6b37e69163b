//! `UPDATE_FRAMEWORK`: changes a subscribed framework's `FrameworkInfo`.

use std::sync::Arc;

use super::subscribe::check_description;
use crate::commands::draft::{Decide, Draft, Reply};
use crate::events::framework::subscription::FrameworkUpdated;
use crate::model::constraints::OfferConstraints;
use crate::model::framework::Description;
use crate::types::id::{FrameworkId, OfferId, Role};
use crate::types::rejection::Rejection;

/// `UPDATE_FRAMEWORK`, after syntactic validation.
#[derive(Clone, Debug, PartialEq)]
pub struct Update {
    /// The calling framework.
    pub framework: FrameworkId,
    /// The new description.
    pub description: Description,
    /// The new suppressed roles, a subset of its roles.
    pub suppressed: Vec<Role>,
    /// The new offer constraints, for some of its roles.
    pub constraints: OfferConstraints,
}

impl Decide for Update {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        check_description(&self.description, draft.context())?;
        let state = draft.state();
        let Some(framework) = state.frameworks.get(&self.framework) else {
            return Err(Rejection::FrameworkUnknown);
        };
        check_unchanged(&framework.description, &self.description)?;
        super::tenancy::check_role(&self.description)?;
        let roles = &self.description.roles;
        let left = |offer: &&OfferId| {
            state.offers.get(*offer).is_some_and(|offer| !roles.contains(&offer.role))
        };
        let rescinded: Vec<_> = framework.offers.iter().filter(left).copied().collect();
        let suppressed = self.suppressed.iter().cloned().collect();
        if *framework.description != self.description
            || framework.suppressed != suppressed
            || framework.constraints != self.constraints
        {
            draft.record(FrameworkUpdated {
                id: self.framework,
                description: Arc::new(self.description.clone()),
                suppressed: self.suppressed.clone(),
                constraints: self.constraints.clone(),
                rescinded,
            });
        }
        Ok(Reply::Done)
    }
}

/// Rejects a change of the principal, user or checkpoint flag, or of the name in a namespace.
fn check_unchanged(before: &Description, after: &Description) -> Result<(), Rejection> {
    let reason = if before.principal != after.principal || before.tenant != after.tenant {
        "Changing framework's principal is not allowed.".to_owned()
    } else if let Some(name) = before.name.as_ref().filter(|_| before.name != after.name) {
        unsupported("name", name, after.name.as_deref().unwrap_or_default())
    } else if before.user != after.user {
        unsupported("user", &before.user, &after.user)
    } else if before.checkpoint != after.checkpoint {
        unsupported("checkpoint", before.checkpoint, after.checkpoint)
    } else {
        return Ok(());
    };
    Err(Rejection::FrameworkInvalid(format!("FrameworkInfo update is not valid: {reason}").into()))
}

fn unsupported(
    field: &str,
    before: impl std::fmt::Display,
    after: impl std::fmt::Display,
) -> String {
    format!("'FrameworkInfo.{field}' cannot be updated from '{before}' to '{after}'")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::World;
    use crate::{AgentId, Directive, Effect, FrameworkMessage, OperatorMessage};

    fn update(world: &World, id: FrameworkId, roles: &[&str]) -> Update {
        let framework = &world.state.frameworks[&id];
        let mut description = Description::clone(&framework.description);
        description.roles = roles.iter().map(|role| Role::from(*role)).collect();
        let constraints = OfferConstraints::default();
        Update { framework: id, description, suppressed: Vec::new(), constraints }
    }

    fn is_about(effect: &Effect, id: FrameworkId) -> bool {
        *effect == Effect::Operators(OperatorMessage::FrameworkUpdated(id))
    }

    #[test]
    fn offers_of_roles_that_were_left_are_rescinded() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["a"]);
        world.allocate();
        let offer = world.offers(framework)[0];
        world.sent();
        world.must(update(&world, framework, &["b"]));
        assert_eq!(world.received(framework), [FrameworkMessage::Rescinded(offer)]);
        world.allocate();
        let [offer] = world.offers(framework)[..] else { panic!("one offer") };
        assert_eq!(&*world.state.offers[&offer].role, "b");
    }

    #[test]
    fn tasks_of_a_dropped_role_keep_running_and_count_toward_it() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["a"]);
        world.launch(framework, "t", "cpus:1;mem:64");
        world.must(update(&world, framework, &["b"]));
        let task = world.state.tasks_of(framework).next().expect("it runs on");
        assert_eq!(&*task.role, "a");
        let share = |world: &World| {
            let held =
                &world.state.book.held.of(&(framework, "a".into())).expect("something").quantities;
            held.share_of(&world.state.book.total)
        };
        assert!((share(&world) - 0.25).abs() < 1e-9, "{}", share(&world));
        world.update(framework, "t", crate::TaskState::Finished, 1).expect("accepted");
        assert!(share(&world) < 1e-9, "{}", share(&world));
    }

    #[test]
    fn agents_and_operators_are_notified_only_of_a_changed_description() {
        let mut world = World::new();
        world.agent("cpus:4;mem:4096");
        world.agent("cpus:4;mem:4096");
        let framework = world.framework(&["a"]);
        world.launch(framework, "t", "cpus:1");
        let agent = world.state.tasks_of(framework).next().expect("a task").agent;
        world.sent();
        let mut same = update(&world, framework, &["a"]);
        world.must(same.clone());
        assert_eq!(world.sent(), []);
        same.suppressed = vec!["a".into()];
        world.must(same);
        assert!(world.state.frameworks[&framework].suppressed.contains(&Role::from("a")));
        assert_eq!(world.sent(), []);
        world.must(update(&world, framework, &["a", "b"]));
        let sent = world.sent();
        assert!(sent.iter().any(|effect| is_about(effect, framework)));
        let directed: Vec<AgentId> = sent
            .iter()
            .filter_map(|effect| match effect {
                Effect::Agent { to, directive: Directive::FrameworkChanged(_), .. } => Some(*to),
                _ => None,
            })
            .collect();
        assert_eq!(directed, [agent]);
    }

    #[test]
    fn principal_user_and_checkpoint_are_immutable() {
        let check = |change: fn(&mut Description), message: &str| {
            let mut world = World::new();
            let framework = world.framework(&["a"]);
            let mut update = update(&world, framework, &["a"]);
            change(&mut update.description);
            let rejected = world.ask(update).expect_err("rejected").to_string();
            assert!(rejected.contains(message), "{rejected}");
        };
        check(|it| it.principal = Some("p".into()), "principal is not allowed");
        check(|it| it.user = "other".into(), "'FrameworkInfo.user' cannot be updated");
        check(|it| it.checkpoint = !it.checkpoint, "'FrameworkInfo.checkpoint'");
        check(|it| it.roles = (0..2000).map(|n| Role::from(&*n.to_string())).collect(), "roles");
    }
}
