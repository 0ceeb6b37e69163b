//! Converts the operations of a namespace's framework, which admission must confine first.

use protocol::v1::offer::Operation as WireOperation;
use protocol::v1::offer::operation::LaunchGroup;
use scheduler_api::frameworks::{Admission, check_conversion, claim};
use statemachine::State;
use statemachine::offer::Operation;
use statemachine::operation::Request;
use statemachine::task::{Fault, GroupSpec, TaskSpec};

use super::convert;
use super::validate::ValidationContext;

/// Converts one operation. Only a rendered task is without a fault, so nothing that a framework sent reaches an agent as it is.
pub(crate) fn read(
    admission: Admission<'_>,
    context: ValidationContext<'_>,
    mut operation: WireOperation,
) -> Option<Operation> {
    let state: &State = admission.context.view.cluster;
    claim(admission.tenant, &mut operation);
    let rendered = ValidationContext { is_builtin: true, ..context };
    let refusal = |cause: String| Some(Fault::Shape(cause.into()));
    Some(match convert::operation::read(state, context, operation.clone())? {
        Operation::Launch(checked) => {
            let given = operation.launch.unwrap_or_default().task_infos;
            let confine = |(checked, given): (TaskSpec, _)| match checked.fault {
                Some(_) => checked,
                None => match admission.task(given) {
                    Ok(task) => convert::task::read(state, rendered, task),
                    Err(cause) => TaskSpec { fault: refusal(cause), ..checked },
                },
            };
            Operation::Launch(checked.into_iter().zip(given).map(confine).collect())
        }
        Operation::LaunchGroup(checked) => {
            let given: LaunchGroup = operation.launch_group.unwrap_or_default();
            let is_valid =
                checked.fault.is_none() && checked.tasks.iter().all(|task| task.fault.is_none());
            Operation::LaunchGroup(match is_valid.then(|| admission.group(given)) {
                None => checked,
                Some(Ok(group)) => convert::task::read_group(state, rendered, group),
                Some(Err(cause)) => GroupSpec { fault: refusal(cause), ..checked },
            })
        }
        Operation::Convert(request, id) => match check_conversion(&mut operation) {
            Ok(()) => Operation::Convert(request, id),
            Err(cause) => {
                Operation::Convert(Request::Unauthorized(request.name(), cause.into()), id)
            }
        },
    })
}
