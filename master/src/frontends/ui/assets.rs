//! Serves the embedded front end, which `npm run build` generates in `master/ui`.

use http::header::{
    CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, HeaderValue, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};
use http::request::Parts;
use http::{Method, Response};
use protocol_server::http::gzip;

use crate::frontends::http::body::{ApiError, Body, buffered, redirect};

const ASSETS: [(&str, &str, &[u8]); 5] = [
    ("/", "text/html; charset=utf-8", include_bytes!("../../../ui/dist/index.html.gz")),
    ("/ui/app.js", "text/javascript; charset=utf-8", include_bytes!("../../../ui/dist/app.js.gz")),
    ("/ui/app.css", "text/css; charset=utf-8", include_bytes!("../../../ui/dist/app.css.gz")),
    ("/ui/icon.svg", "image/svg+xml", include_bytes!("../../../ui/dist/icon.svg.gz")),
    (
        "/ui/licenses.txt",
        "text/plain; charset=utf-8",
        include_bytes!("../../../ui/dist/licenses.txt.gz"),
    ),
];
const ASSET_BYTES_MAX: usize = 4 << 20;
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; base-uri 'none'; \
    form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; connect-src 'self'";

pub(super) fn handle(parts: &Parts) -> Result<Response<Body>, ApiError> {
    if ["/ui", "/ui/", "/master/"].contains(&parts.uri.path()) {
        return Ok(redirect("/"));
    }
    let (_, media_type, content) =
        ASSETS.into_iter().find(|it| it.0 == parts.uri.path()).ok_or(ApiError::NotFound)?;
    if ![Method::GET, Method::HEAD].contains(&parts.method) {
        return Err(ApiError::MethodNotAllowed("GET", parts.method.to_string()));
    }
    if !gzip::is_accepted(&parts.headers) {
        let content = gzip::decompress(content, ASSET_BYTES_MAX);
        return Ok(buffered(
            media_type,
            content.map_err(|it| ApiError::Unavailable(it.to_string()))?,
        ));
    }
    let mut response = buffered(media_type, content);
    response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    Ok(response)
}

/// Adds the security headers. The page may probe `masters` when its own master stops responding.
pub(super) fn secure(
    response: Result<Response<Body>, ApiError>,
    masters: &[String],
) -> Response<Body> {
    let mut response = response.unwrap_or_else(ApiError::into_response);
    let is_source = |address: &&String| {
        address.chars().all(|it| it.is_ascii_alphanumeric() || ".-:".contains(it))
    };
    let policy = masters
        .iter()
        .filter(is_source)
        .fold(POLICY.to_owned(), |all, it| all + " " + it + "/health");
    let headers = response.headers_mut();
    headers.insert(
        CONTENT_SECURITY_POLICY,
        policy.parse().unwrap_or(HeaderValue::from_static(POLICY)),
    );
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("same-origin"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
