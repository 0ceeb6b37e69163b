//! The `AppArmor` profile of DOCKER containers. Without one, the host's profile for a path such as `/usr/sbin/mysqld` would
//! attach to the image's program at that path.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use container_model::SecurityOptions;

const NAME: &str = "mesolith-default";
const ENABLED: &str = "/sys/module/apparmor/parameters/enabled";
/// Without this version of the policy, newer kernels deny features that the rules do not name. Version 2 lacks the file.
const ABI: &str = "/etc/apparmor.d/abi/3.0";
/// `file` lets every program inherit the profile. Namespaces, capabilities and seccomp limit what the first rules allow.
const RULES: &str = "\
  file, network, capability, signal, ptrace, mount, umount, pivot_root,
  deny /proc/* w,
  deny /proc/{kcore,sysrq-trigger} rwklx,
  deny /proc/sys/{kernel,vm}/** w,
  deny /sys/{firmware,kernel/security,devices/virtual/powercap}/** rwklx,
";
/// Loads the profile `$0` with the text `$1`. Then it enters that as a container does, and prints the result.
const LOAD: &str = r#"printf %s "$1" | apparmor_parser --replace --skip-cache &&
printf "exec $0" > /proc/self/attr/apparmor/exec && exec cat /proc/self/attr/apparmor/current"#;

/// Loads the profile for the first container that needs it.
#[derive(Debug, Default)]
pub(super) struct AppArmor {
    is_loaded: OnceLock<bool>,
}

impl AppArmor {
    /// Returns a container's profile. It has none unless a program has been seen to run with it on this host.
    pub(super) fn profile(
        &self,
        options: &SecurityOptions,
        is_confined: bool,
    ) -> Option<&'static str> {
        let is_wanted = is_confined || !(options.is_privileged || options.skips_apparmor);
        let load = || {
            fs::read_to_string(ENABLED).is_ok_and(|text| text.trim() == "Y")
                && load(LOAD)
                    .inspect_err(|why| {
                        tracing::warn!(
                            why,
                            "cannot load the AppArmor profile; DOCKER containers have none"
                        );
                    })
                    .is_ok()
        };
        (is_wanted && *self.is_loaded.get_or_init(load)).then_some(NAME)
    }
}

fn load(script: &str) -> Result<(), String> {
    let abi = if Path::new(ABI).exists() { "abi <abi/3.0>,\n" } else { "" };
    let text =
        format!("{abi}profile {NAME} flags=(attach_disconnected,mediate_deleted) {{\n{RULES}}}\n");
    let output = Command::new("/bin/sh")
        .args(["-c", script, NAME, &text])
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .stdin(Stdio::null())
        .output()
        .map_err(|error| error.to_string())?;
    let [label, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    if label.trim() == format!("{NAME} (enforce)") {
        return Ok(());
    }
    Err(format!("a test program has the label '{}': {}", label.trim(), errors.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_profile_counts_as_loaded_only_if_a_program_runs_with_it() {
        load(r#"echo "$0 (enforce)""#).expect("loaded");
        load("echo unconfined").expect_err("it did not attach");
        assert!(load("echo no parser >&2; exit 127").is_err_and(|why| why.ends_with("no parser")));
    }

    #[test]
    fn only_a_container_outside_a_namespace_can_opt_out() {
        let loaded = AppArmor { is_loaded: true.into() };
        let plain = SecurityOptions::default();
        assert_eq!(loaded.profile(&plain, false), Some(NAME));
        for options in [
            SecurityOptions { skips_apparmor: true, ..plain.clone() },
            SecurityOptions { is_privileged: true, ..plain.clone() },
        ] {
            assert_eq!([false, true].map(|it| loaded.profile(&options, it)), [None, Some(NAME)]);
        }
        assert_eq!(AppArmor { is_loaded: false.into() }.profile(&plain, true), None);
    }
}
