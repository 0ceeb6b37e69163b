//! The interfaces between a controller, its adapter and the runner.

mod driver;
mod round;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use scheduler_core::services::{Command, Rejection};
use scheduler_core::{State, View};

pub use self::driver::{Driver, Plan};
pub use self::round::{Input, OrderId, Round, Status};

/// Decides what the leader does about one subject. Each leadership starts from the default value, so anything that must
/// survive a failover belongs in the state.
pub trait Controller: Default + Send + 'static {
    /// Observations that are not in the journal.
    type Reports;
    /// Work that the adapter performs, such as a request to another server.
    type Order: Send + 'static;
    /// The result of an order.
    type Outcome: Send + 'static;
    /// What the adapter publishes after each round, such as the current orders of agents.
    type Output: Send + 'static;

    /// The name in logs.
    const NAME: &str;
    /// The time for which the runner coalesces other commits and reports after a round.
    const PAUSE_MS: u64 = 200;
    /// Whether a round takes effect only if no other leader had been elected when it ended. That costs a heartbeat.
    /// Otherwise a leader that is cut off continues until it steps down, which can be seconds after the election.
    const IS_LINEARIZABLE: bool = false;

    /// Runs one round. The next follows a commit, a report, an outcome or a time that this round has asked for.
    fn step(
        &mut self,
        round: &mut Round<'_, Self::Order, Self::Outcome>,
        reports: &Self::Reports,
    ) -> Self::Output;

    /// Returns what to commit in place of a rejected command. Another round follows within a second in any case.
    fn rejected(&mut self, _command: &Command, _rejection: &Rejection) -> Option<Command> {
        None
    }
}

/// Connects a controller to the outside. It makes no decisions.
pub trait Adapter<C: Controller>: Send + Sync + 'static {
    /// Returns whether the controller is needed. It starts once that is so, and then runs until the leadership ends.
    fn is_used(&self, _state: &State) -> bool {
        true
    }

    /// Collects the current reports. It may block briefly.
    fn reports(&self, state: &State, view: View<'_>) -> C::Reports;

    /// Returns a stream that yields whenever the reports may have changed.
    fn changes(&self) -> BoxStream<'static, ()> {
        futures::stream::pending().boxed()
    }

    /// Performs an order. Dropping the future must stop the work.
    fn perform(&self, term: u64, order: C::Order) -> BoxFuture<'static, C::Outcome>;

    /// Publishes the output of a round, after its commands are committed.
    fn publish(&self, _term: u64, _output: C::Output) {}

    /// Withdraws the output, because the leadership has ended.
    fn stop(&self) {}
}
