//! Combines the states, commands and events of all subjects.

use serde::{Deserialize, Serialize};
use statemachine::Time;

use crate::{
    Facts, Rejection, audit, backups, conditions, failover, images, ingress, logs, namespaces,
    network, nodes, people, projects, restores, secrets, usage, webhooks,
};

macro_rules! subjects {
    ($($name:ident: $module:ident),*) => {
        /// The states of all subjects. Clones share their contents.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default)]
        pub struct State {
            $(#[serde(skip_serializing_if = "is_default")] pub $module: $module::State,)*
        }

        /// A request about one subject.
        #[derive(Clone, Debug)]
        pub enum Command {
            $($name($module::Command),)*
        }

        /// A committed fact about one subject.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum Event {
            $($name($module::Event),)*
        }

        impl State {
            /// Decides a command within its own subject.
            pub(crate) fn decide_subject(&self, now: Time, command: &Command) -> Result<Vec<Event>, Rejection> {
                Ok(match command {
                    $(Command::$name(it) => {
                        $module::decide(self, now, it)?.into_iter().map(Event::$name).collect()
                    })*
                })
            }

            /// Applies an event that was decided at `at`.
            pub fn apply(&mut self, at: Time, event: &Event) {
                if let Event::Namespaces(namespaces::Event::NamespaceDeleted { name }) = event {
                    self.projects.delete_namespace(name);
                }
                match event {
                    Event::Secrets(secrets::Event::ValuesResealed { values }) => self.reseal(values),
                    $(Event::$name(it) => self.$module.apply(at, it),)*
                }
            }
        }

        impl Command {
            /// Iterates over the names of all kinds.
            pub fn names() -> impl Iterator<Item = &'static str> {
                [$($module::Command::NAMES),*].into_iter().flatten().copied()
            }

            /// Returns the name that the journal records as the cause.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$name(it) => it.name(),)*
                }
            }
        }

        impl Event {
            /// Iterates over the names of all kinds.
            pub fn names() -> impl Iterator<Item = &'static str> {
                [$($module::Event::NAMES),*].into_iter().flatten().copied()
            }

            /// Returns the name of its kind.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$name(it) => it.name(),)*
                }
            }

            /// Returns what the event log shows.
            pub fn facts(&self) -> Facts {
                match self {
                    $(Self::$name(it) => it.facts(),)*
                }
            }
        }

        $(
            impl From<$module::Command> for Command {
                fn from(command: $module::Command) -> Self {
                    Self::$name(command)
                }
            }

            impl From<$module::Event> for Event {
                fn from(event: $module::Event) -> Self {
                    Self::$name(event)
                }
            }
        )*
    };
}

subjects! {
    Audit: audit,
    Nodes: nodes,
    People: people,
    Namespaces: namespaces,
    Secrets: secrets,
    Network: network,
    Ingress: ingress,
    Images: images,
    Logs: logs,
    Projects: projects,
    Usage: usage,
    Webhooks: webhooks,
    Conditions: conditions,
    Restores: restores,
    Backups: backups,
    Failover: failover
}

impl State {
    /// Returns whether a group is closed to the others, by its own setting or by that of its namespace.
    pub fn is_isolated(&self, group: &str) -> bool {
        self.namespaces.isolated().contains(namespaces::prefix_of(group))
            || self.projects.projects.get(group).is_some_and(|project| project.is_isolated)
    }

    /// Returns whether nothing is stored.
    pub fn is_empty(&self) -> bool {
        is_default(self)
    }
}

impl AsRef<backups::State> for State {
    fn as_ref(&self) -> &backups::State {
        &self.backups
    }
}

impl AsRef<conditions::State> for State {
    fn as_ref(&self) -> &conditions::State {
        &self.conditions
    }
}

impl AsRef<failover::State> for State {
    fn as_ref(&self) -> &failover::State {
        &self.failover
    }
}

impl AsRef<images::State> for State {
    fn as_ref(&self) -> &images::State {
        &self.images
    }
}

impl AsRef<logs::State> for State {
    fn as_ref(&self) -> &logs::State {
        &self.logs
    }
}

impl AsRef<projects::State> for State {
    fn as_ref(&self) -> &projects::State {
        &self.projects
    }
}

impl AsRef<restores::State> for State {
    fn as_ref(&self) -> &restores::State {
        &self.restores
    }
}

impl AsRef<usage::State> for State {
    fn as_ref(&self) -> &usage::State {
        &self.usage
    }
}

impl AsRef<webhooks::State> for State {
    fn as_ref(&self) -> &webhooks::State {
        &self.webhooks
    }
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
