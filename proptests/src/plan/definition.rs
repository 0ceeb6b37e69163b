//! The service definitions that a plan can contain.

use serde::{Deserialize, Serialize};

use crate::rng::Rng;

/// What a service's instances own, and how they are launched.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// An app without data.
    #[default]
    Stateless,
    /// An app with at most one instance per host.
    Unique,
    /// An app with a persistent volume.
    Stateful,
    /// An app with an external volume that is not shared.
    External,
    /// An app on every agent.
    PerAgent,
    /// A pod without data.
    Pod,
    /// One large instance that evicts other work.
    Urgent,
}

/// How the processes of one release behave.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Release {
    /// They work.
    #[default]
    Good,
    /// They exit with an error, until the faults end.
    Crashing,
    /// They fail their health checks, until the faults end.
    Unhealthy,
    /// They always exit with an error on this host.
    FailsOn(u8),
    /// They open their port, and respond to every request with a server error. Only the site has such releases.
    Erroring,
}

/// The variable parts of a service definition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Definition {
    /// The kind, which a generated plan never changes.
    pub kind: Kind,
    /// The behavior of its processes.
    pub release: Release,
    /// The instance count.
    pub instances: u8,
    /// `minimumHealthCapacity`, in percent.
    pub minimum_percent: u8,
    /// `maximumOverCapacity`, in percent.
    pub surge_percent: u8,
    /// `maxConsecutiveFailures`; no health check if 0.
    pub health_failures: u8,
    /// The number of canaries.
    pub canaries: u8,
    /// Whether a deployment has a deadline, and if so whether it is then rolled back.
    pub deadline_rolls_back: Option<bool>,
    /// `inactiveAfterSeconds`. An instance is expunged after twice that time.
    pub inactive_after_s: u8,
    /// Added to the memory and to the size of a persistent volume, in MB.
    pub extra_mb: u8,
    /// Whether it runs an image whose tag moves, and if so whether it has `forcePullImage`.
    pub image_is_forced: Option<bool>,
    /// Whether it has a variable from the secret that services share.
    pub has_secret: bool,
}

/// The variable parts of a Compose project with a database, a step that waits for it, and servers that wait for the step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Revision {
    /// Selects the name of the database's service. Its volume keeps its name.
    pub database: u8,
    /// The behavior of the step.
    pub step: Release,
    /// Whether `--remove-orphans` is missing.
    pub keeps_orphans: bool,
    /// Whether a failed step undoes the deployment.
    pub rolls_back: bool,
}

impl Kind {
    pub(super) fn generate(rng: &mut Rng) -> Self {
        match rng.below(12) {
            0..3 => Self::Stateless,
            3 => Self::Unique,
            4..7 => Self::Stateful,
            7 | 8 => Self::External,
            9 => Self::PerAgent,
            10 => Self::Pod,
            _ => Self::Urgent,
        }
    }

    /// Limits an instance count to what the kind allows.
    pub fn clamp(self, instances: u8) -> u8 {
        if matches!(self, Self::External | Self::Urgent) { instances.min(1) } else { instances }
    }
}

impl Definition {
    /// Returns a good release with a health check, which an update keeps at full capacity.
    pub fn of(kind: Kind, instances: u8) -> Self {
        Self {
            kind,
            instances,
            minimum_percent: 100,
            surge_percent: 100,
            health_failures: 1,
            ..Self::default()
        }
    }

    pub(super) fn generate(kind: Kind, agents: u8, rng: &mut Rng) -> Self {
        let release = match rng.below(12) {
            0 | 1 => Release::Crashing,
            2 => Release::Unhealthy,
            3 if kind == Kind::Stateless && agents > 1 => {
                Release::FailsOn(rng.below(agents.into()) as u8)
            }
            _ => Release::Good,
        };
        let mut one_of = |values: &[u8]| rng.pick(values).copied().unwrap_or_default();
        Self {
            kind,
            release,
            instances: kind.clamp(one_of(&[1, 2, 2, 3])),
            minimum_percent: one_of(&[0, 50, 50, 100, 100]),
            surge_percent: one_of(&[0, 50, 100]),
            health_failures: one_of(&[0, 0, 1, 3]),
            canaries: one_of(&[0, 0, 0, 0, 1]),
            deadline_rolls_back: Some(one_of(&[0, 1, 2, 2, 2]))
                .filter(|it| *it < 2)
                .map(|it| it == 1),
            inactive_after_s: one_of(&[0, 0, 1, 10]),
            extra_mb: one_of(&[0, 0, 0, 8]),
            image_is_forced: None,
            has_secret: false,
        }
    }
}
