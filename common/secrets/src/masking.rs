//! Removes the values of secrets from a text that will enter the journal.

use base64::Engine;
use base64::prelude::{BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

/// A shorter value occurs by chance, and the masked words would reveal it.
const MASKED_BYTES_MIN: usize = 4;
/// A longer value is only recognized as it is.
const ENCODED_BYTES_MAX: usize = 16 << 10;
/// The characters that a component of a URI cannot contain.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The side on which a text was shortened. It may have a part of a secret there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Truncation {
    Start,
    End,
}

/// Replaces the secrets in a text with `***`, also where they are encoded in Base64 or hexadecimal, or for a URI or JSON.
pub fn mask(text: &[u8], truncation: Option<Truncation>, secrets: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut bytes: Vec<_> = text.iter().map(Some).collect();
    let values = secrets.iter().map(|it| it.as_ref().trim_ascii());
    let values = values.filter(|it| truncation.is_some() || it.len() <= text.len());
    for form in values.filter(|it| it.len() >= MASKED_BYTES_MIN).flat_map(encodings) {
        for position in 0..=text.len() {
            let (head, rest) = text.split_at(position);
            if head.ends_with(&form)
                || truncation == Some(Truncation::Start) && form.ends_with(head)
            {
                bytes[position.saturating_sub(form.len())..position].fill(None);
            }
            if truncation == Some(Truncation::End) && form.starts_with(rest) {
                bytes[position..].fill(None);
            }
        }
    }
    bytes.dedup_by(|one, other| one.is_none() && other.is_none());
    bytes.into_iter().flat_map(|it| it.map_or(&b"***"[..], std::slice::from_ref)).copied().collect()
}

/// Lists a value and its encodings.
fn encodings(value: &[u8]) -> Vec<Vec<u8>> {
    if value.len() > ENCODED_BYTES_MAX {
        return vec![value.to_vec()];
    }
    let digits = value.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    let hexadecimal: String = digits.filter_map(|it| char::from_digit(it.into(), 16)).collect();
    let component = percent_encode(value, RESERVED).to_string();
    let quoted = serde_json::Value::from(String::from_utf8_lossy(value)).to_string();
    let mut texts = vec![
        hexadecimal.to_uppercase(),
        hexadecimal,
        component.replace("%20", "+"),
        component.replace("%2F", "/"),
        component,
        quoted[1..quoted.len() - 1].to_owned(),
    ];
    // Inside a longer text, as in Basic authentication, a value has three encodings. The characters at their ends
    // also depend on the neighbors.
    for offset in 0..3_usize {
        let shifted = [&[0; 2][..offset], value].concat();
        for engine in [BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD] {
            let own = (offset * 8).div_ceil(6)..shifted.len() * 8 / 6;
            texts.push(engine.encode(&shifted)[own].to_owned());
        }
    }
    let mut forms: Vec<_> = texts.into_iter().map(String::into_bytes).collect();
    forms.push(value.to_vec());
    forms.sort_unstable();
    forms.dedup();
    forms
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_overlapping_and_truncated_secrets_are_masked() {
        let secrets = ["horse\n", "seven", "two\nlines", "no"];
        for (text, truncation, expected) in [
            ("no horse, horse", None, "no ***, ***"),
            ("a horseven", None, "a ***"),
            ("two\nlines!", None, "***!"),
            ("orse or hors", Some(Truncation::Start), "*** or hors"),
            ("orse or hors", Some(Truncation::End), "orse or ***"),
            ("orse or hors", None, "orse or hors"),
        ] {
            assert_eq!(mask(text.as_bytes(), truncation, &secrets), expected.as_bytes(), "{text}");
        }
    }

    #[test]
    fn encoded_secrets_are_masked() {
        let secret = "a \"b\"/~?>>>";
        let masked = |text: &str| mask(text.as_bytes(), None, &[secret]);
        for text in ["a%20%22b%22%2F~%3F%3E%3E%3E", r#"a \"b\"/~?>>>"#, "61202262222f7e3f3e3e3e"] {
            assert_eq!(masked(text), b"***", "{text}");
        }
        for user in ["", ":", "u:"] {
            let header = BASE64_STANDARD_NO_PAD.encode(format!("{user}{secret}"));
            assert!(masked(&header).len() <= "dTp***g".len(), "{header}");
        }
    }
}
