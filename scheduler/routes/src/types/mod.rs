//! The bodies of the typed API. Times are RFC 3339 texts in UTC, unless a field says otherwise.

/// Declares a body. Clients must ignore unknown fields, and a missing field has its default.
macro_rules! body {
    ($($item:item)*) => {
        $(
            #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
            #[serde(default, rename_all = "camelCase")]
            $item
        )*
    };
}

/// Declares an enumeration of words. Any other word reads as `Unknown`.
macro_rules! words {
    ($($(#[$doc:meta])* $name:ident { $($variant:ident = $word:literal),* $(,)? })*) => {
        $(
            $(#[$doc])*
            #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
            pub enum $name {
                $(#[serde(rename = $word)] $variant,)*
                #[default]
                #[serde(other, rename = "unknown")]
                Unknown,
            }

            impl std::fmt::Display for $name {
                fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    f.write_str(match self {
                        $(Self::$variant => $word,)*
                        Self::Unknown => "unknown",
                    })
                }
            }
        )*
    };
}

mod compose;
mod conditions;
mod deployments;
mod drains;
mod jobs;
mod namespaces;
mod operations;
mod preemption;
mod problem;
mod queue;
mod releases;
mod removals;
mod secrets;
mod services;
mod volumes;
mod webhooks;

pub use compose::*;
pub use conditions::*;
pub use deployments::*;
pub use drains::*;
pub use jobs::*;
pub use namespaces::*;
pub use operations::*;
pub use preemption::*;
pub use problem::*;
pub use queue::*;
pub use releases::*;
pub use removals::*;
pub use secrets::*;
pub use services::*;
pub use volumes::*;
pub use webhooks::*;

body! {
    /// An object without fields.
    pub struct Empty {}
}
