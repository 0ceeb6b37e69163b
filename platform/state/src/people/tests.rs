use proptest::prelude::*;

use super::*;
use crate::{Rejection, namespaces};

#[derive(Default)]
struct Cluster {
    state: crate::State,
    now: Time,
    count: u32,
}

impl Cluster {
    fn run(&mut self, command: impl Into<crate::Command>) -> Result<(), Rejection> {
        for event in self.state.decide(self.now, &command.into())? {
            self.state.apply(self.now, &event);
        }
        Ok(())
    }

    fn next_id(&mut self) -> TokenId {
        self.count += 1;
        self.count.to_string().into()
    }

    /// Creates a token. Only `admin` and `sso:root` are administrators.
    fn create(
        &mut self,
        (creator, presented): (&str, Option<&TokenId>),
        principal: &str,
        seconds: u64,
    ) -> Result<TokenId, Rejection> {
        let id = self.next_id();
        let token = NewToken {
            id: id.clone(),
            hash: "hash".into(),
            principal: principal.into(),
            kind: Kind::Token,
            description: String::new(),
            lifetime_ms: seconds * 1000,
        };
        let (presented, is_administrator) =
            (presented.cloned(), matches!(creator, "admin" | "sso:root"));
        let (creator, has_password) = (creator.into(), presented.is_none());
        self.run(Command::CreateToken {
            token,
            creator,
            presented,
            has_password,
            is_administrator,
            records_issuers: true,
        })?;
        Ok(id)
    }

    fn configure(&mut self, issuer: &str, allowed: &[&str]) {
        let sso = Sso {
            issuer: issuer.into(),
            client_id: "c".into(),
            username_claim: "email".into(),
            groups_claim: "groups".into(),
            allowed_groups: allowed.iter().map(|it| (*it).to_owned()).collect(),
            session_ms: 60_000,
            ..Sso::default()
        };
        self.run(Command::ConfigureSso { sso: Some(sso.into()) }).expect("valid settings");
    }

    fn sign_in(&mut self, name: &str, groups: &[&str]) -> Result<TokenId, Rejection> {
        self.sign_in_as(name, name, Some(groups))
    }

    fn sign_in_as(
        &mut self,
        subject: &str,
        name: &str,
        groups: Option<&[&str]>,
    ) -> Result<TokenId, Rejection> {
        let (id, sso) = (self.next_id(), self.state.people.sso().cloned().unwrap_or_default());
        let groups = groups.map(|all| all.iter().map(|it| (*it).into()).collect());
        let user = User { subject: subject.into(), name: name.into(), groups };
        self.run(Command::SignIn { id: id.clone(), hash: "hash".into(), sso, user })?;
        Ok(id)
    }

    fn set_administrator(&mut self, member: &str, is_administrator: bool) {
        self.run(namespaces::Command::SetAdministrator { member: member.into(), is_administrator })
            .expect(member);
    }

    fn is_administrator(&self, session: &str) -> bool {
        self.state.namespaces.is_administrator(&self.token(session).principal, [""; 0])
    }

    fn token(&self, id: &str) -> &Token {
        self.state.people.token(id).expect("a token")
    }

    fn is_valid(&self, id: &str) -> bool {
        self.token(id).is_valid(self.now)
    }
}

#[test]
fn a_token_gives_no_more_than_its_creator_has() {
    let mut cluster = Cluster::default();
    let first = cluster.create(("admin", None), "ann", 60).expect("created");
    let child = cluster.create(("ann", Some(&first)), "ann", 3600).expect("created");
    let grandchild = cluster.create(("ann", Some(&child)), "ann", 10).expect("created");
    assert_eq!(cluster.token(&child).expires, Time(60_000));
    assert_eq!(cluster.token(&grandchild).expires, Time(10_000));
    cluster.create(("ann", Some(&first)), "bob", 10).expect_err("another principal");
    cluster.run(Command::RevokeTokens { ids: vec![first.clone()] }).expect("revoked");
    assert!(![&first, &child, &grandchild].iter().any(|it| cluster.is_valid(it)));
    cluster.create(("ann", Some(&first)), "ann", 10).expect_err("revoked");
}

