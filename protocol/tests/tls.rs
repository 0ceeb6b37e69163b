//! Tests TLS handshakes, certificate verification and reloading over loopback.

use std::path::{Path, PathBuf};

use protocol::tls::{Tls, TlsFlags, Trust};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::rustls::pki_types::ServerName;

/// Writes a self-signed certificate for `name` and its key.
fn certificate(dir: &Path, name: &str) -> (PathBuf, PathBuf) {
    let generated = rcgen::generate_simple_self_signed([name.to_owned()]).expect("a certificate");
    let (certificate, key) = (dir.join(format!("{name}.pem")), dir.join(format!("{name}.key")));
    std::fs::write(&certificate, generated.cert.pem()).expect("written");
    std::fs::write(&key, generated.signing_key.serialize_pem()).expect("written");
    (certificate, key)
}

fn flags(certificate: &Path, key: &Path, allows_plaintext: bool) -> TlsFlags {
    TlsFlags {
        ssl_cert_file: Some(certificate.to_owned()),
        ssl_key_file: Some(key.to_owned()),
        ssl_ca_file: Some(certificate.to_owned()),
        ssl_support_downgrade: allows_plaintext,
        ..TlsFlags::default()
    }
}

/// Echoes one byte of each connection that is accepted.
async fn serve(tls: Tls) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let tls = tls.clone();
            tokio::spawn(async move {
                let Ok(mut stream) = tls.accept(stream).await else { return };
                if let Ok(byte) = stream.read_u8().await {
                    let _ = stream.write_u8(byte).await;
                    let _ = stream.shutdown().await;
                }
            });
        }
    });
    address
}

async fn echo_plaintext(address: &str) -> Option<u8> {
    let mut stream = TcpStream::connect(address).await.expect("connected");
    stream.write_u8(b'x').await.expect("written");
    stream.read_u8().await.ok()
}

async fn echo_tls(address: &str, trust: &Trust) -> Option<u8> {
    let stream = TcpStream::connect(address).await.expect("connected");
    let name = ServerName::try_from("127.0.0.1").expect("a name");
    let mut stream = trust.connector.connect(name, stream).await.ok()?;
    stream.write_u8(b'x').await.ok()?;
    stream.read_u8().await.ok()
}

#[tokio::test]
async fn plaintext_is_accepted_only_with_downgrade() {
    let dir = tempfile::tempdir().expect("a directory");
    let (certificate, key) = certificate(dir.path(), "127.0.0.1");
    let trust = Trust::load(Some(&certificate), None).expect("trusted");
    for allows_plaintext in [false, true] {
        let tls = Tls::load(&flags(&certificate, &key, allows_plaintext));
        let address = serve(tls.expect("loaded").expect("enabled")).await;
        assert_eq!(echo_tls(&address, &trust).await, Some(b'x'));
        assert_eq!(echo_plaintext(&address).await, allows_plaintext.then_some(b'x'));
    }
}

#[tokio::test]
async fn unknown_issuers_and_wrong_names_are_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    let (ours, key) = certificate(dir.path(), "127.0.0.1");
    let (theirs, their_key) = certificate(dir.path(), "elsewhere.example");
    let tls = Tls::load(&flags(&ours, &key, false)).expect("loaded").expect("enabled");
    let address = serve(tls).await;
    for trusted in [Some(theirs.as_path()), None] {
        let trust = Trust::load(trusted, None).expect("trusted");
        assert_eq!(echo_tls(&address, &trust).await, None);
    }
    let tls = Tls::load(&flags(&theirs, &their_key, false)).expect("loaded").expect("enabled");
    let trust = Trust::load(Some(&theirs), None).expect("trusted");
    assert_eq!(echo_tls(&serve(tls).await, &trust).await, None, "it is another name");
}

#[tokio::test]
async fn client_certificates_can_be_required() {
    let dir = tempfile::tempdir().expect("a directory");
    let (ours, key) = certificate(dir.path(), "127.0.0.1");
    let (theirs, their_key) = certificate(dir.path(), "elsewhere.example");
    let flags = flags(&ours, &key, false);
    let own = |certificate, key| Some::<(&Path, &Path)>((certificate, key));
    for flags in [
        TlsFlags { ssl_require_client_cert: true, ..flags.clone() },
        TlsFlags { ssl_require_cert: true, ..flags },
    ] {
        let address = serve(Tls::load(&flags).expect("loaded").expect("enabled")).await;
        for (own, expected) in
            [(None, None), (own(&theirs, &their_key), None), (own(&ours, &key), Some(b'x'))]
        {
            let trust = Trust::load(Some(&ours), own).expect("trusted");
            assert_eq!(echo_tls(&address, &trust).await, expected, "{own:?}");
        }
    }
}

