//! Long-running services: the commands that change them, and the plan that moves each towards its definition.

mod adopt;
mod change;
mod command;
mod decide;
mod order;
mod plan;
mod stateful;
mod status;
mod stop;
mod surplus;
mod survey;
mod volumes;

pub(crate) use change::reverse;
pub use change::{CHANGE_BYTES_MAX, DEPENDENCIES_MAX, INSTANCES_MAX, SERVICES_MAX};
pub use command::{
    Adoption, CAUSES, Change, Command, Decision, Definition, Rejection, Reply, STEP_CAUSE,
};
pub use decide::decide;
pub use plan::Hold;
pub(crate) use plan::{Plan, plan};
pub use stateful::DataHold;
pub(crate) use stateful::{is_discarded, is_unfenced, return_order};
pub use status::{Forecast, Status, forecast, status};
pub(crate) use stop::withdrawal;
pub use survey::{Condition, condition};
pub use volumes::complete;
