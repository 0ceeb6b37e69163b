//! Extracts the X.509 fields needed for diagnostics and the expiry metric (RFC 5280, 4.1).

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use humantime::format_rfc3339_seconds as format_time;
use x509_parser::oid_registry::OID_X509_EXT_SUBJECT_ALT_NAME;
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

/// How long before expiry a certificate causes a warning.
const EXPIRY_WARNING: Duration = Duration::from_hours(336);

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
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let mut extensions = certificate.extensions().iter();
        Some(Self {
            not_before: time(certificate.validity().not_before),
            not_after: time(certificate.validity().not_after),
            is_version_1: certificate.version() == X509Version::V1,
            has_alt_names: extensions.any(|it| it.oid == OID_X509_EXT_SUBJECT_ALT_NAME),
        })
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

/// Converts a time to the range that can be formatted, which is 1970 to 9999.
fn time(value: ASN1Time) -> SystemTime {
    const LAST_SECOND: i64 = 253_402_300_799;
    UNIX_EPOCH + Duration::from_secs(value.timestamp().clamp(0, LAST_SECOND) as u64)
}
