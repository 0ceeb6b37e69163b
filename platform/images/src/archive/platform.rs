//! Ranks the platforms of a multi-platform image for this host.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use serde::Deserialize;

/// The words of `/proc/cpuinfo`. It is slow to read, and an index can have tens of thousands of entries.
static CPU_FEATURES: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let text = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    text.split_whitespace().map(Into::into).collect()
});

/// The platform of an entry in an index.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Platform {
    architecture: String,
    os: String,
    variant: String,
}

/// Returns the host's architecture under its OCI name.
pub fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

/// Ranks an index entry, lowest first: the baseline variant, then variants that the CPU supports, then entries without a
/// platform. `None` means that the image cannot run here.
pub(super) fn rank(platform: Option<&Platform>) -> Option<u8> {
    let Some(it) = platform.filter(|it| !it.architecture.is_empty()) else { return Some(u8::MAX) };
    if it.os != "linux"
        || ![architecture(), std::env::consts::ARCH].contains(&it.architecture.as_str())
    {
        return None;
    }
    let (rank, features): (u8, &[&str]) = match (architecture(), it.variant.as_str()) {
        (_, "") | ("amd64", "v1") | ("arm64", "8" | "v8" | "v8.0") => return Some(0),
        ("amd64", "v2") => (1, &["sse4_2", "popcnt"]),
        ("amd64", "v3") => (2, &["avx2", "bmi2", "fma"]),
        ("amd64", "v4") => (3, &["avx512f", "avx512bw", "avx512vl"]),
        ("arm64", "v9" | "v9.0") => (1, &["sve2"]),
        _ => return None,
    };
    features.iter().all(|feature| CPU_FEATURES.contains(*feature)).then_some(rank)
}
