//! A scriptable HTTP server that records its requests.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::{ACCEPT, AUTHORIZATION, LOCATION};
use tokio::net::TcpListener;

/// One request.
#[derive(Debug, Clone)]
pub(crate) struct Asked {
    pub(crate) method: String,
    pub(crate) range: Option<String>,
    /// With its query.
    pub(crate) path: String,
    pub(crate) accept: String,
    pub(crate) authorization: Option<String>,
}

/// It serves until its test ends.
#[derive(Debug)]
pub(crate) struct Server {
    /// `host:port`
    pub(crate) address: String,
    asked: Arc<Mutex<Vec<Asked>>>,
}

impl Server {
    /// Serves on a free port of this address.
    pub(crate) async fn start(
        ip: &str,
        answer: impl Fn(&Asked) -> Response + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind((ip, 0)).await.expect("a port");
        let address = listener.local_addr().expect("an address").to_string();
        let asked = Arc::<Mutex<Vec<Asked>>>::default();
        let (answer, notes) = (Arc::new(answer), Arc::clone(&asked));
        let serve = move |request: Request| {
            let header = |name| Some(request.headers().get(name)?.to_str().ok()?.to_owned());
            let asked = Asked {
                method: request.method().to_string(),
                range: header(http::header::RANGE),
                path: request.uri().to_string(),
                accept: header(ACCEPT).unwrap_or_default(),
                authorization: header(AUTHORIZATION),
            };
            notes.lock().expect("notes").push(asked.clone());
            std::future::ready(answer(&asked))
        };
        tokio::spawn(axum::serve(listener, Router::new().fallback(serve)).into_future());
        Self { address, asked }
    }

    /// What it was asked since the last look.
    pub(crate) fn take_asked(&self) -> Vec<Asked> {
        std::mem::take(&mut self.asked.lock().expect("notes"))
    }
}

pub(crate) fn redirect(status: StatusCode, location: &str) -> Response {
    (status, [(LOCATION, location)]).into_response()
}
