//! The text formats of flags and of the web UI's fields: resources, attributes, durations, sizes, times, ACLs and others.
//!
//! `--NAME=VALUE` is a flag of the agent. Every other parser receives the whole input.

#[allow(dead_code, unreachable_pub)]
#[path = "../../../../master/src/config/minimums.rs"]
mod minimums;
#[allow(dead_code, unreachable_pub)]
#[path = "../../../../replay/history/src/moment.rs"]
mod moment;
#[allow(dead_code, unreachable_pub)]
#[path = "../../../../master/src/config/rates.rs"]
mod rates;
#[allow(dead_code, unreachable_pub)]
#[path = "../../../../master/src/config/removal.rs"]
mod removal;
#[allow(dead_code, unreachable_pub)]
#[path = "../../../../cli/client/src/times.rs"]
mod times;
#[allow(dead_code, unreachable_pub)]
#[path = "../../../../master/src/config/weights.rs"]
mod weights;

use std::time::{Duration, UNIX_EPOCH};

use protocol::access::{Acls, Action, Firewall};
use protocol::tls::CipherList;
use protocol::{
    attribute, domain, duration_text, resource, size_text, text_file, time_text, value_text,
};
use scheduler_admission::text as typed;

use self::moment::Moment;
use crate::agent_flags;
use crate::seeds::{self, Seeds};

pub(super) fn run(input: &[u8]) -> bool {
    let text = &*text_file::decode_lossy(input).0;
    assert!(!text.contains('\r'), "lines end in LF");
    let _ = (text_file::decode(input), text_file::lines(text).count());
    if let Some((name, value)) = text.strip_prefix("--").and_then(|it| it.split_once('=')) {
        return agent_flags::run(name, value);
    }
    // These accept almost any text, so their results would hide an invalid seed.
    let _ = (value_text::parse(text), typed::pair(text), typed::http_path(text));
    [
        resource::parse(text, "*").is_ok_and(|all| resource::validate_all(&all).is_ok()),
        attribute::parse(text).is_ok(),
        typed::amount(text).is_ok(),
        typed::megabytes(text).is_ok(),
        typed::volume_size(text).is_ok(),
        typed::seconds(text).is_ok(),
        typed::constraint(text).is_ok(),
        typed::quantities(text).is_ok(),
        duration_text::parse(text).map(duration_text::format).is_ok(),
        size_text::parse(text).map(size_text::format).is_ok(),
        size_text::parse_bytes(text).is_ok(),
        size_text::parse_megabytes(text).is_ok(),
        time_text::parse(text, UNIX_EPOCH + Duration::from_secs(1_774_742_401)).is_ok(),
        scheduler_admission::json::parse_timestamp(text).is_some(),
        times::since(text).and(times::until(text)).is_ok(),
        times::end(text).map(|end| end.after(times::since(text).ok())).is_ok(),
        times::seconds(text).is_ok(),
        Moment::beginning(text).is_ok(),
        text.parse::<Moment>().map(|it| (it.begin(), it.to_string())).is_ok(),
        text.parse::<minimums::OfferMinimums>().map(|it| it.to_string()).is_ok(),
        text.parse::<rates::RateLimits>().is_ok(),
        text.parse::<removal::RemovalRate>().map(|it| (it.limit(), it.to_string())).is_ok(),
        text.parse::<removal::RemovalShare>().is_ok(),
        text.parse::<weights::Weights>().map(|it| (it.thousandths(), it.to_string())).is_ok(),
        domain::parse(text).is_ok(),
        text.parse::<CipherList>().is_ok(),
        text.parse::<Firewall>().is_ok(),
        // Any other text would be opened as a path.
        text.starts_with(['{', '[']) && text.parse().inspect(evaluate).is_ok(),
    ]
    .contains(&true)
}

/// Replaces the function that `removal` imports from its parent.
fn milliseconds(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

fn evaluate(acls: &Acls) {
    let _ = (acls.allow_priority(Some("ops"), 5), acls.obsolete_fields());
    for action in Action::all() {
        let _ = acls.allow(action, Some("ops"), Some("a/b"));
    }
}

pub(super) fn seeds() -> Seeds {
    let own = seeds::inline(&[
        "cpus:1.5;mem(a/b):2GB;ports:[1-5,7-9];disks:{a,b}",
        r#"[{"name":"cpus","type":"SCALAR","scalar":{"value":1},"role":"a"}]"#,
        r#"[{"name":"ports","type":"RANGES","ranges":{"range":[{"begin":1,"end":2}]}}]"#,
        "\u{feff}# a\nrack:a;level:1\nslots:[1-2]",
        "1e3",
        "rack:MAX_PER:2",
        "@hostname:LIKE:a.*",
        "cpus:4; mem:1GB;",
        "1.5secs",
        "1h30m",
        "1y 2months",
        "5s 1000ms",
        "cpus:0.01|mem:32MB;disk:1",
        r#"{"limits":[{"principal":"a","qps":1.5,"capacity":9}],"aggregate_default_qps":2}"#,
        "1/10mins",
        "12.5%",
        "a=2,b/c=0.5",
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
    ]);
    let utf16 = vec![b"\xFF\xFEa\0:\0b\0\r\0\n\0c\0:\0d\0".to_vec(), b"\xFE\xFF\x001\0h".to_vec()];
    [own, utf16, agent_flags::seeds()].concat()
}
