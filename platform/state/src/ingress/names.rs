//! The syntax of host names, and which names overlap.

const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;
/// The domains that are reserved for private use, for which no public CA issues certificates.
const PRIVATE_DOMAINS: [&str; 11] = [
    "arpa",
    "corp",
    "example",
    "home",
    "internal",
    "invalid",
    "lan",
    "local",
    "localdomain",
    "localhost",
    "test",
];

/// Checks a lowercase DNS name or an IPv4 address. The first of three or more labels may be `*`.
pub fn check(name: &str) -> Result<(), &'static str> {
    let is_label = |label: &str| {
        (1..=LABEL_BYTES_MAX).contains(&label.len())
            && label.bytes().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let exact = name.strip_prefix("*.").filter(|it| it.contains('.')).unwrap_or(name);
    if name.len() <= NAME_BYTES_MAX && exact.split('.').all(is_label) {
        return Ok(());
    }
    Err("must be a lowercase DNS name such as shop.example.org or *.example.org, without a scheme \
         or port; write other letters in Punycode")
}

/// Returns the wildcard that covers a name. A wildcard stands for exactly one label.
pub fn wildcard_of(name: &str) -> Option<String> {
    let (first, rest) = name.split_once('.')?;
    (first != "*").then(|| format!("*.{rest}"))
}

/// Returns whether a public CA can validate a name by HTTP.
pub fn is_public(name: &str) -> bool {
    let is_public_domain = |domain: &str| {
        !PRIVATE_DOMAINS.contains(&domain) && !domain.bytes().all(|it| it.is_ascii_digit())
    };
    !name.starts_with('*') && name.rsplit_once('.').is_some_and(|(_, it)| is_public_domain(it))
}
