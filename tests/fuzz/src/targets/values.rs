//! The text formats of flags: resources, attributes, durations, sizes, times, domains, ACLs and firewall rules.
//!
//! Every parser receives the whole input.

use std::time::{Duration, UNIX_EPOCH};

use protocol::access::{Acls, Action, Firewall};
use protocol::tls::CipherList;
use protocol::{
    attribute, domain, duration_text, resource, size_text, text_file, time_text, value_text,
};

use crate::seeds::{self, Seeds};

pub(super) fn run(input: &[u8]) -> bool {
    let Ok(decoded) = text_file::decode(input.to_vec()) else { return false };
    let text = &*String::from_utf8_lossy(&decoded);
    // It accepts almost any text, so its result would hide an invalid seed.
    let _ = value_text::parse(text);
    [
        resource::parse(text, "*").is_ok_and(|all| resource::validate_all(&all).is_ok()),
        attribute::parse(text).is_ok(),
        duration_text::parse(text).map(duration_text::format).is_ok(),
        size_text::parse(text).map(size_text::format).is_ok(),
        size_text::parse_bytes(text).is_ok(),
        size_text::parse_megabytes(text).is_ok(),
        time_text::parse(text, UNIX_EPOCH + Duration::from_secs(1_774_742_401)).is_ok(),
        scheduler_admission::json::parse_timestamp(text).is_some(),
        domain::parse(text).is_ok(),
        text.parse::<CipherList>().is_ok(),
        text.parse::<Firewall>().is_ok(),
        // Any other text would be opened as a path.
        text.starts_with(['{', '[']) && text.parse().inspect(evaluate).is_ok(),
    ]
    .contains(&true)
}

fn evaluate(acls: &Acls) {
    let _ = (acls.allow_priority(Some("ops"), 5), acls.obsolete_fields());
    for action in Action::all() {
        let _ = acls.allow(action, Some("ops"), Some("a/b"));
    }
}

pub(super) fn seeds() -> Seeds {
    seeds::inline(&[
        "cpus:1.5;mem(a/b):2GB;ports:[1-5,7-9];disks:{a,b}",
        r#"[{"name":"cpus","type":"SCALAR","scalar":{"value":1},"role":"a"}]"#,
        r#"[{"name":"ports","type":"RANGES","ranges":{"range":[{"begin":1,"end":2}]}}]"#,
        "\u{feff}# a\nrack:a;level:1\nslots:[1-2]",
        "1.5secs",
        "1h30m",
        "512MB",
        "10m ago",
        "in 2h",
        "@1795183320.5",
        "14:02 -0130",
        "2026-01-02T03:04:05.678Z",
        "2026-01-02T03:04:05+02:00",
        r#"{"fault_domain":{"region":{"name":"a"},"zone":{"name":"b"}}}"#,
        "ECDHE-RSA-AES128-GCM-SHA256:!aNULL",
        r#"{"disabled_endpoints":{"paths":["/files/browse"]}}"#,
        r#"{"permissive":false,"register_frameworks":[{"principals":{"type":"ANY"},"roles":{"values":["a/%"]}}]}"#,
        r#"{"use_priorities":[{"principals":{"values":["ops"]},"priorities":{"values":["1..10"]}}]}"#,
    ])
}
