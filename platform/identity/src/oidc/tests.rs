//! Runs the flows against a provider that returns whatever a test prepares.

use std::time::{SystemTime, UNIX_EPOCH};

use ring::hmac;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;
use crate::api::SsoSettings;

const SECRET: &str = "the client's secret";

/// Starts a provider whose token endpoint returns `granted(issuer)`.
async fn provider(granted: impl FnOnce(&str) -> Value) -> Provider {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let issuer = format!("http://{}", listener.local_addr().expect("an address"));
    let metadata = json!({
        "issuer": issuer, "authorization_endpoint": format!("{issuer}/auth"), "jwks_uri": format!("{issuer}/keys"),
        "token_endpoint": format!("{issuer}/token"), "userinfo_endpoint": format!("{issuer}/me"),
        "response_types_supported": ["code"], "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": ["HS256"], "scopes_supported": ["openid", "email", "groups"],
    });
    let granted = granted(&issuer);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = vec![0; 8192];
            let length = stream.read(&mut request).await.expect("a request");
            let body = match String::from_utf8_lossy(&request[..length]).split(' ').nth(1) {
                Some("/keys") => json!({"keys": []}),
                Some("/token") => granted.clone(),
                Some("/me") => json!({"sub": "1", "email": "other@example.org", "groups": ["dev"]}),
                _ => metadata.clone(),
            };
            let status = if body.get("error").is_some() { 400 } else { 200 };
            let head = format!(
                "HTTP/1.1 {status} X\r\nContent-Type: application/json\r\nConnection: close"
            );
            stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.expect("sent");
            stream.shutdown().await.expect("closed");
            let _ = stream.read_to_end(&mut request).await;
        }
    });
    let sso = SsoSettings { issuer, client_id: "c".into(), ..SsoSettings::default() }.stored();
    // The master needs futures that can move between threads.
    tokio::spawn(Provider::discover(sso, Some(SECRET.into())))
        .await
        .expect("no panic")
        .expect("discovered")
}

fn sign(key: &str, header: &Value, claims: &Value) -> String {
    let signed =
        [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()), signed.as_bytes());
    format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(tag))
}

/// Signs in with an ID token that has one claim changed.
async fn finish(key: &str, (claim, value): (&str, Value)) -> Result<User, OidcError> {
    let provider = provider(|issuer| {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs();
        let mut claims = json!({
            "iss": issuer, "aud": "c", "sub": "1", "iat": now, "exp": now + 3600, "nonce": "n",
            "email": "ann@example.org",
        });
        claims[claim] = value;
        let token = sign(key, &json!({"alg": "HS256"}), &claims);
        json!({"access_token": "a", "token_type": "bearer", "id_token": token})
    });
    let provider = provider.await;
    let (code, redirect_uri) = ("code".into(), "http://127.0.0.1/".into());
    let finish = Finish { code, redirect_uri, nonce: "n".into(), verifier: "v".into() };
    tokio::spawn(async move { provider.finish(finish).await }).await.expect("no panic")
}

#[tokio::test]
async fn groups_come_from_the_id_token_or_else_from_the_user_info() {
    let user =
        |group: &str| Ok(User { name: "ann@example.org".into(), groups: vec![group.into()] });
    assert_eq!(finish(SECRET, ("groups", json!(["ops"]))).await, user("ops"));
    assert_eq!(finish(SECRET, ("email_verified", json!(true))).await, user("dev"));
}

#[tokio::test]
async fn an_id_token_that_proves_nothing_is_rejected() {
    let changes = [
        ("iss", json!("https://other.example.org")),
        ("aud", json!("other")),
        ("exp", json!(1)),
        ("nonce", json!("other")),
        ("email_verified", json!(false)),
        ("email_verified", json!("false")),
        ("exp", Value::Null),
        ("nonce", Value::Null),
        ("aud", json!([])),
        ("sub", json!("not that of the user info")),
    ];
    for (claim, value) in changes {
        assert!(
            matches!(finish(SECRET, (claim, value)).await, Err(OidcError::Rejected(_))),
            "{claim}"
        );
    }
    finish("another key", ("sub", json!("1"))).await.expect_err("a wrong signature");
}

#[tokio::test]
async fn a_poll_asks_once() {
    for (error, expected) in [
        ("authorization_pending", Some(Progress::Pending)),
        ("slow_down", Some(Progress::SlowDown)),
        ("access_denied", None),
    ] {
        let provider = provider(|_| json!({"error": error})).await;
        let polled = tokio::spawn(async move {
            provider.start_device().await.expect_err("no such endpoint");
            provider.poll("code").await
        });
        assert_eq!(polled.await.expect("no panic").ok(), expected, "{error}");
    }
}

#[tokio::test]
async fn the_authorization_uses_pkce_and_the_supported_scopes() {
    let started = provider(|_| Value::Null).await.start("http://127.0.0.1/").expect("started");
    assert!(
        started.url.contains("code_challenge_method=S256")
            && !started.url.contains(&started.verifier)
    );
    assert!(started.url.contains("scope=openid+email+groups&"), "{}", started.url);
    assert!(require_tls("http://id.example.org").is_err() && require_tls("http://[::1]:1").is_ok());
}

fn expected<'a>(algorithms: &'a [String], keys: &'a [Value]) -> Expected<'a> {
    let client_secret = Some(SECRET);
    Expected {
        issuer: "i",
        client_id: "c",
        client_secret,
        algorithms,
        keys,
        nonce: None,
        now_seconds: 99.0,
    }
}

/// The keys and signatures were generated with the `crypto` module of Node.js.
#[test]
fn every_algorithm_accepts_only_the_signed_claims() {
    let golden: Value =
        serde_json::from_str(include_str!("../../tests/golden/id-tokens.json")).expect("JSON");
    let keys = golden["keys"].as_array().expect("keys");
    let forged = BASE64_URL_SAFE_NO_PAD.encode(r#"{"iss":"i","aud":"c","sub":"2","exp":100}"#);
    for (algorithm, token) in golden["tokens"].as_object().expect("tokens") {
        let token = token.as_str().expect("text");
        let valid = expected(std::slice::from_ref(algorithm), keys);
        assert_eq!(valid.validate(token).expect(algorithm)["sub"], "1");
        let claims = token.split('.').nth(1).expect("claims");
        let unsigned = Err("no key verifies its signature");
        assert_eq!(valid.validate(&token.replace(claims, &forged)), unsigned, "{algorithm}");
        assert_eq!(Expected { keys: &[], client_secret: None, ..valid }.validate(token), unsigned);
        assert_eq!(expected(&[], keys).validate(token), Err("unannounced algorithm"));
    }
}

#[test]
fn unsigned_tokens_and_other_kinds_of_token_are_rejected() {
    let algorithms = ["HS256", "none"].map(String::from);
    let expected = expected(&algorithms, &[]);
    let token =
        |header| sign(SECRET, &header, &json!({"iss": "i", "aud": "c", "sub": "1", "exp": 100}));
    expected.validate(&token(json!({"alg": "HS256", "typ": "JWT"}))).expect("valid");
    for invalid in [
        token(json!({"alg": "none"})).trim_end_matches(|last| last != '.'),
        &token(json!({"alg": "HS256", "typ": "at+jwt"})),
        &token(json!({"alg": "HS256", "crit": ["b64"]})),
        &token(json!([])),
        "..",
        "",
    ] {
        expected.validate(invalid).expect_err(invalid);
    }
}
