//! JSONP responses, with validation of the callback name.

/// Query parameter that names the function.
pub const PARAMETER: &str = "jsonp";

/// Media type of a JSONP response.
pub const MEDIA_TYPE: &str = "text/javascript";

/// Maximum length of a callback name.
const NAME_BYTES_MAX: usize = 256;

/// An invalid callback name. Mesos copies any name into the script, which allows script injection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Expecting 'jsonp' to be the name of a function")]
pub struct NameError;

/// Wraps JSON in a call of `function`, which must be a dotted name such as `angular.callbacks._0`.
pub fn wrap(function: &str, json: &[u8]) -> Result<Vec<u8>, NameError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_$.".contains(&byte);
    if function.is_empty() || function.len() > NAME_BYTES_MAX || !function.bytes().all(is_allowed) {
        return Err(NameError);
    }
    Ok([function.as_bytes(), b"(", json, b")"].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(function: &str, expected: Option<&str>) {
        let wrapped = wrap(function, b"{}").ok();
        assert_eq!(wrapped, expected.map(|text| text.as_bytes().to_vec()), "{function}");
    }

    #[test]
    fn json_becomes_a_call() {
        check("cb", Some("cb({})"));
        check("angular.callbacks._0", Some("angular.callbacks._0({})"));
        check("$f", Some("$f({})"));
    }

    #[test]
    fn invalid_callback_names_are_rejected() {
        for function in ["", "alert(1);cb", "a b", "<script>", "f\n", "\u{e9}"] {
            check(function, None);
        }
        check(&"f".repeat(257), None);
    }
}
