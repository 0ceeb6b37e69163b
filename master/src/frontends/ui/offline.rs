//! Serves the web UI read-only from a journal copy.

use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use history::states::States;
use history::{Journal, JournalError, Past};
use http::header::HOST;
use http::request::Parts;
use http::uri::Authority;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use protocol::access::Rights;
use query::{Source, Viewer};
use serde_json::json;
use statemachine::{LeaderSettings, Time};
use tokio::net::TcpListener;

use super::{assets, reads, workloads};
use crate::frontends::http::body::{self, ApiError, Body};
use crate::service::queries::Queries;

#[derive(Debug)]
struct JournalCopy(Arc<Journal>, States);

impl Source for JournalCopy {
    fn newest(&self) -> States {
        self.1.clone()
    }

    fn first(&self) -> u64 {
        self.0.first()
    }

    fn open(&self) -> Result<Arc<Journal>, JournalError> {
        Ok(self.0.clone())
    }
}

/// Serves the web UI for `journal`, whose last state is `newest`, without authentication.
pub fn serve_journal(
    listener: TcpListener,
    journal: Journal,
    newest: Past,
    settings: LeaderSettings,
) -> BoxFuture<'static, io::Result<()>> {
    Box::pin(async move {
        let newest = States::of(&journal, newest).map_err(io::Error::other)?;
        let end = newest.time;
        let queries = Queries::start(Box::new(JournalCopy(Arc::new(journal), newest)), settings);
        loop {
            let (stream, _) = listener.accept().await?;
            let queries = queries.clone();
            let service = service_fn(move |request: Request<Incoming>| {
                let (queries, parts) = (queries.clone(), request.into_parts().0);
                async move {
                    Ok::<_, Infallible>(assets::secure(handle(&queries, &parts, end).await, &[]))
                }
            });
            tokio::spawn(
                http1::Builder::new()
                    .timer(TokioTimer::new())
                    .serve_connection(TokioIo::new(stream), service),
            );
        }
    })
}

async fn handle(
    queries: &Arc<Queries>,
    parts: &Parts,
    end: Time,
) -> Result<Response<Body>, ApiError> {
    // Any other name could be a web site that rebinds its DNS record to this address.
    let authority = parts.headers.get(HOST).and_then(|it| Authority::try_from(it.as_bytes()).ok());
    let host = authority.as_ref().map_or("", Authority::host).trim_matches(['[', ']']);
    if host != "localhost" && host.parse::<IpAddr>().is_err() {
        return Err(ApiError::Forbidden("Open this page by IP address or as localhost".into()));
    }
    let Some(mut request) = reads::request(parts, Viewer::default()) else {
        return assets::handle(parts);
    };
    if request.endpoint == "status" {
        let status = json!({"version": env!("CARGO_PKG_VERSION"), "masters": [], "read_only": true, "now": end});
        return Ok(body::json(status.to_string()));
    }
    // By default, offer filters and delays are evaluated at the end of the journal and not at the wall clock.
    let is_workloads = request.endpoint.starts_with(workloads::PREFIX)
        || request.endpoint == workloads::CONDITIONS;
    if let Some(request) = Arc::get_mut(&mut request)
        .filter(|it| is_workloads || matches!(&*it.endpoint, "why-not" | "incidents"))
    {
        request.parameters.push(("at".into(), history::moment_text(end)));
    }
    if is_workloads {
        return workloads::from_journal(queries, parts, request, Rights::default()).await;
    }
    reads::handle(queries, parts, request).await
}
