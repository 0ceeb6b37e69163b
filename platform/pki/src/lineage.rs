//! Relates the CAs of one cluster across rotations.

use std::collections::BTreeSet;

use x509_parser::parse_x509_certificate;

use crate::encoding::{pem_blocks, pem_certificates};

/// Returns the newest cross-certificate of an unverified `chain` whose signatures lead back to a `trusted` CA.
pub(crate) fn newest<'a>(trusted: &str, chain: &'a str) -> Option<&'a str> {
    let (mut issuers, mut found) = (pem_certificates(trusted), None);
    for link in pem_blocks(chain).collect::<Vec<_>>().into_iter().rev() {
        let Some(der) = pem_certificates(link).pop() else { continue };
        if issuers.iter().any(|issuer| is_authority_signed_by(&der, issuer)) {
            (issuers, found) = (vec![der], Some(link));
        }
    }
    found
}

fn is_authority_signed_by(certificate: &[u8], issuer: &[u8]) -> bool {
    let (Ok((_, certificate)), Ok((_, issuer))) =
        (parse_x509_certificate(certificate), parse_x509_certificate(issuer))
    else {
        return false;
    };
    certificate.is_ca() && certificate.verify_signature(Some(issuer.public_key())).is_ok()
}

/// Returns whether two texts with certificates name a common CA, and so come from one cluster.
pub fn are_related(one: &str, other: &str) -> bool {
    let issuers = |text: &str| -> BTreeSet<Vec<u8>> {
        let issuer =
            |der: &[u8]| Some(parse_x509_certificate(der).ok()?.1.issuer().as_raw().to_vec());
        pem_certificates(text).iter().filter_map(|it| issuer(it)).collect()
    };
    !issuers(one).is_disjoint(&issuers(other))
}
