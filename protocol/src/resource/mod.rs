//! Construction, validation, parsing and format conversion of v1 resources.
//!
//! Resource arithmetic is in the state machine.

#![expect(deprecated, reason = "the old format of reservations lives in deprecated fields")]

mod format;
mod generated;
mod text;
mod validate;

pub use format::{HoldsResources, downgrade, downgrade_all, for_endpoint, upgrade};
pub use text::{TextError, parse};
pub use validate::{MAX_SCALAR, Problem, ResourceError, refuse_read_only, validate, validate_all};

use crate::v1::Resource;
use crate::v1::value::{Range, Ranges, Scalar, Set, Type};

impl Resource {
    /// Creates an unreserved scalar.
    pub fn scalar(name: &str, value: f64) -> Self {
        let scalar = Some(Scalar { value });
        Self { scalar, ..Self::named(name, Type::Scalar) }
    }

    /// Creates unreserved ranges. Both ends are inclusive.
    pub fn ranges(name: &str, ranges: &[(u64, u64)]) -> Self {
        let range = ranges.iter().map(|&(begin, end)| Range { begin, end }).collect();
        Self { ranges: Some(Ranges { range }), ..Self::named(name, Type::Ranges) }
    }

    /// Creates an unreserved set.
    pub fn set(name: &str, items: &[&str]) -> Self {
        let item = items.iter().map(|&item| item.to_owned()).collect();
        Self { set: Some(Set { item }), ..Self::named(name, Type::Set) }
    }

    fn named(name: &str, r#type: Type) -> Self {
        Self { name: name.to_owned(), r#type: r#type as i32, ..Self::default() }
    }
}
