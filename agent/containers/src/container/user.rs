//! Resolves the user that a container runs as.

use std::ffi::CString;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use agent_model::launch::IsolateError;
use agent_sys::impersonate::Credentials;
use nix::unistd::{Gid, Group, Uid};
use nix::unistd::{User, geteuid, getgrouplist};

use super::Container;

/// Lifetime of a cached lookup. Tasks launch by the hundred, and each lookup may query a directory service.
const CACHE_TTL: Duration = Duration::from_millis(100);
/// The id of the user and group without privileges.
const NOBODY: u32 = 65_534;

/// Runs each container as its requested user. Disabled unless the agent is root.
#[derive(Debug, Default)]
pub struct SwitchUser {
    pub(crate) is_enabled: bool,
    /// The most recent lookup and its expiry.
    last: Mutex<Option<(String, Credentials, Instant)>>,
}

impl SwitchUser {
    pub fn new(is_requested: bool) -> Self {
        let is_root = geteuid().is_root();
        if is_requested && !is_root {
            tracing::warn!("the agent is not root: containers run as the agent's user");
        }
        Self { is_enabled: is_requested && is_root, ..Self::default() }
    }

    /// Returns the container's user. The image's user can only reduce privileges: it applies if the container would run
    /// as root.
    pub fn of(&self, container: &Container) -> Result<Option<Credentials>, IsolateError> {
        if container.has_root_authority && container.image_user.is_some() {
            return Ok(container.image_user.clone());
        }
        let parent = container.running_parent.as_ref().filter(|_| container.user.is_empty());
        let own = match parent {
            Some(parent) => parent.spec.user.clone(),
            None => self.credentials(&container.user)?,
        };
        let is_root = own.as_ref().is_some_and(|own| own.user == 0);
        Ok(container.image_user.clone().filter(|_| is_root).or(own))
    }

    /// Looks up `user`. `None` means the agent's own user.
    pub fn credentials(&self, user: &str) -> Result<Option<Credentials>, IsolateError> {
        if !self.is_enabled || user.is_empty() {
            return Ok(None);
        }
        let last = || self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        if let Some((name, found, until)) = &*last()
            && name == user
            && now < *until
        {
            return Ok(Some(found.clone()));
        }
        let found = look_up(user)?;
        *last() = Some((user.to_owned(), found.clone(), now + CACHE_TTL));
        Ok(Some(found))
    }
}

fn look_up(name: &str) -> Result<Credentials, IsolateError> {
    let failed = |error: nix::Error| IsolateError::Io {
        doing: format!("cannot look up the user '{name}'"),
        source: error.into(),
    };
    let missing = || {
        IsolateError::Refused(format!(
            "no such user '{name}' on the agent's host; a user of an image can be set with the Docker parameter 'user'"
        ))
    };
    let Some(user) = User::from_name(name).map_err(failed)? else {
        let id = name.parse::<u32>().ok().filter(|id| *id != u32::MAX).ok_or_else(missing)?;
        // A number must not evade an ACL that names the account, or gain the permissions of a host group.
        if let Some(user) =
            User::from_uid(Uid::from_raw(id)).map_err(failed)?.filter(|_| id != NOBODY)
        {
            return Err(IsolateError::Refused(format!(
                "user {id} is '{}' on the agent's host; use that name",
                user.name
            )));
        }
        let group =
            if Group::from_gid(Gid::from_raw(id)).map_err(failed)?.is_some() { NOBODY } else { id };
        return Ok(Credentials { user: id, group, groups: vec![group] });
    };
    let text = CString::new(name).map_err(|_| missing())?;
    let groups = getgrouplist(&text, user.gid).map_err(failed)?;
    Ok(Credentials {
        user: user.uid.as_raw(),
        group: user.gid.as_raw(),
        groups: groups.into_iter().map(Gid::as_raw).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_users_are_errors() {
        let root = look_up("root").expect("root");
        assert_eq!((root.user, root.group), (0, 0));
        let error = look_up("no-such-user").expect_err("unknown");
        assert!(error.to_string().contains("no-such-user"));
    }

    #[test]
    fn an_image_user_only_reduces_privileges() {
        let app = Credentials { user: 10, group: 10, groups: vec![10] };
        let check = |is_enabled, user: &str, expected: Option<u32>| {
            let (user, image_user) = (user.to_owned(), Some(app.clone()));
            let container = Container { user, image_user, ..Container::default() };
            let found =
                SwitchUser { is_enabled, ..SwitchUser::default() }.of(&container).expect("a user");
            assert_eq!(found.map(|found| found.user), expected);
        };
        let nobody = look_up("nobody").expect("nobody").user;
        check(true, "root", Some(10));
        check(true, "nobody", Some(nobody));
        check(false, "root", None);
    }

    #[test]
    fn the_cache_never_returns_another_user() {
        let users = SwitchUser { is_enabled: true, ..SwitchUser::default() };
        for name in ["root", "root", "nobody", "no-such-user", "nobody", "root"] {
            assert_eq!(users.credentials(name).ok().flatten(), look_up(name).ok(), "{name}");
        }
    }

    #[test]
    fn users_are_not_looked_up_if_switching_is_disabled() {
        let isolator = SwitchUser::default();
        assert_eq!(isolator.credentials("no-such-user").expect("off"), None);
    }

    #[test]
    fn numeric_users_work_unless_they_alias_an_account() {
        assert_eq!(look_up("54321").ok().map(|it| (it.user, it.group)), Some((54_321, 54_321)));
        assert!(look_up("0").expect_err("root").to_string().contains("is 'root'"));
        look_up("4294967295").expect_err("not an id");
    }
}
