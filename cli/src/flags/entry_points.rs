//! Dispatches on the program name: `mesos`, `mesos-master`, `mesos-agent`, `mesos-slave`, `mesos-execute` and
//! `mesos-init-wrapper`.

use std::convert::Infallible;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, io};

use anyhow::{Context, bail};

use super::etc;

const ETC_DIR: &str = "--etc-dir";
/// Evaluates up to three defaults files. Their texts may contain passwords, and so are variables rather than arguments.
///
/// It is one line, because the shell adds the line number of an `eval` to those in its error messages. `BASH_ARGV0`
/// makes these messages name the file.
const SCRIPT: &str = concat!(
    "_0=$MESOLITH_DEFAULTS_0 _1=$MESOLITH_DEFAULTS_1 _2=$MESOLITH_DEFAULTS_2; ",
    "unset MESOLITH_DEFAULTS_0 MESOLITH_DEFAULTS_1 MESOLITH_DEFAULTS_2; set -ae; ",
    r#"eval "$_0"; eval "$_1"; eval "$_2"; set +e; unset BASH_ARGV0; "#,
    r#"[ -z "${ULIMIT:-}" ] || ulimit $ULIMIT; exec "$@""#,
);

/// Returns the equivalent `mesolith` command line. As `mesos-init-wrapper`, replaces this process instead.
pub(crate) fn dispatch(mut words: Vec<OsString>) -> anyhow::Result<Vec<OsString>> {
    let program = words.first().and_then(|word| Path::new(word).file_name()?.to_str());
    let verb = match program {
        Some("mesos-master") => "master",
        Some("mesos-agent" | "mesos-slave") => "agent",
        Some("mesos-execute") => "execute",
        Some("mesos") if words.get(1).is_some_and(|verb| verb == "slave") => {
            words.remove(1);
            "agent"
        }
        // If the wrapper is a copy of the binary, its second stage has the same name.
        Some("mesos-init-wrapper") if words.get(2).is_none_or(|word| word != ETC_DIR) => {
            match source_defaults(&words[1..])? {}
        }
        _ => return Ok(words),
    };
    words.splice(..1, ["mesolith".into(), verb.into()]);
    Ok(words)
}

/// Runs `/etc/default/mesos*`, which are shell scripts, and then the daemon with the variables that they set.
fn source_defaults(arguments: &[OsString]) -> anyhow::Result<Infallible> {
    let daemon = match arguments.first().and_then(|word| word.to_str()) {
        Some("master") => "master",
        Some("agent" | "slave") => "agent",
        _ => bail!("usage: mesos-init-wrapper master|agent|slave [FLAG...]"),
    };
    let etc = env::var_os("MESOLITH_ETC_DIR").map_or_else(|| "/etc".into(), PathBuf::from);
    let mut scripts = Vec::new();
    for name in ["mesos"].iter().chain(etc::service_names(daemon == "master")) {
        let path = etc.join("default").join(name);
        match protocol::text_file::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            read => {
                let text = read.with_context(|| format!("cannot read {}", path.display()))?;
                let quoted = path.to_string_lossy().replace('\'', r"'\''");
                // The no-op keeps a final `[ condition ] && ...` from failing the script.
                let script = format!("BASH_ARGV0='{quoted}'; {text}\n:");
                scripts.push((format!("MESOLITH_DEFAULTS_{}", scripts.len()), script));
            }
        }
    }
    let shell = if Path::new("/bin/bash").exists() { "/bin/bash" } else { "/bin/sh" };
    let error = Command::new(shell)
        .args(["-c", SCRIPT])
        .arg(etc.join("default/mesos*"))
        .arg(env::current_exe().context("cannot locate the executable")?)
        .args([daemon, ETC_DIR])
        .arg(etc)
        .args(&arguments[1..])
        .envs(scripts)
        .exec();
    Err(error).with_context(|| format!("cannot run {shell}"))
}
