//! Parses and formats sizes, such as `64MB`, `1.5g` or `10 GiB`. As in Mesos, every unit is a power of 1024.

const UNITS: [(&str, u32); 5] = [("TB", 40), ("GB", 30), ("MB", 20), ("KB", 10), ("B", 0)];

/// Parses a size into bytes. Only `0` needs no unit.
pub fn parse(text: &str) -> Result<u64, String> {
    bytes(text.trim())
        .ok_or_else(|| format!("invalid size '{text}': expected a number and a unit, such as 64MB"))
}

/// Parses a size into bytes. A plain number is in bytes.
pub fn parse_bytes(text: &str) -> Result<u64, String> {
    text.trim().parse().or_else(|_| parse(text))
}

/// Parses a size into megabytes. A plain number is in megabytes.
pub fn parse_megabytes(text: &str) -> Result<f64, String> {
    number(text).map_or_else(|| parse(text).map(|bytes| bytes as f64 / f64::from(1 << 20)), Ok)
}

/// Parses the amount of a scalar resource. `mem` and `disk` may have a unit.
pub fn parse_amount(resource: &str, text: &str) -> Option<f64> {
    if matches!(resource.trim(), "mem" | "disk") {
        parse_megabytes(text).ok()
    } else {
        number(text)
    }
}

/// Formats a size in the largest unit that divides it.
pub fn format(bytes: u64) -> String {
    let whole = UNITS.iter().find(|(_, bits)| bytes > 0 && bytes.trailing_zeros() >= *bits);
    let (unit, bits) = whole.unwrap_or(&("B", 0));
    format!("{}{unit}", bytes >> bits)
}

fn number(text: &str) -> Option<f64> {
    text.trim().parse().ok().filter(|number: &f64| number.is_finite() && *number >= 0.0)
}

fn bytes(text: &str) -> Option<u64> {
    if text == "0" {
        return Some(0);
    }
    let (count, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let bits = match unit.to_ascii_lowercase().as_bytes() {
        b"b" | b"byte" | b"bytes" => 0,
        [prefix] | [prefix, b'b' | b'i'] | [prefix, b'i', b'b'] => {
            10 * (1 + b"kmgtp".iter().position(|it| it == prefix)?)
        }
        _ => return None,
    };
    if let Ok(whole) = count.trim().parse::<u64>() {
        return whole.checked_mul(1 << bits);
    }
    let size = number(count)? * (1_u64 << bits) as f64;
    (size < u64::MAX as f64).then(|| size.round() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_spellings_are_read() {
        for text in ["1536MB", "1536m", "1.5GB", "1.5gb", " 1.5 GiB ", "1.5Gi", "1610612736B"] {
            assert_eq!(parse(text), Ok(1536 << 20), "{text}");
        }
        for text in ["", "64", "MB", "-1MB", "1,5GB", "1GBs", "99999999999TB", "1e3MB"] {
            parse(text).expect_err(text);
        }
    }

    #[test]
    fn plain_numbers_use_the_default_unit() {
        assert_eq!(parse_bytes("64"), Ok(64));
        assert_eq!(
            ["64", "4G", "inf"].map(|it| parse_amount("mem", it)),
            [Some(64.0), Some(4096.0), None]
        );
        assert_eq!(parse_amount("cpus", "500m"), None);
    }

    #[test]
    fn formatting_round_trips() {
        for text in ["0B", "7B", "1025B", "3KB", "64MB", "2GB", "1TB"] {
            assert_eq!(parse(text).map(format).as_deref(), Ok(text));
        }
    }
}
