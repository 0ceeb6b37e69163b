//! Renders groups.

use scheduler_core::model::{Kind, Path};
use serde_json::{Value, json};

use super::apps::{Embed, app};
use super::pods;
use scheduler_admission::Context;
use scheduler_admission::json::timestamp;

/// Renders a group with everything in it. The length of a path limits the recursion.
pub(crate) fn group(context: Context<'_>, id: &Path, embed: Embed) -> Value {
    let is_child = |path: &Path| path.parent().as_ref() == Some(id);
    let members = |kind| context.services(id, kind).filter(|it| is_child(&it.id));
    let groups = context
        .state
        .groups_in(id)
        .filter(|(path, _)| is_child(path) && context.may_view_group(path));
    let own = context.state.groups.get(id).cloned().unwrap_or_default();
    json!({
        "id": id.as_str(),
        "apps": members(Kind::App).map(|it| app(context, it, embed)).collect::<Value>(),
        "pods": members(Kind::Pod).map(|it| pods::definition(context, &it.id, &it.current, embed.visibility)).collect::<Value>(),
        "groups": groups.map(|(path, _)| group(context, path, embed)).collect::<Value>(),
        "dependencies": own.dependencies.iter().map(Path::as_str).collect::<Value>(),
        "version": timestamp(own.version),
    })
}