#[test]
fn removing_an_administrator_revokes_the_tokens_that_it_can_have_created() {
    for member in ["sso:root", "group:ops"] {
        let mut cluster = Cluster::default();
        cluster.configure("issuer", &[]);
        cluster.set_administrator(member, true);
        let session = cluster.sign_in("root", &["ops"]).expect("signed in");
        let first = cluster.create(("sso:root", Some(&session)), "admin", 60).expect("created");
        let second = cluster.create(("admin", Some(&first)), "admin", 60).expect("created");
        let third = cluster.create(("admin", Some(&second)), "ci", 60).expect("created");
        let unrelated = cluster.create(("admin", None), "ci", 60).expect("created");
        cluster.set_administrator(member, false);
        let valid = [first, second, third, unrelated, session].map(|it| cluster.is_valid(&it));
        assert_eq!(valid, [false, false, false, true, true], "{member}");
    }
}

#[test]
fn leaving_the_group_of_administrators_revokes_the_created_tokens() {
    let mut cluster = Cluster::default();
    cluster.configure("issuer", &[]);
    cluster.set_administrator("group:ops", true);
    let session = cluster.sign_in("root", &["ops"]).expect("signed in");
    let created = cluster.create(("sso:root", Some(&session)), "admin", 60).expect("created");
    cluster.sign_in("root", &[]).expect("signed in");
    assert!(!cluster.is_valid(&created));
}

#[test]
fn a_member_loses_its_own_tokens_with_its_last_namespace() {
    let mut cluster = Cluster::default();
    for name in ["shop", "blog"] {
        let members = vec![("ann".into(), namespaces::Level::Operator)];
        let create = namespaces::Command::CreateNamespace { name: name.into(), members };
        cluster.run(create).expect("created");
    }
    let own = cluster.create(("ann", None), "ann", 60).expect("created");
    for (name, stays) in [("shop", true), ("blog", false)] {
        let (namespace, member) = (name.into(), "ann".into());
        cluster.run(namespaces::Command::SetMember { namespace, member, level: None }).expect(name);
        assert_eq!(cluster.is_valid(&own), stays, "{name}");
    }
}

#[test]
fn a_token_from_a_password_depends_on_it() {
    let mut cluster = Cluster::default();
    let own = cluster.create(("ann", None), "ann", 60).expect("created");
    let child = cluster.create(("ann", Some(&own)), "ann", 60).expect("created");
    let issued = cluster.create(("admin", None), "ci", 60).expect("created");
    assert_eq!(
        [own, child, issued].map(|it| cluster.token(&it).needs_credential),
        [true, true, false]
    );
}

#[test]
fn reserved_names_get_no_token() {
    let mut cluster = Cluster::default();
    for name in ["node:a", "sso:ann", "group:x", "", "-a", "a b", &"a".repeat(65)] {
        cluster.create(("admin", None), name, 60).expect_err(name);
    }
    cluster.create(("node:a", None), "node:a", 60).expect_err("a node");
    cluster.create(("admin", None), "ann", 0).expect_err("no lifetime");
    cluster.configure("https://a", &[]);
    let session = cluster.sign_in("admin", &[]).expect("signed in");
    assert_eq!(&*cluster.token(&session).principal, "sso:admin");
}

#[test]
fn an_administrator_of_single_sign_on_cannot_outlast_its_session() {
    let mut cluster = Cluster::default();
    cluster.configure("https://a", &[]);
    let session = cluster.sign_in("root", &["ops"]).expect("signed in");
    let own = cluster.create(("sso:root", Some(&session)), "sso:root", 3600).expect("created");
    assert_eq!(cluster.token(&own).expires, cluster.token(&session).expires);
}

#[test]
fn sessions_end_when_the_settings_no_longer_admit_them() {
    let mut cluster = Cluster::default();
    cluster.configure("https://a", &["dev"]);
    cluster.sign_in("eve", &["sales"]).expect_err("not allowed");
    let session = cluster.sign_in("ann", &["dev", "dev", "a\nb"]).expect("signed in");
    assert_eq!(cluster.state.people.groups_of(&"sso:ann".into()), ["dev".into()]);
    cluster.configure("https://a", &["dev", "ops"]);
    assert!(cluster.is_valid(&session));
    cluster.configure("https://b", &["dev", "ops"]);
    assert!(!cluster.is_valid(&session));
}

