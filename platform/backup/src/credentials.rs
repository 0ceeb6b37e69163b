//! Selects the environment variables with which restic authenticates to one kind of storage.

use std::collections::BTreeMap;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A way into a repository that may delete. Agents never receive it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "BackupPruning")]
pub struct Pruning {
    /// The location at which the masters reach the same repository.
    pub repository: String,
    /// The credentials, as restic's environment variables.
    pub environment: BTreeMap<String, String>,
}

impl std::fmt::Debug for Pruning {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pruning").field("repository", &self.repository).finish_non_exhaustive()
    }
}

/// The variables of one kind of storage.
struct Backend {
    scheme: &'static str,
    prefix: &'static str,
    /// The names after the prefix. One that ends with `_` stands for all names that start with it.
    names: &'static str,
}

const BACKENDS: [Backend; 5] = [
    Backend {
        scheme: "s3:",
        prefix: "AWS_",
        names: "ACCESS_KEY ACCESS_KEY_ID SECRET_KEY SECRET_ACCESS_KEY SESSION_TOKEN REGION DEFAULT_REGION PROFILE \
                SHARED_CREDENTIALS_FILE CONFIG_FILE WEB_IDENTITY_TOKEN_FILE ROLE_ CONTAINER_",
    },
    Backend { scheme: "b2:", prefix: "B2_", names: "ACCOUNT_ID ACCOUNT_KEY" },
    Backend {
        scheme: "azure:",
        prefix: "AZURE_",
        names: "ACCOUNT_ ENDPOINT_SUFFIX FORCE_CLI_CREDENTIAL TENANT_ID CLIENT_ USERNAME PASSWORD FEDERATED_TOKEN_FILE \
                AUTHORITY_HOST CONFIG_DIR",
    },
    Backend {
        scheme: "gs:",
        prefix: "GOOGLE_",
        names: "PROJECT_ID APPLICATION_CREDENTIALS ACCESS_TOKEN",
    },
    Backend { scheme: "rest:", prefix: "RESTIC_REST_", names: "USERNAME PASSWORD" },
];

/// Returns whether restic reads a variable to authenticate to the storage of a backup location.
pub fn is_credential(location: &str, variable: &str) -> bool {
    let Some(backend) = BACKENDS.iter().find(|backend| location.starts_with(backend.scheme)) else {
        return false;
    };
    let Some(rest) = variable.strip_prefix(backend.prefix) else { return false };
    backend
        .names
        .split(' ')
        .any(|name| rest == name || name.ends_with('_') && rest.starts_with(name))
}

/// Returns whether a request may have a variable. It may have all with the prefix of any storage.
pub fn is_accepted(variable: &str) -> bool {
    BACKENDS.iter().any(|backend| variable.starts_with(backend.prefix))
}

/// Adds the user and the password of a REST server to its URL, because restic reads their variables only from 0.16.1 on.
/// restic masks that password in its messages.
pub(crate) fn with_login(url: &str, environment: &BTreeMap<String, String>) -> String {
    let [user, password] = ["RESTIC_REST_USERNAME", "RESTIC_REST_PASSWORD"]
        .map(|name| environment.get(name).map(|it| utf8_percent_encode(it, NON_ALPHANUMERIC)));
    let (Some((scheme, rest)), Some(password)) = (url.split_once("://"), password) else {
        return url.to_owned();
    };
    match (rest.split_once('@').filter(|(own, _)| !own.contains('/')), user) {
        (Some((own, rest)), _) => format!("{scheme}://{own}:{password}@{rest}"),
        (None, Some(user)) => format!("{scheme}://{user}:{password}@{rest}"),
        (None, None) => url.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use crate::restic::{Repository, Secrets};

    #[test]
    fn the_login_of_a_rest_server_is_escaped_in_its_url() {
        let login = [("RESTIC_REST_USERNAME", "a"), ("RESTIC_REST_PASSWORD", "p@/:")];
        let login = login.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        for (url, expected) in [
            ("rest:http://host/x@y", "rest:http://a:p%40%2F%3A@host/x@y"),
            ("rest:https://b@host/", "rest:https://b:p%40%2F%3A@host/"),
        ] {
            assert_eq!(super::with_login(url, &login), expected);
        }
    }

    #[test]
    fn agents_receive_only_the_variables_of_their_storage() {
        let names = "AWS_SECRET_ACCESS_KEY AWS_BEARER_TOKEN_BEDROCK GOOGLE_API_KEY GOOGLE_PROJECT_ID AZURE_ACCOUNT_KEY AZURE_OPENAI_KEY";
        let environment = names.split(' ').map(|name| (name.to_owned(), "x".to_owned())).collect();
        let secrets = Secrets { environment, ..Secrets::default() };
        for (location, expected) in [
            ("/backups", None),
            ("sftp:host:/backups", None),
            ("s3:host/bucket", Some("AWS_SECRET_ACCESS_KEY")),
            ("gs:bucket:/", Some("GOOGLE_PROJECT_ID")),
            ("azure:container:/", Some("AZURE_ACCOUNT_KEY")),
        ] {
            let sent = Repository::of_volumes(location, &secrets).environment;
            assert!(sent.into_keys().eq(expected), "{location}");
        }
    }
}
