//! The flags of `mesolith compose up` that decide which services get new containers.

use clap::Args;
use compose::Definition;

use super::stack::Stack;

#[derive(Clone, Copy, Debug, Args)]
pub(super) struct RecreateFlags {
    /// Replace the containers of the named services, or of all, even if nothing has changed
    #[arg(long)]
    force_recreate: bool,

    /// Only start and scale the services that exist, and keep their containers
    #[arg(long, conflicts_with_all = ["force_recreate", "renew_anon_volumes"])]
    no_recreate: bool,

    /// Like --force-recreate, with new anonymous volumes; the old ones are kept until `down -v`
    #[arg(long, short = 'V')]
    renew_anon_volumes: bool,
}

impl RecreateFlags {
    /// Adds their parameters to the requests of a stack. They replace no mere dependency of the `named` services.
    pub(super) fn apply(self, mut stack: Stack, named: &[String]) -> Stack {
        if self.no_recreate {
            stack.parameters = vec![("noRecreate", true.to_string())];
        } else if self.force_recreate || self.renew_anon_volumes {
            let key = if self.renew_anon_volumes { "renew" } else { "recreate" };
            let selected = stack
                .services()
                .into_iter()
                .filter(|it| named.is_empty() || named.contains(&it.name));
            stack.parameters = selected.map(|it| (key, it.id.clone())).collect();
            for workload in &mut stack.workloads {
                if let Definition::Service(service) = &mut workload.definition
                    && stack.parameters.contains(&("renew", workload.id.clone()))
                {
                    service.lifecycle.homes.iter_mut().for_each(Vec::clear);
                }
            }
        }
        stack
    }
}
