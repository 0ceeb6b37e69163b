//! Parses and formats byte sizes as Mesos flags write them, in powers of 1024.

const UNITS: [(&str, u32); 5] = [("TB", 40), ("GB", 30), ("MB", 20), ("KB", 10), ("B", 0)];

pub(crate) fn parse(text: &str) -> Result<u64, String> {
    let read = UNITS.iter().find_map(|(unit, bits)| {
        let number: u64 = text.strip_suffix(unit)?.trim().parse().ok()?;
        number.checked_mul(1 << bits)
    });
    read.ok_or_else(|| format!("invalid size '{text}': expected a number and a unit, such as 64MB"))
}

/// With the largest unit that leaves a whole number.
pub(crate) fn format(bytes: u64) -> String {
    let whole = UNITS.iter().find(|(_, bits)| bytes > 0 && bytes.trailing_zeros() >= *bits);
    let (unit, bits) = whole.unwrap_or(&("B", 0));
    format!("{}{unit}", bytes >> bits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_units() {
        let check = |text, expected: Option<u64>| assert_eq!(parse(text).ok(), expected);
        check("64MB", Some(64 << 20));
        check("3 KB", Some(3072));
        check("7B", Some(7));
        for text in ["", "64", "MB", "-1MB", "64mb", "99999999999TB"] {
            check(text, None);
        }
    }

    #[test]
    fn sizes_are_written_as_they_are_read() {
        for text in ["0B", "7B", "1025B", "3KB", "64MB", "2GB", "1TB"] {
            assert_eq!(parse(text).map(format).as_deref(), Ok(text));
        }
    }
}
