//! Types unquoted scalars, and turns them back into text, with the results that Docker Compose has.

/// What an unquoted scalar stands for.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Scalar<'a> {
    Flag(bool),
    Integer(i128),
    Float(f64),
    /// A date, and a time of day in UTC.
    Time(&'a str, &'a str),
    Text(&'a str),
}

impl<'a> Scalar<'a> {
    pub(crate) fn of_plain(text: &'a str) -> Self {
        match text {
            "true" | "True" | "TRUE" => Self::Flag(true),
            "false" | "False" | "FALSE" => Self::Flag(false),
            _ if text.starts_with(|it: char| it.is_ascii_digit() || "+-.".contains(it)) => {
                let digits = text.replace('_', "");
                let number = || integer(&digits).map(Self::Integer).or_else(|| float(&digits));
                time(text).or_else(number).unwrap_or(Self::Text(text))
            }
            _ => Self::Text(text),
        }
    }

    /// Returns the value as a container sees it: `3.10` becomes `3.1`, and `0755` becomes `493`.
    pub(crate) fn spell(self) -> String {
        match self {
            Self::Flag(value) => value.to_string(),
            Self::Integer(value) => value.to_string(),
            Self::Text(text) => text.into(),
            Self::Time(date, time) => format!("{date} {time} +0000 UTC"),
            Self::Float(value) => {
                let scientific = format!("{value:e}");
                let (digits, exponent) = scientific.split_once('e').unwrap_or_default();
                match exponent.parse::<i32>() {
                    Ok(power) if !(-4..6).contains(&power) => format!("{digits}e{power:+03}"),
                    _ => value.to_string(),
                }
            }
        }
    }
}

/// Parses the value of a key that is a flag, in any of YAML 1.1's spellings.
pub(crate) fn flag(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "y" | "yes" | "on" => Some(true),
        "false" | "n" | "no" | "off" => Some(false),
        _ => None,
    }
}

fn integer(text: &str) -> Option<i128> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (radix, digits) = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &unsigned[2..]),
        [b'0', b'o' | b'O', ..] => (8, &unsigned[2..]),
        [b'0', b'b' | b'B', ..] => (2, &unsigned[2..]),
        [b'0', ..] => (8, unsigned),
        _ => (10, unsigned),
    };
    let value = u64::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+'))?;
    Some(if text.starts_with('-') { -i128::from(value) } else { value.into() })
}

fn float(text: &str) -> Option<Scalar<'static>> {
    text.parse().ok().filter(|it: &f64| it.is_finite()).map(Scalar::Float)
}

fn time(text: &str) -> Option<Scalar<'_>> {
    let fits = |text: &str, pattern: &str| {
        let is_match =
            |(own, wanted): (u8, u8)| own == wanted || wanted == b'9' && own.is_ascii_digit();
        text.len() == pattern.len() && text.bytes().zip(pattern.bytes()).all(is_match)
    };
    let (date, time) = match text.split_once('T') {
        Some((date, time)) => (date, time.strip_suffix('Z')?),
        None => text.split_once(' ').unwrap_or((text, "00:00:00")),
    };
    let is_valid = fits(date, "9999-99-99")
        && fits(time, "99:99:99")
        && ("01"..="12").contains(&&date[5..7])
        && ("01"..="31").contains(&&date[8..]);
    is_valid.then_some(Scalar::Time(date, time))
}
