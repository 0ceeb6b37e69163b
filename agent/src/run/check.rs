//! Validates an agent's configuration without starting it.

use agent_config::Flags;
use agent_config::isolation::IsolatorKind;
use agent_containers::isolators::registry::IsolationError;
use agent_containers::isolators::{
    default_seccomp_profile_error, kernel_support, seccomp_profile_errors,
};
use protocol::{attribute, resource};
use protocol_server::security::Security;

use super::RunError;
use super::startup::{security_sources, tokens};
use crate::runtime::info::InfoError;
use crate::runtime::oversubscribe::Oversubscription;

/// Returns every problem that can be found without changing the host.
pub fn validate(config: &Flags) -> Vec<RunError> {
    let mut problems = Security::check(&security_sources(config));
    problems.extend(config.check_exposure().err().map(RunError::from));
    let resources =
        resource::parse(&config.resources, &config.default_role).err().map(InfoError::from);
    let attributes = attribute::parse(&config.attributes).err().map(InfoError::from);
    problems.extend(resources.into_iter().chain(attributes).map(RunError::from));
    problems.extend(Oversubscription::new(&config.oversubscription).err().map(RunError::from));
    problems.extend(config.check_modules().into_iter().map(RunError::from));
    problems.extend(tokens(config).err());
    problems.extend(kernel_support::problems(config).into_iter().map(RunError::from));
    if config.isolation.is_named(IsolatorKind::Seccomp)
        && let Some(why) = default_seccomp_profile_error(&config.linux)
    {
        let what = "--isolation=linux/seccomp".to_owned();
        problems.push(RunError::from(IsolationError { what, why }));
    }
    problems
}

/// Returns warnings about a valid configuration on this host.
pub fn notices(config: &Flags) -> Vec<String> {
    let mut notices = kernel_support::notices(config);
    notices.extend(seccomp_profile_errors(&config.linux));
    notices
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::testing::parse;

    #[test]
    fn invalid_seccomp_profiles_are_reported() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        for (name, key) in [("good.json", "syscalls"), ("typo.json", "syscall")] {
            let profile = format!(r#"{{"defaultAction":"SCMP_ACT_ALLOW","{key}":[]}}"#);
            fs::write(directory.path().join(name), profile).expect("written");
        }
        let flags = format!(
            "--master localhost:1 --work_dir /w --isolation linux/seccomp --seccomp_config_dir {}",
            directory.path().display()
        );
        let config = |name: &str| {
            parse(&format!("{flags} --seccomp_profile_name {name}")).expect("valid flags")
        };
        let problems = validate(&config("typo.json"));
        assert_eq!(problems.len(), 1, "{problems:?}");
        assert!(problems[0].to_string().contains("did you mean 'syscalls'"), "{problems:?}");

        let valid = config("good.json");
        assert_eq!(crate::validate(&valid).len(), 0);
        let warnings = notices(&valid);
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(warnings[0].contains("'typo.json'"), "{warnings:?}");
    }
}
