//! Connects with each policy to a server whose certificate names only `agent.test`.

use std::sync::Arc;

use rcgen::KeyPair;
use tokio::net::TcpListener;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring::sign::any_supported_type;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::tls::{AnyServer, Policy};

async fn serve(has_its_key: bool) -> (String, CertificateDer<'static>) {
    let own = rcgen::generate_simple_self_signed(["agent.test".to_owned()]).expect("a certificate");
    let certificate = own.cert.der().clone();
    let key = if has_its_key { own.signing_key } else { KeyPair::generate().expect("a key") };
    let key = any_supported_type(&PrivateKeyDer::Pkcs8(key.serialize_der().into())).expect("a key");
    let pair = SingleCertAndKey::from(CertifiedKey::new(vec![certificate.clone()], key));
    let config = ServerConfig::builder_with_provider(crate::tls::provider().into())
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(pair));
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let _ = acceptor.accept(stream).await;
        }
    });
    (address, certificate)
}

async fn accepts(policy: Policy, address: &str, hostname: Option<&str>) -> bool {
    let connector = TlsConnector::from(Arc::new(policy.config()));
    crate::connect(address, hostname, Some(&connector)).await.is_ok()
}

#[tokio::test]
async fn a_verified_server_needs_a_trusted_ca_and_a_matching_name() {
    let (address, certificate) = serve(true).await;
    let own = || Policy::Roots(vec![certificate.clone()]);
    assert!(accepts(own(), &address, Some("agent.test")).await);
    assert!(!accepts(own(), &address, Some("other.test")).await);
    assert!(!accepts(own(), &address, None).await);
    assert!(!accepts(Policy::Roots(Vec::new()), &address, Some("agent.test")).await);
    assert!(!accepts(Policy::Public, &address, Some("agent.test")).await);
}

#[tokio::test]
async fn only_an_unchecked_server_may_lack_its_key() {
    for has_its_key in [true, false] {
        let (address, _) = serve(has_its_key).await;
        let with_key = Policy::Unverified(AnyServer::WithItsKey);
        assert_eq!(accepts(with_key, &address, None).await, has_its_key);
        assert!(accepts(Policy::Unverified(AnyServer::Unchecked), &address, None).await);
    }
}
