//! The arguments of a program's `execve`, and its error.

use std::ffi::CString;

use nix::errno::Errno;

use super::spec::Spec;

/// The search path if the environment has no `PATH`.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A program's name, arguments and environment.
///
/// The shim builds it before it starts a process that shares its memory. What that process allocates is never freed or
/// wiped, and a later container's shim would still hold these variables.
pub(super) struct Invocation<'a> {
    pub(super) name: &'a str,
    /// The paths to try, in order.
    pub(super) candidates: Vec<CString>,
    pub(super) arguments: Vec<CString>,
    pub(super) environment: Vec<CString>,
}

/// Why a program was not executed.
pub(super) struct ExecFailure {
    pub(super) message: String,
    /// Whether the program or its working directory does not exist.
    pub(super) is_missing: bool,
}

impl ExecFailure {
    pub(super) fn of(operation: &str, error: Errno) -> Self {
        Self {
            message: format!("{operation}: {}", error.desc()),
            is_missing: error == Errno::ENOENT,
        }
    }
}

impl From<String> for ExecFailure {
    fn from(message: String) -> Self {
        Self { message, is_missing: false }
    }
}

impl<'a> Invocation<'a> {
    pub(super) fn of(spec: &'a Spec) -> Result<Self, String> {
        let name = spec.program.as_ref().or(spec.arguments.first()).ok_or("no program to run")?;
        let environment = spec.environment.iter().map(|(name, value)| text(&[name, "=", value]));
        Ok(Self {
            name,
            arguments: spec.arguments.iter().map(|it| text(&[it])).collect::<Result<_, _>>()?,
            environment: environment.collect::<Result<_, _>>()?,
            candidates: candidates(name, &spec.environment)?,
        })
    }
}

/// Concatenates strings for a system call.
pub(super) fn text(parts: &[&str]) -> Result<CString, String> {
    let mut bytes = Vec::with_capacity(parts.iter().map(|it| it.len()).sum::<usize>() + 1);
    for part in parts {
        bytes.extend_from_slice(part.as_bytes());
    }
    CString::new(bytes)
        .map_err(|_| format!("'{}' contains a NUL byte", parts.concat().escape_default()))
}

/// Returns the paths that a shell would try for a program name.
pub fn candidates(name: &str, environment: &[(String, String)]) -> Result<Vec<CString>, String> {
    if name.contains('/') {
        return Ok(vec![text(&[name])?]);
    }
    let path = environment.iter().rev().find(|(key, _)| key == "PATH");
    let path = path.map_or(DEFAULT_PATH, |(_, value)| value.as_str());
    let separator = |it: &str| if it.is_empty() || it.ends_with('/') { "" } else { "/" };
    path.split(':').map(|directory| text(&[directory, separator(directory), name])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(name: &str, path: Option<&str>, expected: &[&str]) {
        let environment: Vec<_> =
            path.map(|path| ("PATH".to_owned(), path.to_owned())).into_iter().collect();
        let found = candidates(name, &environment).expect("no NUL");
        assert_eq!(found.iter().map(|it| it.to_string_lossy()).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn programs_are_found_as_a_shell_finds_them() {
        check("/bin/true", Some("/a:/b"), &["/bin/true"]);
        check("./run", Some("/a:/b"), &["./run"]);
        check("run", Some("/a:/b/:"), &["/a/run", "/b/run", "run"]);
        let default: Vec<String> =
            DEFAULT_PATH.split(':').map(|directory| format!("{directory}/run")).collect();
        check("run", None, &default.iter().map(String::as_str).collect::<Vec<_>>());
    }
}
