//! Build metadata for `/version`. It comes only from the compiler's environment and the commit, so
//! builds are reproducible.

use std::sync::OnceLock;

use crate::{API_VERSION, v1};

/// The commit that the binary has announced.
static COMMIT: OnceLock<Commit> = OnceLock::new();

/// The commit that a binary was built from.
#[derive(Clone, Copy, Debug)]
pub struct Commit {
    /// The commit hash.
    pub git_sha: &'static str,
    /// The commit time, in seconds since the epoch.
    pub time: u32,
}

/// Records the commit. Only the first call counts, and it must precede the first request. The binary supplies the
/// commit so that this crate is not rebuilt for each one.
pub fn announce(commit: Commit) {
    // A repeated call passes the same value.
    let _ = COMMIT.set(commit);
}

/// Returns the commit hash: `MESOLITH_GIT_SHA`, or else the announced one.
pub fn git_sha() -> &'static str {
    let announced = || COMMIT.get().map(|commit| commit.git_sha);
    option_env!("MESOLITH_GIT_SHA").or_else(announced).unwrap_or("unknown")
}

/// The user that built the binary (`MESOLITH_BUILD_USER`).
pub const BUILD_USER: &str = match option_env!("MESOLITH_BUILD_USER") {
    Some(user) => user,
    None => "unknown",
};

/// Returns the build time in seconds since the epoch: `SOURCE_DATE_EPOCH`, else the commit time, else 0.
pub fn build_time() -> u32 {
    let announced = || COMMIT.get().map(|commit| commit.time);
    let given = option_env!("SOURCE_DATE_EPOCH").and_then(|text| text.parse().ok());
    given.or_else(announced).unwrap_or(0)
}

/// Formats [`build_time`] as `2024-01-01 00:00:00 UTC`.
pub fn build_date() -> String {
    date(build_time())
}

/// Returns the response to `GET_VERSION`.
pub fn version() -> v1::VersionInfo {
    v1::VersionInfo {
        version: API_VERSION.to_owned(),
        build_date: Some(build_date()),
        build_time: Some(f64::from(build_time())),
        build_user: Some(BUILD_USER.to_owned()),
        git_sha: Some(git_sha().to_owned()),
        ..v1::VersionInfo::default()
    }
}

fn date(seconds: u32) -> String {
    let (mut days, of_day) = (seconds / 86_400, seconds % 86_400);
    let is_leap = |year: u32| {
        year.is_multiple_of(4) && (!year.is_multiple_of(100) || year.is_multiple_of(400))
    };
    let mut year = 1970;
    while days >= 365 + u32::from(is_leap(year)) {
        days -= 365 + u32::from(is_leap(year));
        year += 1;
    }
    let february = 28 + u32::from(is_leap(year));
    let mut month = 1;
    for length in [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31] {
        if days < length {
            break;
        }
        days -= length;
        month += 1;
    }
    let (hour, minute, second) = (of_day / 3600, of_day / 60 % 60, of_day % 60);
    format!("{year}-{month:02}-{:02} {hour:02}:{minute:02}:{second:02} UTC", days + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(seconds: u32, expected: &str) {
        assert_eq!(date(seconds), expected);
    }

    #[test]
    fn dates_handle_leap_years() {
        check(0, "1970-01-01 00:00:00 UTC");
        check(1_704_067_200, "2024-01-01 00:00:00 UTC");
        check(1_709_251_199, "2024-02-29 23:59:59 UTC");
        check(1_709_251_200, "2024-03-01 00:00:00 UTC");
        check(1_735_689_599, "2024-12-31 23:59:59 UTC");
        check(4_107_542_400, "2100-03-01 00:00:00 UTC");
    }
}
