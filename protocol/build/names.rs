//! Maps .proto names to the Rust names that prost-build generates.

use heck::{ToSnakeCase, ToUpperCamelCase};

/// Rust keywords among the v1 field names. A missing one causes a compile error.
const KEYWORDS: [&str; 3] = ["type", "ref", "use"];

/// Returns the Rust path of a type: `.mesos.v1.TaskInfo` is `crate::generated::mesos::v1::TaskInfo`.
pub(crate) fn type_path(proto: &str) -> String {
    let (parent, name) = proto.rsplit_once('.').unwrap_or(("", proto));
    format!("{}::{}", module_path(parent), variant(name))
}

/// Returns the module that holds the types nested in a message or package.
pub(crate) fn module_path(proto: &str) -> String {
    proto
        .split('.')
        .filter(|part| !part.is_empty())
        .fold("crate::generated".to_owned(), |path, part| {
            format!("{path}::{}", part.to_snake_case())
        })
}

/// Returns the name of a struct field.
pub(crate) fn field(proto: &str) -> String {
    let name = proto.to_snake_case();
    if KEYWORDS.contains(&name.as_str()) { format!("r#{name}") } else { name }
}

/// Returns the name of a type or of a oneof variant.
pub(crate) fn variant(proto: &str) -> String {
    proto.to_upper_camel_case()
}
