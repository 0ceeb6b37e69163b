//! The command-line syntax that client commands share with the daemons.

pub mod common;
pub mod near_miss;
mod rewrite;
pub mod ssl_prefix;

use std::any::TypeId;
use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::Arg;

pub use self::rewrite::rewrite_client;

/// Environment variables by name.
pub type Variables = BTreeMap<String, OsString>;

/// Returns the environment of this process.
pub fn variables() -> Variables {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value)))
        .collect()
}

pub fn boolean(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "1" | "yes" | "y" | "on" => Some(true),
        "false" | "f" | "0" | "no" | "n" | "off" => Some(false),
        _ => None,
    }
}

pub fn is_named(flag: &Arg, name: &str) -> bool {
    flag.get_long() == Some(name)
        || flag
            .get_all_aliases()
            .is_some_and(|all| all.iter().any(|it| it.replace('_', "-") == name))
}

pub fn holds<T: 'static>(flag: &Arg) -> bool {
    flag.get_value_parser().type_id() == TypeId::of::<T>()
}
