//! Keeps a client on one instance. Every proxy computes the same choice, so they share no state.

use http::header::{COOKIE, SET_COOKIE};
use http::{HeaderMap, HeaderValue};
use ring::digest::{SHA256, digest};

use super::origin::Origin;
use crate::config::{Route, Sticky};

const COOKIE_START: &str = "mesolith-instance=";
/// The maximum number of cookies of a request that are considered. Routes above each other each set one.
const COOKIES_MAX: usize = 8;

/// The instance that a request prefers.
pub(super) enum Affinity {
    None,
    /// The tokens in its cookies, with whether a new cookie is limited to HTTPS.
    Cookie(Vec<u64>, bool),
    /// The token of the client's address.
    Address(u64),
}

/// Returns the number that stands for an instance or an address, and does not reveal it.
pub(super) fn token(name: &[u8]) -> u64 {
    digest(&SHA256, name).as_ref().first_chunk().map_or(0, |it| u64::from_be_bytes(*it))
}

/// Ranks an instance for an address. The highest rank wins, so a change of instances moves few clients.
pub(super) fn rank(address: u64, instance: u64) -> u64 {
    let product = u128::from(address ^ instance) * 0x9e37_79b9_7f4a_7c15;
    ((product >> 64) as u64 ^ product as u64).wrapping_mul(0xbf58_476d_1ce4_e5b9)
}

impl Affinity {
    pub(super) fn of(route: &Route, origin: &Origin, headers: &HeaderMap) -> Self {
        let parse = |cookie: &[u8]| {
            let value = cookie.trim_ascii().strip_prefix(COOKIE_START.as_bytes())?;
            u64::from_str_radix(str::from_utf8(value).ok()?, 16).ok()
        };
        match route.sticky {
            None => Self::None,
            Some(Sticky::Address) => Self::Address(token(origin.client.as_bytes())),
            Some(Sticky::Cookie) => {
                let lines = headers.get_all(COOKIE).iter();
                let cookies = lines.flat_map(|it| it.as_bytes().split(|it| *it == b';'));
                Self::Cookie(cookies.filter_map(parse).take(COOKIES_MAX).collect(), origin.is_https)
            }
        }
    }

    /// Adds the cookie for the instance that has responded, unless the client has it.
    pub(super) fn remember(&self, instance: u64, route: &Route, headers: &mut HeaderMap) {
        if let Self::Cookie(known, is_https) = self
            && !known.contains(&instance)
        {
            let path = if route.prefix.is_empty() { "/" } else { &route.prefix };
            // It grants nothing, so requests from other sites may carry it.
            let scope = if *is_https { "; Secure; SameSite=None" } else { "" };
            let cookie = format!("{COOKIE_START}{instance:016x}; Path={path}; HttpOnly{scope}");
            if let Ok(cookie) = HeaderValue::try_from(cookie) {
                headers.append(SET_COOKIE, cookie);
            }
        }
    }
}
