//! Parses the value formats of `docker run`.

use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;

/// Why a parameter is rejected. The text completes the sentence "Docker parameter 'KEY' ...".
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Error {
    /// No agent can apply it.
    Invalid(String),
    /// Docker has it, so a Mesos agent runs the container, and so does an agent that ignores the key.
    Unsupported(String),
}

pub(crate) type Parsed<T> = Result<T, Error>;

impl Error {
    pub(crate) fn only(supported: &str) -> Self {
        Self::Unsupported(format!("supports only {supported}"))
    }
}

impl<T: Into<String>> From<T> for Error {
    fn from(cause: T) -> Self {
        Self::Invalid(cause.into())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Invalid(cause) | Self::Unsupported(cause)) = self;
        f.write_str(cause)
    }
}

pub(crate) fn boolean(text: &str) -> Parsed<bool> {
    match text.to_ascii_lowercase().as_str() {
        "" | "1" | "t" | "true" => Ok(true),
        "0" | "f" | "false" => Ok(false),
        _ => Err("must be true or false".into()),
    }
}

pub(crate) fn integer(text: &str, range: RangeInclusive<i64>) -> Parsed<i64> {
    let number = text.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| {
        format!("requires an integer from {} to {}", range.start(), range.end()).into()
    })
}

/// Parses a size such as `512`, `64m`, `1.5GB` or `2GiB`, in powers of 1024.
pub(crate) fn size(text: &str) -> Parsed<i64> {
    let text = text.to_ascii_lowercase();
    let text = text.strip_suffix("ib").or(text.strip_suffix('b')).unwrap_or(&text);
    let mut units = [("k", 10), ("m", 20), ("g", 30), ("t", 40), ("", 0)].into_iter();
    let bytes = units.find_map(|(unit, bits)| {
        Some(text.strip_suffix(unit)?.trim().parse::<f64>().ok()? * 2_f64.powi(bits))
    });
    let bytes = bytes.filter(|bytes| (0.0..i64::MAX as f64).contains(bytes));
    bytes.map(|bytes| bytes as i64).ok_or_else(|| "requires a size such as 64m".into())
}

/// Parses a container's name. An empty one is unset, and Docker drops a leading slash.
pub(crate) fn container_name(text: &str) -> Parsed<Option<String>> {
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

/// A device of the host, and its path in the container.
#[derive(Debug, Clone, PartialEq)]
pub struct DeviceMapping {
    pub source: PathBuf,
    pub target: PathBuf,
    /// A subset of `rwm`.
    pub access: String,
}

impl fmt::Display for DeviceMapping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.source.display(), self.target.display(), self.access)
    }
}

/// Parses `SOURCE[:TARGET][:ACCESS]`.
pub(crate) fn device(text: &str) -> Parsed<DeviceMapping> {
    let is_access = |text: &str| !text.is_empty() && text.chars().all(|it| "rwm".contains(it));
    let (paths, access) =
        text.rsplit_once(':').filter(|(_, it)| is_access(it)).unwrap_or((text, "rwm"));
    let (source, target) = paths.split_once(':').unwrap_or((paths, paths));
    if !source.starts_with('/') || !target.starts_with('/') || target.contains(':') {
        return Err("requires SOURCE[:TARGET][:rwm] with absolute paths".into());
    }
    Ok(DeviceMapping { source: source.into(), target: target.into(), access: access.into() })
}

/// Checks a list of CPUs or memory nodes. The kernel also takes `all`, `N` for the last, and a stride after a colon.
pub(crate) fn cpuset(text: &str) -> Parsed<Option<String>> {
    let number = |text: &str| if text == "N" { Some(u32::MAX) } else { text.parse().ok() };
    let is_valid = text.split([',', ' ']).filter_map(|item| item.split(':').next()).all(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        ["", "all"].contains(&range) || number(first).is_some() && number(first) <= number(last)
    });
    let list = (!text.is_empty()).then(|| text.into());
    if is_valid { Ok(list) } else { Err("requires a list such as 0-2,4".into()) }
}

/// Returns whether a name consists of words between dots.
pub(crate) fn is_dotted_name(name: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_-".contains(letter);
    name.split('.').all(|word| !word.is_empty() && word.chars().all(is_plain))
}
