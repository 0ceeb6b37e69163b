//! Extracts the X.509 fields needed for diagnostics and the expiry metric (RFC 5280, 4.1).

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use humantime::format_rfc3339_seconds as format_time;
use yasna::Tag;
use yasna::models::TaggedDerValue;

/// The encoded object identifier 2.5.29.17.
const SUBJECT_ALT_NAME: [u8; 3] = [0x55, 0x1d, 0x11];

/// How long before expiry a certificate causes a warning.
const EXPIRY_WARNING: Duration = Duration::from_secs(14 * 24 * 3600);

/// Facts about one certificate.
#[derive(Clone, Copy, Debug)]
pub struct CertificateInfo {
    /// Start of the validity period.
    pub not_before: SystemTime,
    /// End of the validity period.
    pub not_after: SystemTime,
    pub(super) is_version_1: bool,
    has_alt_names: bool,
}

impl CertificateInfo {
    pub(super) fn parse(der: &[u8]) -> Option<Self> {
        let fields = children(children(&values(der).pop()?).first()?);
        let is_version_1 = fields.first()?.tag() != Tag::context(0);
        // The validity follows the version (absent in v1), serial number, algorithm and issuer.
        let validity = children(fields.get(if is_version_1 { 3 } else { 4 })?);
        let extensions = fields.iter().filter(|field| field.tag() == Tag::context(3));
        let has_alt_names =
            extensions.flat_map(children).flat_map(|list| children(&list)).any(|extension| {
                children(&extension).first().is_some_and(|id| id.value() == SUBJECT_ALT_NAME)
            });
        let (not_before, not_after) = (time(validity.first()?)?, time(validity.get(1)?)?);
        Some(Self { not_before, not_after, is_version_1, has_alt_names })
    }

    /// Explains why peers reject this certificate at `now`, if they do.
    pub fn defect(&self, now: SystemTime) -> Option<String> {
        if now > self.not_after {
            Some(format!(
                "the TLS certificate expired at {}; renew it",
                format_time(self.not_after)
            ))
        } else if now < self.not_before {
            Some(format!(
                "the TLS certificate is not valid before {}",
                format_time(self.not_before)
            ))
        } else if self.has_alt_names {
            None
        } else {
            let text = "the TLS certificate has no subjectAltName, and the common name is ignored; \
                        reissue it with this host's DNS names and IP addresses";
            Some(text.to_owned())
        }
    }

    /// Describes a defect or an upcoming expiry, for the log.
    pub fn warning(&self, now: SystemTime) -> Option<String> {
        let expiry = || format!("the TLS certificate expires at {}", format_time(self.not_after));
        self.defect(now).or_else(|| (now + EXPIRY_WARNING > self.not_after).then(expiry))
    }
}

fn values(der: &[u8]) -> Vec<TaggedDerValue> {
    // yasna iterates only inside a container.
    let sequence = yasna::construct_der(|out| out.write_sequence(|out| out.next().write_der(der)));
    #[expect(clippy::redundant_closure_for_method_calls, reason = "higher-ranked lifetimes")]
    let parsed =
        yasna::parse_der(&sequence, |all| all.collect_sequence_of(|one| one.read_tagged_der()));
    parsed.unwrap_or_default()
}

fn children(parent: &TaggedDerValue) -> Vec<TaggedDerValue> {
    values(parent.value())
}

/// Parses `YYMMDDHHMMSSZ` or `YYYYMMDDHHMMSSZ`. Times before 1970 become the epoch.
fn time(value: &TaggedDerValue) -> Option<SystemTime> {
    let text = std::str::from_utf8(value.value()).ok().filter(|text| text.is_ascii())?;
    let mut text = match text.len() {
        13 if text < "50" => format!("20{text}"),
        13 => format!("19{text}"),
        15 => text.to_owned(),
        _ => return None,
    };
    for (position, separator) in [(12, ':'), (10, ':'), (8, 'T'), (6, '-'), (4, '-')] {
        text.insert(position, separator);
    }
    if text.as_str() < "1970" { Some(UNIX_EPOCH) } else { humantime::parse_rfc3339(&text).ok() }
}
