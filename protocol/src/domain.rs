//! Parses `--domain`: a fault domain as a v1 `DomainInfo` in JSON.

use crate::json;
use crate::v1::DomainInfo;

/// An error from parsing a fault domain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DomainError {
    /// The text is not a `DomainInfo`.
    #[error("cannot parse the domain: {0}")]
    Json(String),
    /// The region or zone is missing.
    #[error("the domain requires a region and a zone")]
    Incomplete,
}

/// Reads `{"fault_domain":{"region":{"name":"eu"},"zone":{"name":"eu-1"}}}`.
pub fn parse(text: &str) -> Result<DomainInfo, DomainError> {
    let read = json::from_slice::<DomainInfo>(text.as_bytes());
    let domain = read.map_err(|error| DomainError::Json(error.to_string()))?;
    let names = domain.fault_domain.as_ref().map(|it| [&it.region.name, &it.zone.name]);
    match names {
        Some(names) if names.iter().all(|name| !name.is_empty()) => Ok(domain),
        _ => Err(DomainError::Incomplete),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: &str) {
        match parse(text) {
            Ok(_) => assert_eq!(expected, "", "{text}"),
            Err(error) => {
                assert!(!expected.is_empty() && error.to_string().contains(expected), "{error}");
            }
        }
    }

    #[test]
    fn a_domain_has_a_region_and_a_zone() {
        check(r#"{"fault_domain":{"region":{"name":"eu"},"zone":{"name":"eu-1"}}}"#, "");
        check(r#"{"fault_domain":{"region":{"name":"eu"},"zone":{"name":""}}}"#, "a zone");
        check(r#"{"fault_domain":{"region":{"name":"eu"}}}"#, "cannot parse");
        check("{}", "a region and a zone");
        check("eu", "cannot parse");
    }
}
