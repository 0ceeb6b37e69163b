//! Probes a server with restic's REST protocol.

use reqwest::{Method, StatusCode};
use serde::Deserialize;

use crate::client::{ABSENT, Client, DIRECTORIES, Finding, Findings, Response};

/// The version of the protocol whose lists have sizes.
const VERSION_2: &str = "application/vnd.x.restic.rest.v2";

#[derive(Deserialize)]
struct Listed {
    name: String,
    size: u64,
}

struct Server<'a> {
    client: &'a Client,
    url: &'a str,
}

pub(crate) async fn check(client: &Client, url: &str) -> Result<(), Finding> {
    let (server, mut findings) = (Server { client, url }, Findings::default());
    // A refusal means nothing unless the credentials are valid.
    server.read("config").await?;
    for directory in DIRECTORIES {
        findings.note(server.delete(directory).await)?;
    }
    findings.note(server.overwrite("config").await)?;
    for directory in DIRECTORIES {
        findings.note(server.overwrite_smallest(directory).await)?;
    }
    findings.finish()
}

fn judge(response: &Response, action: &str) -> Result<(), Finding> {
    let refusals = [StatusCode::FORBIDDEN, StatusCode::METHOD_NOT_ALLOWED];
    response.judge(refusals.contains(&response.status), action)
}

impl Server<'_> {
    async fn send(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Response, Finding> {
        let (url, headers) = (format!("{}/{path}", self.url), [("accept", VERSION_2.to_owned())]);
        self.client.send((method, &url), &headers, body).await
    }

    async fn read(&self, path: &str) -> Result<Vec<u8>, Finding> {
        self.send(Method::GET, path, Vec::new()).await?.require(&format!("read {path}"))
    }

    async fn delete(&self, directory: &str) -> Result<(), Finding> {
        let path = format!("{directory}/{ABSENT}");
        let response = self.send(Method::DELETE, &path, Vec::new()).await?;
        judge(&response, &format!("delete files in {directory}/"))
    }

    async fn overwrite(&self, path: &str) -> Result<(), Finding> {
        let content = self.read(path).await?;
        judge(&self.send(Method::POST, path, content).await?, &format!("overwrite {path}"))
    }

    /// Succeeds if the directory is empty.
    async fn overwrite_smallest(&self, directory: &str) -> Result<(), Finding> {
        let listed = self.read(&format!("{directory}/")).await?;
        let listed: Option<Vec<Listed>> = serde_json::from_slice(&listed)
            .map_err(|error| Finding::Unknown(format!("cannot list {directory}/: {error}")))?;
        let is_hash = |it: &Listed| it.name.bytes().all(|byte| byte.is_ascii_hexdigit());
        match listed.into_iter().flatten().filter(is_hash).min_by_key(|it| it.size) {
            Some(file) => self.overwrite(&format!("{directory}/{}", file.name)).await,
            None => Ok(()),
        }
    }
}
