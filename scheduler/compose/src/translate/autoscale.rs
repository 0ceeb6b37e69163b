//! Translates `x-mesolith.autoscale`.

use scheduler_core::template::{Amount, Autoscale};

use super::context::{Context, Draft, seconds};
use crate::node::Node;

/// Each with its field of the typed definition.
const KEYS: [(&str, &str); 5] = [
    ("min", "min"),
    ("max", "max"),
    ("cpus", "cpus"),
    ("requests", "requests"),
    ("scale_down_after", "scaleDownAfter"),
];

/// Reads the settings. Admission's rules find their contradictions, and report them at these lines.
pub(super) fn translate(context: &mut Context<'_>, draft: &mut Draft<'_>, node: &Node) {
    context.settings(node, &KEYS.map(|(key, _)| key));
    let own = Some(node);
    let [min, max] = ["min", "max"]
        .map(|key| context.setting(own, (key, "a whole number"), |text| text.parse::<u32>().ok()));
    let [cpus, requests] = ["cpus", "requests"]
        .map(|key| context.setting(own, (key, "a number per instance"), amount));
    let scale_down_after =
        context.setting(own, ("scale_down_after", "a duration such as 5m"), |text| {
            seconds(text)?.try_into().ok()
        });
    if node.is_map() && node.get("max").is_none() {
        context.error(node, "it requires `max`, the highest number of instances");
    }
    if context.target.scales.iter().any(|(name, count)| name == draft.name && *count > 0) {
        return context
            .error(node, "it cannot be combined with --scale; change `min` and `max` instead");
    }
    if let Some(name) = draft.node.get("container_name") {
        context.error(name, "it names one container, and cannot be combined with `autoscale`; use an alias in `networks`");
    }
    let Some(max) = max else { return };
    let min = min.unwrap_or_else(|| draft.instances().max(1));
    draft.service.lifecycle.autoscale =
        Some(Autoscale { min, max, cpus, requests, scale_down_after });
    let count = draft.node.get("scale").or(draft.deployed(&["replicas"]));
    let fields = KEYS.map(|(key, field)| (format!("lifecycle/autoscale/{field}"), node.get(key)));
    for (field, origin) in
        fields.into_iter().chain([("lifecycle/autoscale".into(), own), ("instances".into(), count)])
    {
        draft.origins.extend(origin.map(|origin| (field, origin.place.clone())));
    }
}

pub(super) fn amount(text: &str) -> Option<Amount> {
    text.parse::<f64>().ok()?.try_into().ok()
}
