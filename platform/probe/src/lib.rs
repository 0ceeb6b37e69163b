//! Tests whether the credentials of a backup repository can destroy its files, with the requests that restic never sends.
//!
//! No request harms the repository if the storage allows it: deletions name files that do not exist, and overwrites keep the content.
#![forbid(unsafe_code)]

mod client;
mod rest;
mod s3;
mod signature;
#[cfg(test)]
mod tests;

use backup::restic::Repository;

use self::client::Client;
pub use self::client::Finding;

/// Succeeds only if the storage has refused every request that could destroy a file of these repositories.
pub async fn check(repositories: &[&Repository]) -> Result<(), Finding> {
    let (client, mut result) = (Client::new().await?, Ok(()));
    for repository in repositories {
        let location = repository.url_with_login();
        let checked = match location.split_once(':') {
            Some(("rest", url)) => rest::check(&client, url).await,
            Some(("s3", address)) => s3::check(&client, address, &repository.environment).await,
            _ => Err(Finding::Unknown("only rest: and s3: can be tested for overwriting".into())),
        };
        if matches!(checked, Err(Finding::Allowed(_))) {
            return checked;
        }
        result = result.and(checked);
    }
    result
}
