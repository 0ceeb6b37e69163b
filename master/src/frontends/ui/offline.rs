//! Serves the web UI read-only from a journal copy.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use history::states::States;
use history::{Journal, JournalError, Past};
use http::request::Parts;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use protocol::access::Rights;
use protocol_server::exposure::Gate;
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

/// Serves the web UI for `journal`, whose last state is `newest`, to the clients that `gate` admits.
pub fn serve_journal(
    listener: TcpListener,
    gate: Gate,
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
            let (queries, admission) = (queries.clone(), gate.admit(&stream));
            let service = service_fn(move |request: Request<Incoming>| {
                let admitted =
                    admission.check(&request).map_err(|it| ApiError::Forbidden(it.into()));
                let (queries, parts) = (queries.clone(), request.into_parts().0);
                async move {
                    let response = match admitted {
                        Ok(()) => handle(&queries, &parts, end).await,
                        Err(error) => Err(error),
                    };
                    Ok::<_, Infallible>(assets::secure(response, &[]))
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
