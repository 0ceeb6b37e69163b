//! All instances of a definition that receive traffic run one image, although its tag moves.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::Time;

use super::States;
use super::process::Process;
use crate::invariants::{Violation, require};

/// The images that have served.
#[derive(Debug, Default)]
pub(super) struct Images {
    /// The digests of each definition, by its service and the time at which the user wrote it.
    served: BTreeMap<(String, u64), Served>,
    /// The number of restarts that a user has requested for each service. Each may resolve the tag again.
    restarts: BTreeMap<String, usize>,
}

/// What one definition has served.
#[derive(Debug)]
struct Served {
    /// The version of the secret with which it first served.
    first_secret: Option<Time>,
    /// When it first served.
    since: Time,
    /// The later versions of the secret that were set before then. No digest existed yet that they could have kept.
    early_secrets: BTreeSet<Time>,
    /// The digests. A version that a new secret superseded before it served has no digest, so a rollback to it resolves the
    /// tag again. Its digests are kept apart, by the version of its secret.
    digests: BTreeMap<Option<Time>, BTreeSet<String>>,
    /// The same, for adopted instances only.
    adopted: BTreeMap<Option<Time>, BTreeSet<String>>,
}

impl Images {
    pub(super) fn restart_requested(&mut self, service: &str) {
        *self.restarts.entry(service.to_owned()).or_default() += 1;
    }

    /// Checks a process that has received traffic. Each restore may have lost a digest.
    pub(super) fn served(
        &mut self,
        process: &Process,
        States { cluster, scheduler }: States<'_>,
        restores: u32,
    ) -> Result<(), Violation> {
        let (Some(digest), program) = (&process.start.digest, &process.start.program) else {
            return Ok(());
        };
        let definition = (program.workload.clone(), program.written_at);
        let instance = scheduler.instance_of(&process.task.as_str().into());
        let served = self.served.entry(definition).or_insert_with(|| Served {
            first_secret: process.secret,
            since: cluster.cluster.now,
            early_secrets: BTreeSet::new(),
            digests: BTreeMap::new(),
            adopted: BTreeMap::new(),
        });
        let is_early = |it: &Time| Some(*it) > served.first_secret && *it <= served.since;
        served.early_secrets.extend(process.secret.filter(is_early));
        let superseded = process.secret.filter(|it| Some(*it) < served.first_secret);
        let digests = served.digests.entry(superseded).or_default();
        digests.insert(digest.clone());
        let restarts = self.restarts.get(&program.workload).copied().unwrap_or_default();
        let adopted = served.adopted.entry(superseded).or_default();
        if instance.is_some_and(|(_, instance)| instance.is_adopted) {
            adopted.insert(digest.clone());
        }
        // The present masters may have resolved the tag too, but not for an instance that they adopted.
        let (resolutions, lost) = (1 + restarts + served.early_secrets.len(), restores as usize);
        require(
            digests.len() <= resolutions + lost
                && adopted.len() <= resolutions + lost.saturating_sub(1),
            "a version runs one image",
            || format!("{} runs {digest}, one of {} images", process.task, digests.len()),
        )
    }
}
