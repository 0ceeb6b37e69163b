//! Adapts the modules that follow a container's lifecycle to the [`Isolator`] interface.

mod hooks;
mod isolator;
mod logger;
mod tail;

use std::collections::BTreeMap;
use std::path::Path;

use agent_config::Flags;
use modules::{Hooks, LoadError, Modules, api};

use self::hooks::ContainerHooks;
use self::isolator::ModuleIsolator;
use self::logger::ModuleLogger;
use super::Isolator;
use crate::container::Container;

/// Returns the isolators for the modules in `--isolation`, `--hooks` and `--container-logger`.
pub fn select(
    config: &Flags,
    modules: &Modules,
    hooks: &Hooks,
) -> Result<Vec<Box<dyn Isolator>>, LoadError> {
    let mut isolators: Vec<Box<dyn Isolator>> = Vec::new();
    for name in config.isolation.modules() {
        isolators.push(Box::new(ModuleIsolator::new(modules.select(
            "isolation",
            name,
            api::Isolator::KIND,
        )?)));
    }
    if !hooks.is_empty() {
        isolators.push(Box::new(ContainerHooks(hooks.clone())));
    }
    if let Some(name) = config.modules.container_logger.as_ref().filter(|it| !it.is_empty()) {
        let module = modules.select("container-logger", name, api::ContainerLogger::WRITE.name)?;
        isolators.push(Box::new(ModuleLogger::new(module, config.runtime_dir())));
    }
    Ok(isolators)
}

fn describe(container: &Container) -> api::Container {
    let (framework_id, executor_id) = owner(&container.sandbox).unwrap_or_default();
    api::Container {
        container_id: container.id.clone(),
        framework_id,
        executor_id,
        sandbox: container.sandbox.display().to_string(),
        user: container.user.clone(),
        resources: container.share.resources.clone(),
        command: Some(container.command.clone()),
        info: container.info.clone(),
    }
}

/// Returns the framework and executor ids in a sandbox path. Unlike the environment, a task cannot override them.
fn owner(sandbox: &Path) -> Option<(String, String)> {
    let parts: Vec<_> = sandbox.iter().filter_map(|part| part.to_str()).collect();
    parts.windows(5).find_map(|window| match *window {
        ["frameworks", framework, "executors", executor, "runs"] => {
            Some((framework.to_owned(), executor.to_owned()))
        }
        _ => None,
    })
}

/// Rejects variables that `execve` cannot pass.
fn check_environment(environment: &BTreeMap<String, String>) -> Result<(), String> {
    let invalid = environment.iter().find(|(name, value)| {
        name.is_empty()
            || name.contains(['=', '\0'])
            || value.contains('\0')
            || name.len() + value.len() + 2 > 128 << 10
    });
    invalid.map_or(Ok(()), |(name, _)| Err(format!("invalid environment variable '{name}'")))
}
