//! Parses the value formats of `docker run`.

use std::ops::RangeInclusive;

use caps::Capability;
use protocol::v1::r_limit_info::{RLimit, r_limit};

use super::DeviceMapping;

/// The error completes the sentence "Docker parameter 'KEY' ...".
pub(super) type Parsed<T> = Result<T, String>;

pub(super) fn boolean(text: &str) -> Parsed<bool> {
    match text.to_ascii_lowercase().as_str() {
        "" | "1" | "t" | "true" => Ok(true),
        "0" | "f" | "false" => Ok(false),
        _ => Err("must be true or false".into()),
    }
}

pub(super) fn integer(text: &str, range: RangeInclusive<i64>) -> Parsed<i64> {
    let number = text.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("requires an integer from {} to {}", range.start(), range.end()))
}

/// Parses a size such as `512`, `64m`, `1.5GB` or `2GiB`, in powers of 1024.
pub(super) fn size(text: &str) -> Parsed<i64> {
    let text = text.to_ascii_lowercase();
    let text = text.strip_suffix("ib").or(text.strip_suffix('b')).unwrap_or(&text);
    let mut units = [("k", 10), ("m", 20), ("g", 30), ("t", 40), ("", 0)].into_iter();
    let bytes = units.find_map(|(unit, bits)| {
        Some(text.strip_suffix(unit)?.trim().parse::<f64>().ok()? * 2_f64.powi(bits))
    });
    let bytes = bytes.filter(|bytes| (0.0..i64::MAX as f64).contains(bytes));
    bytes.map(|bytes| bytes as i64).ok_or_else(|| "requires a size such as 64m".into())
}

pub(super) fn capability(text: &str) -> Parsed<u64> {
    let name = text.to_ascii_uppercase();
    if name == "ALL" {
        return Ok(u64::MAX);
    }
    let parsed = format!("CAP_{}", name.trim_start_matches("CAP_")).parse::<Capability>();
    parsed.map(|it| it.bitmask()).map_err(|_| format!("names the unknown capability '{text}'"))
}

/// Parses a container's name. An empty one is unset, and Docker drops a leading slash.
pub(super) fn container_name(text: &str) -> Parsed<Option<String>> {
    let name = text.strip_prefix('/').unwrap_or(text);
    let is_valid = (2..=255).contains(&name.len())
        && name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || "_.-".contains(it));
    if !is_valid && !text.is_empty() {
        return Err(
            "requires 2 to 255 characters from a-zA-Z0-9_.-, starting with a letter or digit"
                .into(),
        );
    }
    Ok(is_valid.then(|| name.to_owned()))
}

/// Parses `NAME=SOFT[:HARD]`.
pub(super) fn ulimit(text: &str) -> Parsed<RLimit> {
    let (name, values) = text.split_once('=').ok_or("requires NAME=SOFT[:HARD]")?;
    let kind = r_limit::Type::from_str_name(&format!("RLMT_{}", name.to_ascii_uppercase()));
    let kind = kind.ok_or_else(|| format!("names the unknown limit '{name}'"))?;
    let value = |text| {
        integer(text, -1..=i64::MAX).map(|it| u64::try_from(it).unwrap_or(libc::RLIM_INFINITY))
    };
    let (soft, hard) = values.split_once(':').unwrap_or((values, values));
    let (soft, hard) = (value(soft)?, value(hard)?);
    if soft > hard {
        return Err("has a soft limit above the hard limit".into());
    }
    Ok(RLimit { r#type: Some(kind.into()), soft: Some(soft), hard: Some(hard) })
}

/// Parses `SOURCE[:TARGET][:ACCESS]`.
pub(super) fn device(text: &str) -> Parsed<DeviceMapping> {
    let is_access = |text: &str| !text.is_empty() && text.chars().all(|it| "rwm".contains(it));
    let (paths, access) =
        text.rsplit_once(':').filter(|(_, it)| is_access(it)).unwrap_or((text, "rwm"));
    let (source, target) = paths.split_once(':').unwrap_or((paths, paths));
    if !source.starts_with('/') || !target.starts_with('/') || target.contains(':') {
        return Err("requires SOURCE[:TARGET][:rwm] with absolute paths".into());
    }
    Ok(DeviceMapping { source: source.into(), target: target.into(), access: access.into() })
}

/// Parses `NAME=VALUE`.
pub(super) fn sysctl(text: &str) -> Parsed<(String, String)> {
    let is_word = |word: &str| {
        !word.is_empty() && word.chars().all(|it| it.is_ascii_alphanumeric() || "_-".contains(it))
    };
    let pair = text.split_once('=').filter(|(name, _)| name.split('.').all(is_word));
    let (name, value) = pair.ok_or("requires NAME=VALUE, such as net.core.somaxconn=1024")?;
    Ok((name.into(), value.into()))
}
