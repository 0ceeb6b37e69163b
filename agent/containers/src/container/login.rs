//! Gives a job's task on the host filesystem the variables that cron sets.

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use agent_shim::container::spec::Spec;
use nix::unistd::{Uid, User};

use super::Container;

/// Lifetime of a cached lookup. Tasks launch by the hundred, and each lookup may query a directory service.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// The home directory of accounts that have none, by Debian's policy.
const NO_HOME: &str = "/nonexistent";

/// The most recent lookup and its expiry.
static LAST: Mutex<Option<(Uid, Account, Instant)>> = Mutex::new(None);

#[derive(Clone)]
struct Account {
    name: String,
    home: Option<PathBuf>,
}

/// Adds `HOME`, `LOGNAME`, `USER` and `SHELL` unless the task has them. A user without a home gets the sandbox.
pub(crate) fn add_variables(container: &Container, spec: &mut Spec) {
    let has = |spec: &Spec, name: &str| spec.environment.iter().any(|(it, _)| it == name);
    if container.image.is_some() || !container.message.is_job {
        return;
    }
    let id = spec.user.as_ref().map_or_else(Uid::effective, |it| Uid::from_raw(it.user));
    let Account { name, home } = account(id);
    let home = home.as_deref().unwrap_or(&container.sandbox).to_string_lossy().into_owned();
    let all =
        [("HOME", home), ("LOGNAME", name.clone()), ("USER", name), ("SHELL", "/bin/sh".into())];
    for (name, value) in all {
        if !has(spec, name) {
            spec.environment.push((name.to_owned(), value));
        }
    }
}

fn account(id: Uid) -> Account {
    let last = || LAST.lock().unwrap_or_else(PoisonError::into_inner);
    let now = Instant::now();
    if let Some((known, account, until)) = &*last()
        && *known == id
        && now < *until
    {
        return account.clone();
    }
    // The directory is not examined, because it may be on a file server that does not respond.
    let is_home =
        |it: &PathBuf| it.parent().is_some() && it.is_absolute() && !it.starts_with(NO_HOME);
    let account = match User::from_uid(id) {
        Ok(Some(user)) => Account { name: user.name, home: Some(user.dir).filter(is_home) },
        _ => Account { name: id.to_string(), home: None },
    };
    *last() = Some((id, account.clone(), now + CACHE_TTL));
    account
}
