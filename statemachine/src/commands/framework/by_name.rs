//! Finds the framework that a SUBSCRIBE is for. In a namespace, its name identifies it, and it has one scheduler at a time.

use super::subscribe::Subscribe;
use crate::model::framework::Framework;
use crate::model::state::State;
use crate::types::connection::Connection;
use crate::types::id::FrameworkId;
use crate::types::rejection::Rejection;

impl Subscribe {
    /// Returns the existing framework that it subscribes to, or `None` if it creates one.
    pub fn target(&self, state: &State) -> Result<Option<FrameworkId>, Rejection> {
        let known = self.wire_id.as_ref().and_then(|id| state.framework_ids.get(id)).copied();
        let Some(name) = &self.description.name else { return Ok(known) };
        if name.is_empty() {
            return Err(Rejection::FrameworkInvalid(
                "The framework of a namespace needs a name".into(),
            ));
        }
        let is_own = |it: &Framework| it.description.tenant == self.description.tenant;
        let named = state
            .frameworks
            .values()
            .find(|it| is_own(it) && it.description.name.as_ref() == Some(name));
        let framework = match (known.map(|id| state.frameworks.get(&id)), named) {
            (None, None) => return Ok(None),
            (Some(Some(framework)), _) if is_own(framework) => framework,
            // The decision rejects a removed framework, and that of another namespace.
            (Some(_), _) => return Ok(known),
            (None, Some(named)) if self.wire_id.is_none() => named,
            (None, Some(_)) => {
                let cause = format!(
                    "The framework '{name}' has another id; subscribe without an id, or choose another name"
                );
                return Err(Rejection::FrameworkInvalid(cause.into()));
            }
        };
        if let Some(own) = framework.description.name.as_ref().filter(|own| *own != name) {
            let cause = format!("The framework '{own}' of a namespace cannot change its name");
            return Err(Rejection::FrameworkInvalid(cause.into()));
        }
        let in_use =
            || Rejection::FrameworkInUse { name: name.clone(), wire_id: framework.wire_id.clone() };
        match framework.connection {
            // If the newest stream won, two copies would displace each other in a loop.
            Connection::Connected(_) => Err(in_use()),
            // A change of the leader leaves the framework to the copy that was subscribed, which knows the id.
            Connection::Awaited { .. } if known.is_none() => Err(in_use()),
            Connection::Awaited { .. } | Connection::Disconnected { .. } => Ok(Some(framework.id)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::cluster::{FeatureLevel, RaiseFeatureLevel};
    use crate::commands::draft::Reply;
    use crate::framework::{Disconnect, Teardown, Tenant, Update};
    use crate::testing::World;
    use crate::types::time::Time;

    fn named(world: &mut World, (namespace, name): (&str, &str), id: Option<&str>) -> Subscribe {
        let mut subscribe = world.subscription(id, &[namespace]);
        subscribe.description.tenant =
            Some(Tenant { namespace: namespace.into(), created_at: Time(1) });
        subscribe.description.name = Some(name.into());
        subscribe.description.failover_timeout_ms = 86_400_000;
        subscribe
    }

    fn ask(
        world: &mut World,
        name: (&str, &str),
        id: Option<&str>,
    ) -> Result<(FrameworkId, Arc<str>), Rejection> {
        let subscribe = named(world, name, id);
        match world.ask(subscribe)? {
            Reply::Subscribed(id, wire_id) => Ok((id, wire_id)),
            other => panic!("{other:?}"),
        }
    }

    fn disconnect(world: &mut World, framework: FrameworkId) {
        let session = world.state.frameworks[&framework].session().expect("connected");
        world.must(Disconnect { framework, session });
    }

    fn world() -> World {
        let mut world = World::new();
        world.must(RaiseFeatureLevel { level: FeatureLevel::LATEST });
        world
    }

    const DASK: (&str, &str) = ("shop", "dask");

    #[test]
    fn a_name_identifies_a_framework_only_within_its_namespace() {
        let mut world = world();
        let first = ask(&mut world, DASK, None).expect("created");
        for other in [("shop", "spark"), ("blog", "dask")] {
            assert_ne!(ask(&mut world, other, None).expect("created"), first);
        }
        assert_ne!(world.framework(&["shop"]), world.framework(&["shop"]));
        disconnect(&mut world, first.0);
        assert_eq!(ask(&mut world, DASK, None), Ok(first.clone()));
        world.must(Teardown { framework: first.0 });
        assert_ne!(ask(&mut world, DASK, None).expect("created"), first);
        assert_eq!(ask(&mut world, DASK, Some(&first.1)), Err(Rejection::FrameworkRemoved));
    }

    #[test]
    fn a_standby_takes_over_if_the_scheduler_misses_a_new_leader() {
        let mut world = world();
        let first = ask(&mut world, DASK, None).expect("created");
        let in_use = Rejection::FrameworkInUse { name: "dask".into(), wire_id: first.1.clone() };
        world.lead(2);
        assert_eq!(ask(&mut world, DASK, None), Err(in_use.clone()));
        world.pass_ms(30_000);
        assert_eq!(ask(&mut world, DASK, None), Ok(first.clone()));
        assert_eq!(ask(&mut world, DASK, Some(&first.1)), Err(in_use));
    }

    #[test]
    fn a_name_neither_changes_nor_gets_a_second_id() {
        let mut world = world();
        let (id, wire_id) = ask(&mut world, DASK, None).expect("created");
        let Subscribe { description, suppressed, constraints, .. } =
            named(&mut world, ("shop", "other"), None);
        let update = world.ask(Update { framework: id, description, suppressed, constraints });
        assert!(
            update
                .expect_err("rejected")
                .to_string()
                .contains("'FrameworkInfo.name' cannot be updated")
        );
        disconnect(&mut world, id);
        let renamed = ask(&mut world, ("shop", "other"), Some(&wire_id));
        assert!(matches!(ask(&mut world, ("shop", ""), None), Err(Rejection::FrameworkInvalid(_))));
        assert!(matches!(renamed, Err(Rejection::FrameworkInvalid(_))));
        assert!(matches!(ask(&mut world, DASK, Some("own")), Err(Rejection::FrameworkInvalid(_))));
    }

    proptest! {
        /// Three copies of a scheduler subscribe, crash and lose their connections, while leaders change.
        #[test]
        fn one_copy_has_the_framework_until_its_connection_ends(
            steps in prop::collection::vec((0..6_u8, 0..3_usize), 0..40),
        ) {
            let (mut world, mut term) = (world(), 1);
            let mut ids: [Option<Arc<str>>; 3] = Default::default();
            let (mut holder, mut is_awaited) = (None, false);
            for (step, copy) in steps {
                match step {
                    0..=2 => {
                        let is_due = holder.is_none() && (!is_awaited || ids[copy].is_some());
                        let result = ask(&mut world, DASK, ids[copy].as_deref());
                        prop_assert_eq!(result.is_ok(), is_due);
                        if let Ok((id, wire_id)) = result {
                            (holder, is_awaited, ids[copy]) = (Some((copy, id)), false, Some(wire_id));
                        }
                    }
                    3 => {
                        ids[copy] = None;
                        if let Some((_, id)) = holder.take_if(|(own, _)| *own == copy) {
                            disconnect(&mut world, id);
                        }
                    }
                    4 => {
                        term += 1;
                        world.lead(term);
                        is_awaited |= holder.take().is_some();
                    }
                    _ => {
                        world.pass_ms(30_000);
                        is_awaited = false;
                    }
                }
                prop_assert!(world.state.frameworks.len() <= 1);
            }
        }
    }
}
