//! Decides the start of transfers in advance, so that a stage can name them.

use platform_state::backups::{self, Transfer};
use statemachine::Time;

use super::state::State;

/// Transfers that are decided, but not recorded.
pub(crate) struct StartedTransfers {
    pub(crate) command: backups::Command,
    pub(crate) events: Vec<platform_state::Event>,
    pub(crate) numbers: Vec<u64>,
}

impl State {
    /// Returns what starting these transfers would record now.
    pub(crate) fn start_transfers(
        &self,
        now: Time,
        transfers: Vec<Transfer>,
    ) -> Result<StartedTransfers, platform_state::Rejection> {
        let command = backups::Command::StartTransfers { transfers };
        let events = self.platform.decide(now, &command.clone().into())?;
        let numbers = events.iter().filter_map(|event| match event {
            platform_state::Event::Backups(backups::Event::TransferStarted { number, .. }) => {
                Some(*number)
            }
            _ => None,
        });
        let numbers = numbers.collect();
        Ok(StartedTransfers { command, events, numbers })
    }
}
