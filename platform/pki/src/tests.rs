//! Certificates across rotations, tokens, and whom a certificate authenticates.

use std::sync::Arc;
use std::time::Duration;

use rcgen::{KeyPair, PublicKeyData};
use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::ServerCertVerifier;
use tokio_rustls::rustls::pki_types::{ServerName, UnixTime};

use super::*;

const NOW: Time = Time(1_800_000_000_000);
const LIFETIME_MS: u64 = 600_000;

fn subject(name: &str, role: Role, ip: &str) -> Subject {
    let ip = ip.parse().expect("an address");
    Subject { name: name.into(), role, ip, alt_names: Vec::new() }
}

fn issue(authority: &Authority, subject: &Subject) -> String {
    let key = KeyPair::generate().expect("a key").subject_public_key_info();
    authority.issue(subject, &key, NOW).expect("a certificate")
}

fn authority() -> Authority {
    Authority::generate(LIFETIME_MS, NOW).expect("a CA")
}

#[test]
fn a_node_follows_any_number_of_rotations_but_no_other_cluster() {
    let first = authority();
    let last = (0..12).fold(first.clone(), |it, _| it.rotate(LIFETIME_MS, NOW).expect("a CA"));
    let leaf = issue(&last, &subject("m", Role::Master, "10.0.0.1"));
    assert!(!verifies(&first, &leaf, "m", NOW));
    let link = lineage::newest(&first.certificate, &last.chain).expect("a link");
    assert!(verifies(&Authority { certificate: link.into(), ..first.clone() }, &leaf, "m", NOW));
    assert!(are_related(&first.certificate, &last.chain));

    let stranger = authority().certificate;
    assert_eq!(lineage::newest(&stranger, &last.chain), None);
    assert!(!are_related(&stranger, &last.chain));
    // A node's certificate is signed by the CA too.
    let node = issue(&first, &subject("a", Role::Agent, "10.0.0.2"));
    assert_eq!(lineage::newest(&first.certificate, &node), None);
}

fn verifies(trusted: &Authority, chain: &str, name: &str, at: Time) -> bool {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(pem_certificates(&trusted.certificate));
    let verifier = WebPkiServerVerifier::builder_with_provider(
        Arc::new(roots),
        Arc::new(http_client::tls::provider()),
    );
    let (chain, name) = (pem_certificates(chain), ServerName::try_from(name).expect("a name"));
    let at = UnixTime::since_unix_epoch(Duration::from_millis(at.0));
    verifier
        .build()
        .expect("a verifier")
        .verify_server_cert(&chain[0], &chain[1..], &name, &[], at)
        .is_ok()
}

#[test]
fn a_certificate_describes_its_node() {
    let (authority, alt_names) = (authority(), vec!["lb.example.org".into(), "::1".into()]);
    let node = Subject { alt_names, ..subject("m1", Role::Master, "10.0.0.1") };
    let chain = issue(&authority, &node);
    let leaf = Leaf::from_pem(&chain).expect("a leaf");
    assert_eq!((Subject::named_by(&leaf), leaf.generation), (Some(node), 1));
    assert_eq!(Peer::parse(&leaf.peer.clone().expect("a peer").to_string()), leaf.peer);
    for (name, expected) in
        [("10.0.0.1", true), ("m1", true), ("lb.example.org", true), ("m2", false)]
    {
        assert_eq!(verifies(&authority, &chain, name, NOW), expected, "{name}");
    }
    assert!(!verifies(&authority, &chain, "m1", NOW.after_ms(LIFETIME_MS + 1000)));
    assert!(!leaf.is_due(1, NOW.after_ms(LIFETIME_MS / 2 - 1)));
    assert!(leaf.is_due(1, NOW.after_ms(LIFETIME_MS / 2)) && leaf.is_due(2, NOW));
    assert!(leaf.is_due(1, Time(NOW.0 - 3_600_000)), "it was issued by a clock that was ahead");
    assert_eq!(Leaf::parse(&pem_certificates(&chain)[0][..100]), None);
}

#[test]
fn clients_that_trust_one_of_the_last_five_replaced_authorities_accept_the_newest() {
    let mut all = vec![authority()];
    for _ in 0..6 {
        all.insert(0, all[0].rotate(LIFETIME_MS, NOW).expect("a CA"));
    }
    let node = subject("a", Role::Agent, "10.0.0.2");
    let chain = issue(&all[0], &node);
    let accepted: Vec<_> = all.iter().map(|it| verifies(it, &chain, "a", NOW)).collect();
    assert_eq!(accepted, [true, true, true, true, true, true, false]);
    assert!(!verifies(&all[0], &issue(&all[1], &node), "a", NOW));
    assert!(!verifies(&authority(), &chain, "a", NOW));
}