#[test]
fn a_principal_belongs_to_the_issuer_and_subject_that_first_signed_in() {
    let mut cluster = Cluster::default();
    cluster.configure("https://a", &[]);
    // A stored grant may have capitals.
    let granted = namespaces::Event::AdministratorChanged {
        member: "sso:Ann@x".into(),
        is_administrator: true,
    };
    cluster.state.apply(Time(0), &granted.into());
    let first = cluster.sign_in_as("1", "Ann@x", Some(&[])).expect("signed in");
    assert!(cluster.is_administrator(&first));
    for name in ["Ann@x", "ann@x"] {
        let error = cluster.sign_in_as("2", name, Some(&[])).expect_err("another subject");
        assert!(error.to_string().contains("sso forget"), "{error}");
    }
    let renamed = cluster.sign_in_as("1", "bob@x", Some(&[])).expect("signed in");
    assert_eq!(&*cluster.token(&renamed).principal, "sso:Ann@x");

    cluster.run(Command::ForgetSubject { principal: Some("sso:ann@x".into()) }).expect("forgotten");
    assert!(!cluster.is_valid(&first) && !cluster.is_valid(&renamed));
    cluster.sign_in_as("2", "Ann@x", Some(&[])).expect("the name is free");
    cluster.configure("https://b", &[]);
    cluster.sign_in_as("2", "Ann@x", Some(&[])).expect_err("another issuer");
    cluster.run(Command::ForgetSubject { principal: None }).expect("forgotten");
    cluster.sign_in_as("2", "Ann@x", Some(&[])).expect("the name is free");
}

#[test]
fn only_addresses_ignore_case() {
    for (granted, name, matches) in
        [("al@x", "Al@X", true), ("Al@X", "al@x", true), ("al", "Al", false)]
    {
        let mut cluster = Cluster::default();
        cluster.configure("https://a", &[]);
        cluster.set_administrator(&format!("sso:{granted}"), true);
        let session = cluster.sign_in(name, &[]).expect("signed in");
        assert_eq!(cluster.is_administrator(&session), matches, "{granted}");
        cluster.set_administrator(&format!("sso:{granted}"), false);
        assert!(!cluster.is_administrator(&session));
    }
}

#[test]
fn omitted_groups_are_reported() {
    let mut cluster = Cluster::default();
    cluster.configure("https://a", &[]);
    cluster.set_administrator("group:ops", true);
    let error = cluster.sign_in_as("1", "ann", None).expect_err("it would have no permission");
    assert!(error.to_string().contains("too many"), "{error}");
    cluster.set_administrator("sso:ann", true);
    let session = cluster.sign_in_as("1", "ann", None).expect("it has a grant of its own");
    assert!(cluster.token(&session).description.contains("too many"));
}

#[test]
fn limits_displace_old_sessions_and_prune_old_tokens() {
    let mut cluster = Cluster::default();
    cluster.configure("https://a", &[]);
    let first = cluster.sign_in("ann", &["dev"]).expect("signed in");
    for _ in 0..TOKENS_PER_PRINCIPAL_MAX {
        cluster.now.0 += 1;
        cluster.sign_in("ann", &["dev"]).expect("signed in");
        cluster.create(("admin", None), "ci", 60).expect("created");
    }
    assert!(!cluster.is_valid(&first));
    cluster.create(("admin", None), "ci", 60).expect_err("too many");
    cluster.now.0 += 60_000 + RETENTION_MS;
    cluster.create(("admin", None), "ci", 60).expect("created");
    assert_eq!(cluster.state.people.tokens().count(), 1);
    assert!(cluster.state.people.groups.is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(94),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn invariants_hold_and_no_token_becomes_valid_again(
        steps in prop::collection::vec((0..7u8, 0..64usize, 0..4usize, 1..200u64), 1..80),
    ) {
        let mut cluster = Cluster::default();
        let mut ended = std::collections::BTreeSet::new();
        for (step, pick, name, seconds) in steps {
            let name = ["admin", "ann", "root", "node:a"][name];
            let all: Vec<_> = cluster.state.people.tokens.clone().into_iter().collect();
            // A rejection changes nothing.
            let _ = match (step, all.get(pick % all.len().max(1))) {
                (0, _) => cluster.create(("admin", None), name, seconds).map(drop),
                (1 | 2, Some((id, token))) => {
                    let principal = if step == 1 { &token.principal } else { name };
                    cluster.create((&token.principal, Some(id)), principal, seconds).map(drop)
                }
                (3, Some((id, _))) => cluster.run(Command::RevokeTokens { ids: vec![id.clone()] }),
                (4, _) => cluster.sign_in(name, &["dev", "ops"][..pick % 3]).map(drop),
                (5, _) => {
                    cluster.configure(["https://a", "https://b"][pick % 2], &[]);
                    Ok(())
                }
                _ => {
                    cluster.now.0 += if pick == 0 { RETENTION_MS } else { seconds * 200 };
                    Ok(())
                }
            };
            prop_assert_eq!(cluster.state.people.check(), Ok(()));
            for (id, token) in cluster.state.people.tokens() {
                if token.is_valid(cluster.now) {
                    prop_assert!(!ended.contains(id));
                } else {
                    ended.insert(id.clone());
                }
            }
        }
    }
}