#[test]
fn tls_requires_a_certificate() {
    let nameless = |flags: TlsFlags| Tls::load(&flags).expect_err("no certificate").to_string();
    let words = "TLS requires --ssl-cert-file and --ssl-key-file";
    assert_eq!(nameless(TlsFlags { ssl_require_client_cert: true, ..TlsFlags::default() }), words);
    assert_eq!(nameless(TlsFlags { ssl_enabled: Some(true), ..TlsFlags::default() }), words);
    let missing = flags(Path::new("missing"), Path::new("missing"), false);
    let off = TlsFlags { ssl_enabled: Some(false), ..missing };
    assert!(Tls::load(&off).expect("nothing to read").is_none());
}

#[test]
fn errors_name_the_invalid_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let (certificate, key) = certificate(dir.path(), "127.0.0.1");
    let (_, other_key) = self::certificate(dir.path(), "elsewhere.example");
    let check = |flags: &TlsFlags, expected: &str| {
        let error = Tls::load(flags).expect_err("invalid").to_string();
        assert_eq!(error.replace(&*dir.path().to_string_lossy(), "DIR"), expected);
    };
    let missing = dir.path().join("missing");
    check(&flags(&missing, &key, false), "cannot read a certificate in DIR/missing");
    check(&flags(&certificate, &missing, false), "cannot read a private key in DIR/missing");
    check(&flags(&key, &key, false), "cannot read a certificate in DIR/127.0.0.1.key");
    let mismatch = "cannot use the certificate in DIR/127.0.0.1.pem";
    check(&flags(&certificate, &other_key, false), mismatch);
    assert!(Tls::load(&TlsFlags::default()).expect("nothing to read").is_none());
}

/// Writes a self-signed CA certificate, as `openssl req -x509` does, and returns flags that use it.
fn self_signed_ca(dir: &Path, names: &[&str], expiry_year: i32) -> TlsFlags {
    let names: Vec<_> = names.iter().map(ToString::to_string).collect();
    let mut params = rcgen::CertificateParams::new(names).expect("names");
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.not_after = rcgen::date_time_ymd(expiry_year, 2, 3);
    let pair = rcgen::KeyPair::generate().expect("a key");
    let (certificate, key) = (dir.join("ca.pem"), dir.join("ca.key"));
    std::fs::write(&certificate, params.self_signed(&pair).expect("signed").pem())
        .expect("written");
    std::fs::write(&key, pair.serialize_pem()).expect("written");
    TlsFlags { ssl_require_client_cert: true, ..flags(&certificate, &key, false) }
}

fn load(flags: &TlsFlags) -> Tls {
    Tls::load(flags).expect("loaded").expect("enabled")
}

#[tokio::test]
async fn a_trusted_ca_certificate_is_a_valid_leaf_if_name_and_dates_match() {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, year, expected) in
        [("127.0.0.1", 2999, Some(b'x')), ("other", 2999, None), ("127.0.0.1", 2001, None)]
    {
        let tls = load(&self_signed_ca(dir.path(), &[name], year));
        assert_eq!(
            echo_tls(&serve(tls.clone()).await, &tls.trust()).await,
            expected,
            "{name} {year}"
        );
    }
}

#[tokio::test]
async fn a_reload_replaces_the_certificate_and_the_ca_directory() {
    let dir = tempfile::tempdir().expect("a directory");
    let issue = || {
        let flags = self_signed_ca(dir.path(), &["127.0.0.1"], 2999);
        load(&TlsFlags { ssl_ca_file: None, ssl_ca_dir: Some(dir.path().to_owned()), ..flags })
    };
    let (tls, next) = (issue(), issue());
    let (address, old_trust) = (serve(tls.clone()).await, tls.trust());
    assert_eq!(echo_tls(&address, &next.trust()).await, None);
    tls.replace(&next);
    assert_eq!(echo_tls(&address, &next.trust()).await, Some(b'x'));
    assert_eq!(echo_tls(&address, &old_trust).await, None);
}

#[test]
fn certificate_defects_are_explained() {
    let dir = tempfile::tempdir().expect("a directory");
    let warning = |names: &[&str], year| {
        let info = load(&self_signed_ca(dir.path(), names, year)).certificate().expect("parsed");
        info.warning(std::time::SystemTime::now()).unwrap_or_default()
    };
    assert_eq!(warning(&["host"], 2999), "");
    assert!(warning(&["host"], 2001).contains("expired at 2001-02-03T00:00:00Z"));
    assert!(warning(&[], 2999).contains("no subjectAltName"));
}
