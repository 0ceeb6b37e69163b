//! Reads the properties of an agent that constraints compare, and that the state has only in encoded form.

use protocol::v1;
use statemachine::agent::Agent;
use statemachine::resources::DiskSource;

/// Formats an attribute whose value is not text.
pub fn attribute(agent: &Agent, name: &str) -> Option<String> {
    let info: v1::AgentInfo = prost::Message::decode(&*agent.description.payload).ok()?;
    let mut attribute = info.attributes.into_iter().find(|attribute| attribute.name == name)?;
    // Marathon sorts both before it compares them.
    attribute.ranges.iter_mut().for_each(|it| it.range.sort_by_key(|it| it.begin));
    attribute.set.iter_mut().for_each(|it| it.item.sort());
    let range = |it: &v1::value::Range| format!("{}-{}", it.begin, it.end);
    let ranges = attribute
        .ranges
        .map(|it| format!("[{}]", it.range.iter().map(range).collect::<Vec<_>>().join(",")));
    let set = attribute.set.map(|it| format!("{{{}}}", it.item.join(",")));
    attribute.scalar.map(|it| it.value.to_string()).or(ranges).or(set)
}

/// Returns the directory of a PATH or MOUNT disk.
pub fn disk_root(source: &DiskSource) -> Option<String> {
    let source: v1::resource::disk_info::Source = prost::Message::decode(&*source.payload).ok()?;
    source.path.and_then(|it| it.root).or(source.mount.and_then(|it| it.root))
}
