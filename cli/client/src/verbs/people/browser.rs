//! The CLI's part of single sign-on: a redirect to the loopback interface, or the device flow.

use std::convert::Infallible;
use std::env;
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use clap::Args;
use http::{Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use identity::api::{Authorization, CreatedToken, Device, Finish, Poll, Polled, Start};
use protocol_server::http::query::parameter;
use routes::types::ErrorCode;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::client::{Leader, ServiceError};
use crate::say::say;

/// The port of the redirect URI that is registered at the provider.
pub(super) const CALLBACK_PORT: u16 = 5055;
/// How long the user has to sign in.
const TIMEOUT: Duration = Duration::from_secs(600);
/// By how much RFC 8628 lengthens the pause between two polls.
const SLOW_DOWN: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(super) struct SsoFlags {
    /// Use single sign-on: in this host's browser, or with a device code if it has none
    #[arg(long)]
    sso: bool,

    /// Use single sign-on with a code that is confirmed on any device
    #[arg(long)]
    device: bool,

    /// Port on 127.0.0.1 to which the provider redirects the browser; 0 selects a free one
    #[arg(long, value_name = "PORT", default_value_t = CALLBACK_PORT)]
    callback_port: u16,
}

impl SsoFlags {
    pub(super) fn is_set(&self) -> bool {
        self.sso || self.device
    }

    pub(super) async fn sign_in(&self, leader: &Leader) -> anyhow::Result<CreatedToken> {
        let browser = browser();
        let flow = async {
            if self.device || browser.is_none() {
                match leader.call(routes::START_DEVICE).await {
                    Ok(device) => return confirm(leader, device).await,
                    Err(error) if self.device || !is_rejection(&error) => return Err(error),
                    // The provider does not allow the device flow.
                    Err(_) => {}
                }
            }
            self.redirect(leader, browser.as_deref()).await
        };
        let session = timeout(TIMEOUT, Box::pin(flow)).await;
        let session = session.context("the sign-in was not completed in time")??;
        // The leader notes there what the session lacks.
        if !session.info.description.is_empty() {
            say(&format!("warning: {}", session.info.description));
        }
        Ok(session)
    }

    async fn redirect(
        &self,
        leader: &Leader,
        browser: Option<&str>,
    ) -> anyhow::Result<CreatedToken> {
        let port = self.callback_port;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
        let listener = listener.with_context(|| {
            format!("cannot listen on 127.0.0.1:{port} (use --callback-port or --device)")
        })?;
        let redirect_uri = format!("http://{}/callback", listener.local_addr()?);
        let start = Start { redirect_uri: redirect_uri.clone() };
        let Authorization { url, state, nonce, verifier } =
            leader.call(routes::START_SSO.with(&start)).await?;
        say(&format!("to sign in, open {url}"));
        if let Some(browser) = browser {
            // The user can still open the URL.
            let _ =
                Command::new(browser).arg(&url).stdin(Stdio::null()).stdout(Stdio::null()).spawn();
        }
        let query = callback(&listener, &state).await?;
        let Some(code) = parameter(&query, "code") else {
            let cause =
                parameter(&query, "error_description").or_else(|| parameter(&query, "error"));
            bail!("the provider returned no code: {}", cause.unwrap_or_default());
        };
        leader.call(routes::FINISH_SSO.with(&Finish { code, redirect_uri, nonce, verifier })).await
    }
}

fn is_rejection(error: &anyhow::Error) -> bool {
    ServiceError::has(error, ErrorCode::Forbidden)
}

/// Returns the program that opens a URL, if this host has a browser.
fn browser() -> Option<String> {
    let variable = |name: &str| env::var(name).ok().filter(|it| !it.is_empty());
    variable("BROWSER").or_else(|| {
        if cfg!(target_os = "macos") {
            return variable("SSH_CONNECTION").is_none().then(|| "open".into());
        }
        variable("DISPLAY").or_else(|| variable("WAYLAND_DISPLAY")).map(|_| "xdg-open".into())
    })
}

async fn confirm(leader: &Leader, device: Device) -> anyhow::Result<CreatedToken> {
    say(&format!("to sign in, open {} and confirm the code {}", device.url, device.user_code));
    let mut pause = Duration::from_secs(device.interval_seconds.clamp(1, 60));
    let poll = Poll { device_code: device.device_code };
    loop {
        sleep(pause).await;
        match leader.call(routes::POLL_DEVICE.with(&poll)).await? {
            Polled { session: Some(session), .. } => return Ok(session),
            Polled { slow_down: true, .. } => pause += SLOW_DOWN,
            Polled { .. } => {}
        }
    }
}

/// Serves the browser until a request has this `state`, and returns that request's query.
async fn callback(listener: &TcpListener, state: &str) -> anyhow::Result<String> {
    let (sender, mut queries) = mpsc::channel(1);
    loop {
        let stream = tokio::select! {
            accepted = listener.accept() => accepted?.0,
            Some(query) = queries.recv() => return Ok(query),
        };
        let (sender, state) = (sender.clone(), state.to_owned());
        let respond = service_fn(move |request: Request<Incoming>| {
            let query = request.uri().query().unwrap_or_default();
            let is_expected = parameter(query, "state").is_some_and(|it| it == state);
            let (status, text) = if is_expected && sender.try_send(query.to_owned()).is_ok() {
                (StatusCode::OK, "You can close this page and return to the terminal.")
            } else {
                (
                    StatusCode::NOT_FOUND,
                    "This request does not belong to the running `mesolith login`.",
                )
            };
            let mut response = Response::new(Full::new(Bytes::from(text)));
            *response.status_mut() = status;
            std::future::ready(Ok::<_, Infallible>(response))
        });
        tokio::spawn(
            http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), respond),
        );
    }
}
