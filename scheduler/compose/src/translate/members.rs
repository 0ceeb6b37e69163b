//! Translates `x-mesolith.members`.

use scheduler_core::template::Members;

use super::context::{Context, Draft};
use crate::node::Node;
use crate::syntax::scalar::flag;

const FIELD: &str = "lifecycle/members";

/// Reads the setting: a boolean, the name of a set, or a mapping. Admission's errors are reported at these lines.
pub(super) fn translate(context: &mut Context<'_>, draft: &mut Draft<'_>, node: &Node) {
    let mut members = Members::default();
    match flag(node.as_str()) {
        _ if !node.is_scalar() => {
            context.settings(node, &["max_down", "may_stop", "ordered", "set"]);
            members.set = node.get("set").map(|name| name.as_str().to_owned());
            members.max_down =
                context.setting(Some(node), ("max_down", "a whole number"), |it| it.parse().ok());
            members.ordered = context.flag(Some(node), "ordered").unwrap_or_default();
            members.may_stop = node.get("may_stop").map_or_default(|it| command(context, it));
        }
        Some(is_member) => members.independent = !is_member,
        None => members.set = Some(node.as_str().to_owned()),
    }
    if draft.is_global() && !members.independent {
        context.error(node, "the instances of a global service form no set; use replicas");
    }
    draft.origins.insert(FIELD.to_owned(), node.place.clone());
    for (key, field) in [("max_down", "maxDown"), ("may_stop", "mayStop"), ("set", "set")] {
        draft
            .origins
            .extend(node.get(key).map(|it| (format!("{FIELD}/{field}"), it.place.clone())));
    }
    draft.service.lifecycle.members = Some(Box::new(members));
}

/// Reads a text for the shell, or a list of a program and its arguments.
fn command(context: &mut Context<'_>, node: &Node) -> Vec<String> {
    let words = node.items();
    if node.is_scalar() && !node.as_str().is_empty() {
        vec!["/bin/sh".into(), "-c".into(), node.as_str().into()]
    } else if !words.is_empty() && words.iter().all(Node::is_scalar) {
        words.iter().map(|word| word.as_str().to_owned()).collect()
    } else {
        context.error(node, "expected a shell command, or a list of a program and its arguments");
        Vec::new()
    }
}
