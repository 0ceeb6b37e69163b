//! Translates `x-mesolith.failover`.

use scheduler_admission::failover::FIELD;
use scheduler_core::template::Failover;

use super::context::{Context, Draft, seconds};
use crate::node::Node;

/// Reads the setting. Admission's rules find its contradictions, and report them at these lines.
pub(super) fn translate(context: &mut Context<'_>, draft: &mut Draft<'_>, node: &Node) {
    context.settings(node, &["max_loss"]);
    let max_loss = context.setting(Some(node), ("max_loss", "a duration such as 10m"), |text| {
        seconds(text)?.try_into().ok()
    });
    let Some(given) = node.get("max_loss") else {
        let cause = "it requires `max_loss`, the longest period of writes that may be lost";
        return context.error(node, cause);
    };
    draft.service.lifecycle.failover = max_loss.map(|max_loss| Failover { max_loss });
    let fields = [(format!("{FIELD}/maxLoss"), given), (FIELD.to_owned(), node)];
    draft.origins.extend(fields.map(|(field, origin)| (field, origin.place.clone())));
}
