//! Runs the flows against a provider that returns whatever a test prepares.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use platform_state::people::Addresses;
use ring::hmac;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::api::SsoSettings;

const SECRET: &str = "the client's secret";

/// A request's head and body.
async fn receive(stream: &mut TcpStream) -> String {
    let mut request = String::new();
    loop {
        let mut bytes = [0; 4096];
        let length = stream.read(&mut bytes).await.expect("a request");
        request.push_str(&String::from_utf8_lossy(&bytes[..length]));
        let is_complete = request.split_once("\r\n\r\n").is_some_and(|(head, body)| {
            let length = head.lines().find_map(|it| it.strip_prefix("content-length: "));
            length.is_none_or(|it| it == body.len().to_string())
        });
        if is_complete || length == 0 {
            return request;
        }
    }
}

/// Starts a provider that answers at its endpoints with `respond(issuer, path, request)`.
async fn provider(respond: impl Fn(&str, &str, &str) -> Value + Send + 'static) -> Provider {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let issuer = format!("http://{}", listener.local_addr().expect("an address"));
    let metadata = json!({
        "issuer": issuer, "authorization_endpoint": format!("{issuer}/auth"), "jwks_uri": format!("{issuer}/keys"),
        "token_endpoint": format!("{issuer}/token"), "userinfo_endpoint": format!("{issuer}/me"),
        "device_authorization_endpoint": format!("{issuer}/device"),
        "response_types_supported": ["code"], "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": ["HS256"], "scopes_supported": ["openid", "email", "groups"],
    });
    let sso =
        SsoSettings { issuer: issuer.clone(), client_id: "c".into(), ..SsoSettings::default() };
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let request = receive(&mut stream).await;
            let body = match request.split(' ').nth(1) {
                // As Authentik does without a signing key.
                Some("/keys") => json!({}),
                Some(path @ ("/token" | "/me" | "/device")) => respond(&issuer, path, &request),
                _ => metadata.clone(),
            };
            let status = if body.get("error").is_some() { 400 } else { 200 };
            let head = format!(
                "HTTP/1.1 {status} X\r\nContent-Type: application/json\r\nConnection: close"
            );
            stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.expect("sent");
            stream.shutdown().await.expect("closed");
        }
    });
    // The master needs futures that can move between threads.
    tokio::spawn(Provider::discover(sso.stored(), Some(SECRET.into())))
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

fn merged(mut claims: Value, changes: &Value) -> Value {
    for (claim, value) in changes.as_object().expect("an object") {
        claims[claim] = value.clone();
    }
    claims
}

