//! Sizes such as `1.5g`, and durations such as `1m30s`.

const SECOND: u64 = 1_000_000_000;
/// Each unit in nanoseconds. A unit comes before those that it starts with.
const TIME_UNITS: [(&str, u64); 9] = [
    ("ns", 1),
    ("us", 1000),
    ("µs", 1000),
    ("ms", 1_000_000),
    ("s", SECOND),
    ("m", 60 * SECOND),
    ("h", 3600 * SECOND),
    ("d", 86_400 * SECOND),
    ("w", 604_800 * SECOND),
];

fn split_number(text: &str) -> (&str, &str) {
    text.split_at(text.find(|it: char| !it.is_ascii_digit() && it != '.').unwrap_or(text.len()))
}

/// Parses a number of bytes. All units are powers of 1024.
pub(crate) fn bytes(text: &str) -> Option<i64> {
    if let Ok(exact) = text.parse() {
        return Some(exact);
    }
    let (number, unit) = split_number(text);
    let unit = unit.strip_prefix(' ').unwrap_or(unit).to_ascii_lowercase();
    let power = match unit.as_bytes() {
        [] | [b'b'] => 0,
        [prefix] | [prefix, b'b'] | [prefix, b'i', b'b'] => {
            1 + b"kmgtp".iter().position(|it| it == prefix)?
        }
        _ => return None,
    };
    Some((number.parse::<f64>().ok()? * (1_u64 << (10 * power)) as f64) as i64)
}

/// Parses a duration into nanoseconds.
pub(crate) fn duration(text: &str) -> Option<u64> {
    if text == "0" {
        return Some(0);
    }
    let (mut rest, mut sum) = (text, 0_u64);
    loop {
        let (number, after) = split_number(rest);
        let (name, unit) = TIME_UNITS.iter().find(|(name, _)| after.starts_with(name))?;
        let amount = (number.parse::<f64>().ok()? * *unit as f64).round() as u64;
        sum = sum.checked_add(amount).filter(|it| i64::try_from(*it).is_ok())?;
        rest = &after[name.len()..];
        if rest.is_empty() {
            return Some(sum);
        }
    }
}

/// Formats nanoseconds as `1h0m0s`, `1m30s`, `1.5s` or `500ms`.
pub(crate) fn spell_duration(nanoseconds: u64) -> String {
    let (minutes, rest) = (nanoseconds / (60 * SECOND), nanoseconds % (60 * SECOND));
    let (unit, name) = match nanoseconds {
        1..1000 => (1.0, "ns"),
        1000..1_000_000 => (1e3, "µs"),
        1_000_000..SECOND => (1e6, "ms"),
        _ => (1e9, "s"),
    };
    let last = rest as f64 / unit;
    match minutes {
        0 => format!("{last}{name}"),
        1..60 => format!("{minutes}m{last}s"),
        _ => format!("{}h{}m{last}s", minutes / 60, minutes % 60),
    }
}
