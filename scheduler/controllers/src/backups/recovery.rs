//! Completes `mesolith init --restore`: abandons the former hosts, and starts the restores of all volumes.

use std::sync::Arc;

use platform_state::backups::{Command, Comparison, Listing, Policy};
use platform_state::{nodes, people};
use scheduler_core::services;
use scheduler_core::volumes::recovery::plan_recovery;
use statemachine::Time;
use statemachine::cluster::FeatureLevel;

use super::description::without_unknown_releases;
use super::orders::{Done, Order, Outcome};
use crate::{Round, Status};

const TIMEOUT_MS: u64 = 60_000;
const RETRY_MS: u64 = 1_000;

/// The next step. All steps can be repeated, so any failure starts them again.
#[derive(Debug, Default)]
pub(super) enum Recovery {
    #[default]
    Prepare,
    Pause,
    Restore {
        node_key: Arc<str>,
        until: Time,
    },
    Finish,
    Complete,
}

impl Recovery {
    /// Takes one step. Returns false once none is left.
    pub(super) fn advance(
        &mut self,
        round: &mut Round<'_, Order, Outcome>,
        is_pending: bool,
    ) -> bool {
        *self = match std::mem::take(self) {
            Self::Prepare | Self::Pause if !is_pending => Self::Complete,
            Self::Pause if round.has_lasted("recovery", RETRY_MS) => {
                round.wake_in(0);
                Self::Prepare
            }
            Self::Prepare => match round.order("recovery", TIMEOUT_MS, || Order::PrepareRecovery) {
                Status::Running => Self::Prepare,
                Status::Done(Ok(Done::Recovery { policy, node_key, listing, until })) => {
                    attach(round, policy, listing);
                    Self::Restore { node_key, until }
                }
                Status::Done(_) | Status::TimedOut => Self::Pause,
            },
            Self::Restore { node_key, until } => {
                let restores = plan_recovery(round.state, round.view.cluster, until)
                    .into_iter()
                    .map(Into::into);
                let removal = nodes::Command::RemoveOtherNodes { key: node_key }.into();
                let suspension = (round.view.cluster.cluster.feature_level
                    >= FeatureLevel::SAFE_DEFAULTS)
                    .then(|| people::Command::SuspendAccess {}.into());
                let commands = restores.chain([removal]).chain(suspension);
                round.commit_together(commands.map(services::Command::Platform));
                round.wake_in(0);
                Self::Finish
            }
            Self::Finish => match round.order("recovery", TIMEOUT_MS, || Order::FinishRecovery) {
                Status::Running => Self::Finish,
                Status::Done(Ok(_)) => Self::Complete,
                Status::Done(Err(_)) | Status::TimedOut => Self::Pause,
            },
            unchanged @ (Self::Pause | Self::Complete) => unchanged,
        };
        !matches!(self, Self::Complete)
    }

    /// Starts again after a rejected command, unless the recovery is complete.
    pub(super) fn restart(&mut self) {
        if !matches!(self, Self::Complete) {
            *self = Self::Pause;
        }
    }
}

/// Sets the policy, brings the catalog up to date, and takes over the repository unless this is a rehearsal.
fn attach(
    round: &mut Round<'_, Order, Outcome>,
    policy: Arc<Policy>,
    listing: Option<Arc<Listing>>,
) {
    let (now, owner) = (round.view.now, listing.as_ref().map_or_default(|it| it.owner));
    let claim = (!policy.is_rehearsal).then_some(Command::ClaimRepository { owner });
    let comparison = listing.map(|listing| Comparison {
        listing: Arc::new(without_unknown_releases(round.state, Arc::unwrap_or_clone(listing))),
        through: u64::MAX,
        adopts_before: Time(u64::MAX),
        restored_at: Some(now),
    });
    let commands = [Command::ConfigureBackups { policy, is_copy: true }]
        .into_iter()
        .chain(comparison.map(|comparison| Command::CompareCatalog { comparison }))
        .chain(claim);
    round.commit_together(commands.map(|command| services::Command::Platform(command.into())));
}
