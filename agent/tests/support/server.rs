//! A scriptable HTTP server that records its requests.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::{ACCEPT, AUTHORIZATION, LOCATION};
use tokio::net::TcpListener;

#[derive(Debug, Clone)]
pub(crate) struct RecordedRequest {
    pub(crate) method: String,
    pub(crate) range: Option<String>,
    /// Includes the query.
    pub(crate) path: String,
    pub(crate) accept: String,
    pub(crate) authorization: Option<String>,
}

/// A server that runs until the test ends.
#[derive(Debug)]
pub(crate) struct Server {
    /// `host:port`
    pub(crate) address: String,
    requests: Arc<Mutex<Vec<RecordedRequest>>>,
}

impl Server {
    /// Serves on a free port of this address.
    pub(crate) async fn start(
        ip: &str,
        handler: impl Fn(&RecordedRequest) -> Response + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind((ip, 0)).await.expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let requests = Arc::<Mutex<Vec<RecordedRequest>>>::default();
        let (handler, log) = (Arc::new(handler), Arc::clone(&requests));
        let serve = move |request: Request| {
            let header = |name| Some(request.headers().get(name)?.to_str().ok()?.to_owned());
            let received = RecordedRequest {
                method: request.method().to_string(),
                range: header(http::header::RANGE),
                path: request.uri().to_string(),
                accept: header(ACCEPT).unwrap_or_default(),
                authorization: header(AUTHORIZATION),
            };
            log.lock().expect("a lock").push(received.clone());
            std::future::ready(handler(&received))
        };
        tokio::spawn(axum::serve(listener, Router::new().fallback(serve)).into_future());
        Self { address, requests }
    }

    /// Returns the requests received since the previous call.
    pub(crate) fn take_requests(&self) -> Vec<RecordedRequest> {
        std::mem::take(&mut self.requests.lock().expect("a lock"))
    }
}

pub(crate) fn redirect(status: StatusCode, location: &str) -> Response {
    (status, [(LOCATION, location)]).into_response()
}
