//! What a change of definitions does to a service or a secret, and the wording of that in a plan.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::id::Path;

/// What happens to the instances of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Transition {
    Created,
    /// It was stopped, or its instances have exited.
    Started,
    /// It is a step, such as a migration.
    Run,
    Scaled(u32),
    ScaledPerAgent,
    /// It gets another definition, and no instance stops or starts.
    Redefined,
    /// Each instance stops once its replacement is healthy.
    Rolling,
    /// Some instances at a time stop before their replacements start.
    Reduced,
    /// All instances stop before their replacements start.
    Offline(Fallback),
    Stopped,
}

/// What runs if the replacements of a service crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Fallback {
    EarlierVersion,
    /// Nothing, if they have changed the service's data.
    UnlessWritten,
    Nothing,
}

/// Which value a secret gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Value {
    First,
    New,
    Earlier,
}

impl Transition {
    /// Returns whether the service has fewer instances meanwhile, or afterwards.
    pub(super) fn is_disruptive(self) -> bool {
        matches!(self, Self::Reduced | Self::Offline(_) | Self::Stopped)
    }
}

impl Value {
    /// Describes the change of a secret, and the services that get new instances for it.
    pub(super) fn describe(self, restarts: &[Path]) -> String {
        let change = match self {
            Self::First => "is created",
            Self::New => "gets a new value",
            Self::Earlier => "returns to an earlier value",
        };
        let ids: Vec<&str> = restarts.iter().map(Path::as_str).collect();
        let clause = if ids.is_empty() { "" } else { ", which restarts " };
        format!("{change}{clause}{}", ids.join(", "))
    }
}

impl fmt::Display for Transition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Created => "is created",
            Self::Started => "starts",
            Self::Run => "runs as a step",
            Self::Scaled(count) => return write!(f, "is scaled to {count}"),
            Self::ScaledPerAgent => "is scaled to one instance per agent",
            Self::Redefined => "changes without a restart",
            Self::Rolling => "gets a rolling update: its new instances start before the old ones stop",
            Self::Reduced => "runs with fewer instances during its update, because each stops before its replacement starts",
            Self::Offline(fallback) => {
                let outlook = match fallback {
                    Fallback::EarlierVersion => "if that crashes, the old version returns",
                    Fallback::UnlessWritten => {
                        "if that crashes after it has run on its data, it can stay down until a correction or a rollback"
                    }
                    Fallback::Nothing => "if that crashes, it stays down until a correction or a rollback",
                };
                return write!(f, "goes offline until its new version is ready; {outlook}");
            }
            Self::Stopped => "stops",
        })
    }
}
