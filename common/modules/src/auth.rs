//! HTTP authenticator and authorizer modules. A failed call denies the request.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use http::HeaderMap;
use protocol::access::{Acls, AclsError, Credentials, authorization};

use crate::api::{
    self, AuthenticateRequest, HttpAuthenticator, PermissionsRequest, PermissionsResponse,
};
use crate::{CallError, LoadError, Module, Modules};

const PRINCIPAL_BYTES_MAX: usize = 1024;
const PERMISSIONS_TTL: Duration = Duration::from_secs(1);
const CACHED_PRINCIPALS_MAX: usize = 10_000;

static DENY_ALL: LazyLock<Arc<Acls>> =
    LazyLock::new(|| Arc::new(r#"{"permissive":false}"#.parse().expect("valid ACLs")));

/// The authenticators of a realm, in the order in which they are tried.
#[derive(Clone, Debug)]
pub struct Authenticators(Vec<Authenticator>);

#[derive(Clone, Debug)]
enum Authenticator {
    Basic,
    Module(Arc<Module>),
}

impl Default for Authenticators {
    fn default() -> Self {
        Self(vec![Authenticator::Basic])
    }
}

impl Authenticators {
    /// Resolves the names in `--flag`.
    pub fn select(
        modules: &Modules,
        flag: &'static str,
        names: &[String],
    ) -> Result<Self, LoadError> {
        let select = |name: &String| match name.trim() {
            "basic" => Ok(Authenticator::Basic),
            name => modules
                .select(flag, name, HttpAuthenticator::AUTHENTICATE.name)
                .map(Authenticator::Module),
        };
        names.iter().map(select).collect::<Result<_, _>>().map(Self)
    }

    /// Checks whether the built-in authenticator is among these names.
    pub fn has_basic(names: &[String]) -> bool {
        names.iter().any(|name| name.trim() == "basic")
    }

    /// Returns the principal from the first authenticator that accepts the request.
    pub async fn authenticate(
        &self,
        realm: &str,
        headers: &HeaderMap,
        credentials: &Credentials,
    ) -> Option<String> {
        for authenticator in &self.0 {
            let principal = match authenticator {
                Authenticator::Basic => credentials.find(authorization(headers)).map(str::to_owned),
                Authenticator::Module(module) => {
                    Box::pin(authenticate(module, realm, headers)).await
                }
            };
            if principal.is_some() {
                return principal;
            }
        }
        None
    }
}

async fn authenticate(module: &Module, realm: &str, headers: &HeaderMap) -> Option<String> {
    let mut request = AuthenticateRequest { realm: realm.to_owned(), headers: BTreeMap::new() };
    for name in headers.keys() {
        let values: Vec<_> =
            headers.get_all(name).iter().map(|it| String::from_utf8_lossy(it.as_bytes())).collect();
        request.headers.insert(name.to_string(), values.join(","));
    }
    let principal = module.call(HttpAuthenticator::AUTHENTICATE, request).await.ok()?.principal;
    if principal.len() > PRINCIPAL_BYTES_MAX || principal.contains(char::is_control) {
        module.fail(
            HttpAuthenticator::AUTHENTICATE,
            "the principal is too long or has control characters",
        );
        return None;
    }
    (!principal.is_empty()).then_some(principal)
}

type PermissionCache = HashMap<Option<String>, (Instant, Arc<Acls>)>;

/// Fetches each principal's ACLs from a module. The daemon evaluates them, so filtering a large response takes one call.
#[derive(Clone, Debug)]
pub struct Authorizer {
    module: Arc<Module>,
    cache: Arc<Mutex<PermissionCache>>,
}

impl Authorizer {
    /// Resolves the name in `--flag`. Returns `None` for the built-in authorizer.
    pub fn select(
        modules: &Modules,
        flag: &'static str,
        name: &str,
    ) -> Result<Option<Self>, LoadError> {
        if name == "local" {
            return Ok(None);
        }
        let module = modules.select(flag, name, api::Authorizer::GET_PERMISSIONS.name)?;
        Ok(Some(Self { module, cache: Arc::default() }))
    }

    /// Returns a principal's current ACLs.
    pub async fn acls(&self, principal: Option<&str>) -> Arc<Acls> {
        if let Some(acls) = self.cached(principal, PERMISSIONS_TTL) {
            return acls;
        }
        let request = PermissionsRequest { principal: principal.map(str::to_owned) };
        self.store(principal, self.module.call(api::Authorizer::GET_PERMISSIONS, request).await)
    }

    /// Like [`Self::acls`], for synchronous callers.
    pub fn acls_blocking(&self, principal: Option<&str>) -> Arc<Acls> {
        self.cached(principal, PERMISSIONS_TTL).unwrap_or_else(|| {
            let request = PermissionsRequest { principal: principal.map(str::to_owned) };
            self.store(
                principal,
                self.module.call_blocking(api::Authorizer::GET_PERMISSIONS, request),
            )
        })
    }

    /// Returns the result of the last lookup, for callers that cannot wait.
    pub fn last_acls(&self, principal: Option<&str>) -> Arc<Acls> {
        self.cached(principal, Duration::MAX).unwrap_or_else(|| Arc::clone(&DENY_ALL))
    }

    fn cached(&self, principal: Option<&str>, ttl: Duration) -> Option<Arc<Acls>> {
        let (at, acls) = self.cache().get(&principal.map(str::to_owned))?.clone();
        (at.elapsed() < ttl).then_some(acls)
    }

    fn store(
        &self,
        principal: Option<&str>,
        response: Result<PermissionsResponse, CallError>,
    ) -> Arc<Acls> {
        let invalid = |cause: String| self.module.fail(api::Authorizer::GET_PERMISSIONS, &cause);
        let parsed = response.and_then(|response| parse(&response.acls).map_err(invalid));
        let acls = parsed.map_or_else(|_| Arc::clone(&DENY_ALL), Arc::new);
        let mut cache = self.cache();
        if cache.len() >= CACHED_PRINCIPALS_MAX {
            cache.retain(|_, (at, _)| at.elapsed() < PERMISSIONS_TTL);
        }
        cache.insert(principal.map(str::to_owned), (Instant::now(), Arc::clone(&acls)));
        acls
    }

    fn cache(&self) -> MutexGuard<'_, PermissionCache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn parse(json: &str) -> Result<Acls, String> {
    // `Acls` would read any other text as a path.
    if !json.trim_start().starts_with('{') {
        return Err("`acls` is not a JSON object".to_owned());
    }
    json.parse().map_err(|error: AclsError| error.to_string())
}