/// Signs in with these changes to a valid ID token and to the user info.
async fn sign_in(
    key: &'static str,
    addresses: Addresses,
    token: Value,
    info: Value,
) -> Result<User, OidcError> {
    let provider = provider(move |issuer, path, _| {
        if path == "/me" {
            return merged(
                json!({"sub": "1", "groups": ["dev"], "updated_at": "2020-01-01T00:00:00Z"}),
                &info,
            );
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs();
        let claims = json!({
            "iss": issuer, "aud": "c", "sub": "1", "iat": now, "exp": now + 3600, "nonce": "n",
            "email": "ann@example.org", "email_verified": true,
        });
        let token = sign(key, &json!({"alg": "HS256"}), &merged(claims, &token));
        json!({"access_token": "a", "token_type": "bearer", "id_token": token})
    });
    let mut provider = provider.await;
    provider.sso.addresses = addresses;
    let (code, redirect_uri) = ("code".into(), "http://127.0.0.1/".into());
    let finish = Finish { code, redirect_uri, nonce: "n".into(), verifier: "v".into() };
    tokio::spawn(async move { provider.finish(finish).await }).await.expect("no panic")
}

/// Signs in with an ID token that has one claim changed.
async fn finish(key: &'static str, (claim, value): (&str, Value)) -> Result<User, OidcError> {
    sign_in(key, Addresses::Verified, json!({claim: value}), json!({})).await
}

#[tokio::test]
async fn groups_come_from_the_id_token_or_else_from_the_user_info() {
    let user = |group: Option<&str>| {
        let groups = group.map(|it| vec![it.into()]);
        Ok(User { subject: "1".into(), name: "ann@example.org".into(), groups })
    };
    assert_eq!(finish(SECRET, ("groups", json!(["ops"]))).await, user(Some("ops")));
    assert_eq!(finish(SECRET, ("groups", Value::Null)).await, user(Some("dev")));
    let overage = json!({"_claim_names": {"groups": "src1"}});
    assert_eq!(
        sign_in(SECRET, Addresses::Verified, overage, json!({"groups": null})).await,
        user(None)
    );
}

#[tokio::test]
async fn an_address_needs_the_verification_that_the_settings_require() {
    let (silent, other) = (json!({"email_verified": null, "groups": []}), "bob@example.org");
    for (token, info, accepted) in [
        (json!({"email_verified": "true"}), json!({}), [true, true]),
        (json!({"email_verified": null, "xms_edov": true}), json!({}), [true, true]),
        (silent.clone(), json!({"email": "Ann@example.org", "email_verified": true}), [true, true]),
        (silent.clone(), json!({"email": other, "email_verified": true}), [false, true]),
        (silent.clone(), json!({}), [false, true]),
        (silent, json!({"email_verified": false}), [false, false]),
        (json!({}), json!({"email_verified": "false"}), [false, false]),
        (json!({"email_verified": false}), json!({"email_verified": true}), [false, false]),
    ] {
        let settings = [Addresses::Verified, Addresses::Undisputed, Addresses::Any];
        for (addresses, accepted) in settings.into_iter().zip([accepted[0], accepted[1], true]) {
            let result = sign_in(SECRET, addresses, token.clone(), info.clone()).await;
            assert_eq!(result.is_ok(), accepted, "{addresses:?} {token} {info}");
            assert!(
                result.err().is_none_or(|it| it.to_string().contains("--trust-unverified-email"))
            );
        }
    }
}

#[tokio::test]
async fn the_device_flow_adapts_to_what_a_provider_requires() {
    for (needs_header, needs_pkce) in [(false, false), (false, true), (true, false), (true, true)] {
        let provider = provider(move |issuer, path, request| {
            let body = request.rsplit("\r\n").next().unwrap_or_default();
            let form: BTreeMap<_, _> =
                form_urlencoded::parse(body.as_bytes()).into_owned().collect();
            let field = |name: &str| form.get(name).cloned().unwrap_or_default();
            // The code is the challenge, so that the provider needs no state.
            let code = |challenge: String| format!("code.{challenge}");
            if path == "/token" {
                let expected = code(form.get("code_verifier").map_or_default(|it| challenge(it)));
                let is_valid = field("device_code") == expected;
                return json!({"error": if is_valid { "authorization_pending" } else { "invalid_grant" }});
            }
            let is_in_form = field("client_id") == "c" && field("client_secret") == SECRET;
            if request.contains("authorization: Basic") != needs_header
                || is_in_form == needs_header
            {
                json!({"error": "invalid_client"})
            } else if (field("code_challenge_method") == "S256") != needs_pkce {
                json!({"error": "invalid_request"})
            } else {
                let code = code(field("code_challenge"));
                json!({"device_code": code, "user_code": "u", "verification_uri": issuer, "expires_in": 60})
            }
        });
        let provider = provider.await;
        let device = provider.start_device().await.expect("started");
        assert_eq!(provider.poll(&device.device_code).await, Ok(Progress::Pending));
    }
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
        let provider = provider(move |_, _, _| json!({"error": error})).await;
        let polled = tokio::spawn(async move {
            provider.start_device().await.expect_err("it returns only errors");
            provider.poll("code").await
        });
        assert_eq!(polled.await.expect("no panic").ok(), expected, "{error}");
    }
}

#[tokio::test]
async fn the_authorization_uses_pkce_and_the_supported_scopes() {
    let started =
        provider(|_, _, _| Value::Null).await.start("http://127.0.0.1/").expect("started");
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
