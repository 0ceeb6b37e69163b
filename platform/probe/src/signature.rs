//! Signs a request to S3 with Signature Version 4.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::SystemTime;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use ring::{digest, hmac};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// Escapes a component of a path, or the value of a parameter.
pub(crate) fn escape(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// A request whose path and query are in their canonical forms.
pub(crate) struct Request<'a> {
    pub(crate) method: &'a str,
    pub(crate) host: &'a str,
    pub(crate) path: &'a str,
    pub(crate) query: &'a str,
    pub(crate) body: &'a [u8],
}

/// An access key, and the region in which it is used.
pub(crate) struct Signer {
    id: String,
    secret: String,
    token: Option<String>,
    pub(crate) region: String,
}

impl Signer {
    /// Reads restic's variables, if they have an access key.
    pub(crate) fn of(environment: &BTreeMap<String, String>) -> Option<Self> {
        let first = |names: &[&str]| names.iter().find_map(|name| environment.get(*name)).cloned();
        Some(Self {
            id: first(&["AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY"])?,
            secret: first(&["AWS_SECRET_ACCESS_KEY", "AWS_SECRET_KEY"])?,
            token: first(&["AWS_SESSION_TOKEN"]),
            region: first(&["AWS_DEFAULT_REGION", "AWS_REGION"])
                .unwrap_or_else(|| "us-east-1".into()),
        })
    }

    /// Returns the headers of a request.
    pub(crate) fn sign(
        &self,
        request: &Request<'_>,
        now: SystemTime,
    ) -> Vec<(&'static str, String)> {
        let Request { method, host, path, query, body } = *request;
        let time = humantime::format_rfc3339_seconds(now).to_string().replace(['-', ':'], "");
        let (day, hash) = (&time[..8], pki::fingerprint(body));
        let mut headers = BTreeMap::from([
            ("host", host.to_owned()),
            ("x-amz-content-sha256", hash.clone()),
            ("x-amz-date", time.clone()),
        ]);
        headers.extend(self.token.clone().map(|token| ("x-amz-security-token", token)));
        // A bucket with Object Lock requires a checksum, and so do the settings of any bucket.
        if !body.is_empty() {
            let checksum = BASE64_STANDARD.encode(digest::digest(&digest::SHA256, body));
            headers.insert("x-amz-checksum-sha256", checksum);
        }
        let names = headers.keys().copied().collect::<Vec<_>>().join(";");
        let lines: Vec<_> = headers.iter().map(|(name, value)| format!("{name}:{value}")).collect();
        let canonical = [method, path, query, &lines.join("\n"), "", &names, &hash].join("\n");
        let scope = [day, &self.region, "s3", "aws4_request"];
        let (credential, canonical) = (scope.join("/"), pki::fingerprint(canonical.as_bytes()));
        let text = [ALGORITHM, &time, &credential, &canonical].join("\n");
        let mut key = format!("AWS4{}", self.secret).into_bytes();
        for part in scope.into_iter().chain([text.as_str()]) {
            let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes());
            key = tag.as_ref().to_vec();
        }
        let mut value = format!(
            "{ALGORITHM} Credential={}/{credential}, SignedHeaders={names}, Signature=",
            self.id
        );
        for byte in key {
            let _ = write!(value, "{byte:02x}");
        }
        headers.into_iter().chain([("authorization", value)]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example "GET Bucket Lifecycle" of S3's API reference.
    #[test]
    fn a_signature_matches_the_reference() {
        let signer = Signer {
            id: "EXAMPLE".into(),
            secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY".into(),
            token: None,
            region: "us-east-1".into(),
        };
        let host = "examplebucket.s3.amazonaws.com";
        let request = Request { method: "GET", host, path: "/", query: "lifecycle=", body: b"" };
        let now = humantime::parse_rfc3339("2013-05-24T00:00:00Z").expect("a time");
        let (_, value) = signer.sign(&request, now).pop().expect("a header");
        let expected = "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543";
        assert!(value.ends_with(expected), "{value}");
    }
}
