//! Completes an interrupted rotation of the encryption key, and collects unused values and files.

use platform_state::Sealed;
use platform_state::secrets::{Command, Replacement};
use scheduler_core::services::secrets::{UPLOAD_GRACE_MS, collection};

use crate::{Controller, Round, Status};

/// The time from a change to the maintenance that follows it, which reads every retained definition.
const DELAY_MS: u64 = 20_000;
const RESEAL_TIMEOUT_MS: u64 = 60_000;
/// The size from which the values of one journal entry are enough.
const RESEALED_BYTES_MAX: usize = 4 << 20;

/// The controller.
#[derive(Debug, Default)]
pub struct Secrets {
    /// The uptime of the next maintenance.
    due_ms: Option<u64>,
    /// The remaining work of the current maintenance.
    batches: Vec<Reseal>,
}

/// Seals values with another key. Its outcome omits those for which this master lacks a key.
#[derive(Clone, Debug)]
pub struct Reseal {
    pub key: u64,
    pub values: Vec<Sealed>,
}

/// Divides the values of earlier keys into batches that each fit into a journal entry.
pub fn outdated(state: &platform_state::State) -> Vec<Reseal> {
    let Some(key) = state.secrets.key else { return Vec::new() };
    let (mut batches, mut bytes) = (Vec::<Reseal>::new(), 0);
    for value in state.sealed().into_iter().filter(|value| value.key != key) {
        if let Some(batch) = batches.last_mut().filter(|_| bytes < RESEALED_BYTES_MAX) {
            bytes += value.bytes.len();
            batch.values.push(value);
        } else {
            bytes = value.bytes.len();
            batches.push(Reseal { key, values: vec![value] });
        }
    }
    batches
}

impl Controller for Secrets {
    type Reports = ();
    type Order = Reseal;
    type Outcome = Vec<Replacement>;
    type Output = ();
    const NAME: &str = "secrets";
    const PAUSE_MS: u64 = 1000;

    fn step(&mut self, round: &mut Round<'_, Reseal, Vec<Replacement>>, (): &()) {
        let state = round.state;
        if self.batches.is_empty()
            && round.has_uptime(*self.due_ms.get_or_insert(round.uptime_ms + DELAY_MS))
        {
            (self.due_ms, self.batches) = (None, outdated(&state.platform));
            if let Some(command) = collection(state, round.view.now) {
                round.commit(command);
            }
            // A round follows when the next file loses its protection.
            for file in state.platform.secrets.files.values() {
                round.is_due(file.uploaded_at.after_ms(UPLOAD_GRACE_MS));
            }
        }
        let Some(batch) = self.batches.last() else { return };
        match round.order("reseal", RESEAL_TIMEOUT_MS, || batch.clone()) {
            Status::Running => return,
            Status::Done(values) if !values.is_empty() => {
                round.commit(Command::ResealValues { values });
            }
            Status::Done(_) | Status::TimedOut => {}
        }
        self.batches.pop();
    }
}

#[cfg(test)]
mod tests {
    use scheduler_core::testing::Harness;

    use super::*;
    use crate::testing::Rig;

    /// Runs only the rounds that the controller asks for, until it is idle or has an order.
    fn run(rig: &mut Rig<Secrets>) {
        for _ in 0..100 {
            rig.settle(&());
            let Some(delay_ms) = rig.wake_in_ms.filter(|_| rig.orders.is_empty()) else { return };
            rig.pass_ms(delay_ms);
        }
        panic!("the controller does not become idle");
    }

    #[test]
    fn a_rotation_is_completed_once_the_missing_key_has_arrived() {
        let mut rig = Rig::<Secrets>::new(Harness::new(&[]));
        let [old, new] = [1, 2].map(|key| Sealed { key, bytes: key.to_string().into() });
        rig.request(Command::ActivateKey { key: 1 });
        rig.request(Command::SetSecret {
            name: "a".into(),
            value: old.clone(),
            same_as: None,
            deploys: false,
            force: false,
        });
        rig.request(Command::ActivateKey { key: 2 });
        for outcome in [Vec::new(), vec![Replacement::of(&old, new.clone())]] {
            run(&mut rig);
            rig.complete(|batch| batch.key == 2 && batch.values.iter().eq([&old]), outcome);
        }
        run(&mut rig);
        assert_eq!((rig.harness.state().platform.sealed(), rig.wake_in_ms), (vec![new], None));
    }

    #[test]
    fn an_unused_file_is_collected_after_its_grace_period_without_another_change() {
        let mut rig = Rig::<Secrets>::new(Harness::new(&[]));
        rig.request(Command::StoreFile {
            digest: "0".repeat(64).into(),
            content: "text".into(),
            uploader: "a".into(),
        });
        rig.settle(&());
        rig.pass_ms(UPLOAD_GRACE_MS - 1000);
        rig.settle(&());
        assert_eq!(
            (rig.harness.state().platform.secrets.files.len(), rig.wake_in_ms),
            (1, Some(1000))
        );
        rig.pass_ms(1000);
        run(&mut rig);
        assert!(rig.harness.state().platform.secrets.files.is_empty());
    }
}
