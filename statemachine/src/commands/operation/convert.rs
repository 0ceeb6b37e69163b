//! Applies a resource conversion to the caller's remaining resources, and records it.

use super::error::ConversionError;
use super::{AvailableResources, Plan, destroy};
use crate::commands::draft::Draft;
use crate::events::operation::{Label, ResourcesConverted};
use crate::model::operation::Conversion;

/// Applies a plan if the resources that it consumes are available.
pub(crate) fn convert(
    draft: &mut Draft<'_>,
    available: &mut AvailableResources,
    plan: Plan,
    label: Option<Label>,
) -> Result<(), ConversionError> {
    if !available.rest.contains(&plan.consumed) {
        return Err(ConversionError::NotOffered(plan.consumed));
    }
    if plan.kind == Conversion::Destroy {
        destroy::withdraw(draft, available, &plan.consumed);
    }
    available.rest.remove_all(&plan.consumed);
    available.converted.remove_all(&plan.consumed);
    if plan.kind.is_speculative() {
        available.rest.add_all(&plan.converted);
        available.converted.add_all(&plan.converted);
    }
    draft.record(ResourcesConverted {
        agent: available.agent,
        kind: plan.kind,
        consumed: plan.consumed,
        converted: plan.converted,
        label,
    });
    Ok(())
}
