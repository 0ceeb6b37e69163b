//! Enforces the address lists and passwords of routes.

use std::cell::LazyCell;
use std::rc::Rc;

use http::header::AUTHORIZATION;
use http::{HeaderMap, StatusCode};

use super::origin::{Origin, contains};
use super::reply::Refusal;
use super::table::Target;
use crate::config::{Guard, Route};

const FORBIDDEN: Refusal = Refusal(StatusCode::FORBIDDEN, "Your address is not allowed\n");
const UNAUTHORIZED: Refusal = Refusal(StatusCode::UNAUTHORIZED, "A password is required\n");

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
pub(super) fn check_password(guards: &[&Guard], headers: &mut HeaderMap) -> Result<(), Refusal> {
    let mut passwords = guards.iter().filter_map(|it| it.password.as_ref()).peekable();
    if passwords.peek().is_none() {
        return Ok(());
    }
    let login = headers.remove(AUTHORIZATION).ok_or(UNAUTHORIZED)?;
    passwords.all(|it| it.accepts(login.as_bytes())).then_some(()).ok_or(UNAUTHORIZED)
}
