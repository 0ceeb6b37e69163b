//! Enforces the address lists and passwords of routes.

use std::cell::{LazyCell, RefCell};
use std::collections::HashMap;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Instant;

use http::header::AUTHORIZATION;
use http::{HeaderMap, StatusCode};

use super::gate::source;
use super::limits::{GUESS_SOURCES_MAX, GUESS_WINDOW, GUESSES_MAX};
use super::origin::{Origin, contains};
use super::reply::Refusal;
use super::sticky::token;
use super::table::Target;
use crate::config::{Guard, Route};

const FORBIDDEN: Refusal = Refusal(StatusCode::FORBIDDEN, "Your address is not allowed\n");
const UNAUTHORIZED: Refusal = Refusal(StatusCode::UNAUTHORIZED, "A password is required\n");
const THROTTLED: Refusal = Refusal(StatusCode::TOO_MANY_REQUESTS, "Too many wrong passwords\n");

/// The wrong logins of the current window, by client. A repeated one counts once, because a browser sends an outdated
/// password with every request of a page.
#[derive(Default)]
pub(super) struct Guesses {
    since: Option<Instant>,
    by_source: HashMap<Option<IpAddr>, Vec<u64>>,
}

impl Guesses {
    /// Checks a login with `is_accepted`, unless its client has sent too many wrong ones.
    fn check(
        &mut self,
        (client, login): (Option<IpAddr>, &[u8]),
        now: Instant,
        is_accepted: impl FnOnce() -> bool,
    ) -> Result<(), Refusal> {
        if self.since.is_none_or(|it| now.duration_since(it) >= GUESS_WINDOW) {
            *self = Self { since: Some(now), by_source: HashMap::new() };
        }
        let client = client.map(source);
        if self.by_source.get(&client).is_some_and(|it| it.len() >= GUESSES_MAX) {
            return Err(THROTTLED);
        } else if is_accepted() {
            return Ok(());
        }
        if self.by_source.len() < GUESS_SOURCES_MAX || self.by_source.contains_key(&client) {
            let (wrong, login) = (self.by_source.entry(client).or_default(), token(login));
            if !wrong.contains(&login) {
                wrong.push(login);
            }
        }
        Err(UNAUTHORIZED)
    }
}

/// Returns the guard of the route that a path matches, and those of the host's other routes that an instance could read
/// the path as: `//Admin` and `/%61dmin` must not reach `/admin` through the route of `/`.
pub(super) fn guards<'a>(all: &'a [Rc<Target>], matched: &Route, path: &str) -> Vec<&'a Guard> {
    let lenient = LazyCell::new(|| segments(path));
    let applies = |route: &&Route| {
        let is_above = || {
            let mut own = lenient.iter();
            let is_next =
                |it: &str| own.next().is_some_and(|own| own.eq_ignore_ascii_case(it.as_bytes()));
            route.prefix.len() >= matched.prefix.len()
                && route.prefix.split('/').skip(1).all(is_next)
        };
        route.prefix == matched.prefix || is_above() || lenient.iter().any(|it| it == b"..")
    };
    let guarded = all.iter().map(|it| &it.rule.route).filter(|it| it.guard.is_set());
    guarded.filter(applies).map(|it| &it.guard).collect()
}

/// Splits a path as the most lenient server would.
fn segments(path: &str) -> Vec<Vec<u8>> {
    let decoded: Vec<u8> = percent_encoding::percent_decode_str(path).collect();
    let all = decoded.split(|it| matches!(it, b'/' | b'\\'));
    let names = all.filter_map(|it| it.split(|it| matches!(it, b';' | 0)).next());
    names.map(<[u8]>::trim_ascii).filter(|it| !matches!(it, [] | [b'.'])).map(Vec::from).collect()
}

pub(super) fn check_address(guards: &[&Guard], origin: &Origin) -> Result<(), Refusal> {
    let admits = |Guard { allowed, denied, .. }: &Guard| match origin.ip {
        Some(ip) => (allowed.is_empty() || contains(allowed, ip)) && !contains(denied, ip),
        None => allowed.is_empty() && denied.is_empty(),
    };
    guards.iter().copied().all(admits).then_some(()).ok_or(FORBIDDEN)
}

/// Checks the passwords, and removes the login, which is not meant for the instance.
pub(super) fn check_password(
    guards: &[&Guard],
    origin: &Origin,
    headers: &mut HeaderMap,
    guesses: &RefCell<Guesses>,
) -> Result<(), Refusal> {
    let mut passwords = guards.iter().filter_map(|it| it.password.as_ref()).peekable();
    if passwords.peek().is_none() {
        return Ok(());
    }
    let login = headers.remove(AUTHORIZATION).ok_or(UNAUTHORIZED)?;
    let is_accepted = || passwords.all(|it| it.accepts(login.as_bytes()));
    guesses.borrow_mut().check((origin.ip, login.as_bytes()), Instant::now(), is_accepted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_wrong_logins_block_only_their_client_until_the_window_ends() {
        let (mut guesses, began) = (Guesses::default(), Instant::now());
        let mut status = |client: &str, login: usize, now: Instant| {
            let text = login.to_string();
            let attempt = (client.parse::<IpAddr>().ok(), text.as_bytes());
            guesses.check(attempt, now, || login == 0).err().map_or(200, |it| it.0.as_u16())
        };
        for login in 1..=GUESSES_MAX {
            assert_eq!(status("2001:db8::1", login, began), 401);
            assert_eq!(status("192.0.2.1", 1, began), 401);
        }
        assert_eq!(status("2001:db8::2", 0, began), 429);
        assert_eq!(status("192.0.2.1", 0, began), 200);
        assert_eq!(status("2001:db8::1", 0, began + GUESS_WINDOW), 200);
    }
}