#[test]
fn a_changed_or_incomplete_token_is_rejected() {
    let masters = vec!["10.0.0.1:5050".to_owned(), "[fd00::1]:5050".to_owned()];
    let token =
        JoinToken::generate(Role::Master, masters, Authority::hash(&authority().certificate));
    let text = token.reveal();
    assert_eq!(format!(" {text}\n").parse(), Ok(token.clone()));
    assert!(!format!("{token:?}").contains(&token.secret));
    for at in 0..text.len() {
        assert_eq!(text[..at].parse::<JoinToken>(), Err(TokenError));
        assert_eq!(
            format!("{}é{}", &text[..at], &text[at + 1..]).parse::<JoinToken>(),
            Err(TokenError)
        );
    }
}

#[test]
fn a_wrong_clock_is_named() {
    assert!(client::check_clock(100_000, 160_000, "m:1").is_ok());
    let error = client::check_clock(100_000, 400_000, "m:1").expect_err("too far");
    assert!(error.to_string().contains("300 seconds behind that of m:1"), "{error}");
}

#[test]
#[cfg(feature = "state")]
fn only_current_holders_are_identified() {
    use platform_state::Sealed;
    use platform_state::nodes::Command;

    let (first, mut state) = (authority(), platform_state::State::default());
    let run = |state: &mut platform_state::State, command: Command| {
        for event in state.decide(statemachine::Time(NOW.0), &command.into()).expect("accepted") {
            state.apply(statemachine::Time(NOW.0), &event);
        }
    };
    let install = |it: &Authority| Command::InstallAuthority {
        authority: it.to_stored(Sealed { key: 1, bytes: bytes::Bytes::new() }),
    };
    let present =
        |pem: &str| Presented::new(&pem_certificates(pem)[0], true).expect("a certificate");
    let node = subject("a", Role::Agent, "10.0.0.2");
    let (agent, namesake) = (present(&issue(&first, &node)), present(&issue(&first, &node)));
    let admin = present(&first.issue_administrator(NOW).expect("a certificate"));
    let later = NOW.after_ms(2 * LIFETIME_MS);
    run(&mut state, install(&first));
    assert!(
        agent.identify(&state.nodes, NOW).is_some()
            && agent.identify(&state.nodes, later).is_none()
    );

    let (name, record) = agent.leaf.node().expect("a node");
    let record = platform_state::nodes::Node { generation: 2, ..record };
    run(&mut state, Command::RecordCertificate { name: name.clone(), node: record });
    assert_eq!(agent.identify(&state.nodes, later).map(Peer::principal).as_deref(), Some("node:a"));
    assert_eq!(namesake.identify(&state.nodes, NOW), None);
    assert_eq!(Presented { is_trusted: false, ..agent.clone() }.identify(&state.nodes, NOW), None);

    assert_eq!(admin.identify(&state.nodes, later), None);
    run(&mut state, install(&first.rotate(LIFETIME_MS, NOW).expect("a CA")));
    assert_eq!(admin.identify(&state.nodes, NOW), Some(&Peer::User("admin".into())));
    run(&mut state, Command::RetireAuthorities {});
    assert_eq!(admin.identify(&state.nodes, NOW), None);

    run(&mut state, Command::RemoveNode { name, next: None });
    assert_eq!(agent.identify(&state.nodes, NOW), None);
}

#[test]
fn a_master_renews_its_own_certificates_when_no_leader_has() {
    let temporary = tempfile::tempdir().expect("a directory");
    let (dir, authority) = (NodeDir::new(temporary.path().join("node")), authority());
    let node = subject("m", Role::Master, "10.0.0.1");
    dir.create().expect("created");
    dir.adopt(&authority, &authority.certificate, &node, NOW).expect("stored");
    let read = || {
        let admin = std::fs::read_to_string(dir.administrator_file()).expect("a file");
        (dir.certificate().expect("a file"), admin)
    };
    let before = read();
    dir.renew_locally(NOW.after_ms(LIFETIME_MS / 4)).expect("checked");
    assert_eq!(read(), before);
    let later = NOW.after_ms(10 * LIFETIME_MS);
    dir.renew_locally(later).expect("renewed");
    let after = read();
    assert!(verifies(&authority, &after.0, "m", later) && after.1 != before.1);
    let key = |pem: &str| Leaf::from_pem(pem).expect("a leaf").key;
    assert_eq!((key(&after.0), dir.subject().expect("a node")), (key(&before.0), node));
}
