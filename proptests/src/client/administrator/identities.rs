//! Chooses commands about nodes, tokens, namespaces and the grants of frameworks.

use std::net::Ipv4Addr;
use std::sync::Arc;

use platform_state::namespaces::{self, FrameworkGrant, Level};
use platform_state::nodes::{self, Authority, Node, Role};
use platform_state::people::{self, Kind, NewToken, Sso};
use statemachine::{Principal, Time};

use super::{Order, one_of, seal};
use crate::invariants::platform::Fact;
use crate::rng::Rng;

const DAY_MS: u64 = 86_400_000;
const PEOPLE: [&str; 3] = ["admin", "alice", "bob"];
const NAMESPACES: [&str; 2] = ["shop", "blog"];

fn unique(prefix: &str, rng: &mut Rng) -> Arc<str> {
    format!("{prefix}{:x}", rng.next_u64()).into()
}

pub(super) fn node(state: &nodes::State, now: Time, rng: &mut Rng) -> Option<Order> {
    let generation = state.authority().map_or(0, |it| it.generation);
    let next = Authority {
        generation: generation + 1,
        certificate: unique("certificate-", rng),
        chain: "".into(),
        key: seal(None, 0, rng),
        lifetime_ms: 100 * DAY_MS,
    };
    let tokens: Vec<_> = state.tokens().collect();
    let known: Vec<_> = state.nodes().collect();
    let number = rng.below(4) as u8;
    let name: Arc<str> = format!("node-{number}").into();
    let node = Node {
        role: if rng.chance(400) { Role::Master } else { Role::Agent },
        key: unique("key-", rng),
        ip: Ipv4Addr::new(192, 0, 2, 1 + rng.below(4) as u8).into(),
        alt_names: Vec::new(),
        generation,
        expires: now.after_ms(100 * DAY_MS),
    };
    let (command, fact) = match if state.is_managed() { rng.below(12) } else { 0 } {
        0 => (
            nodes::Command::InstallAuthority { authority: next },
            Some(Fact::Authority(generation + 1)),
        ),
        1 => (nodes::Command::RetireAuthorities {}, None),
        2 | 3 => {
            let (id, hash, role) = (unique("join-", rng), unique("hash-", rng), node.role);
            let fact = Fact::JoinToken(id.clone());
            (
                nodes::Command::CreateJoinToken { id, hash, role, ttl_ms: DAY_MS, creator: None },
                Some(fact),
            )
        }
        4 => {
            let id = rng.pick(&tokens)?.0.clone();
            (nodes::Command::RevokeJoinToken { id: id.clone() }, Some(Fact::JoinTokenRevoked(id)))
        }
        5 | 6 => {
            let (id, token) = *rng.pick(&tokens)?;
            let (node, hash) = (Node { role: token.role, ..node }, token.hash.clone());
            (nodes::Command::JoinNode { token: id.clone(), hash, name, node }, None)
        }
        7 | 8 => (nodes::Command::RecordCertificate { name, node }, None),
        10 | 11 => {
            let (name, known) = *rng.pick(&known)?;
            let (name, node) = (name.clone(), Node { key: known.key.clone(), ..node });
            (
                nodes::Command::ChangeNode { name, node, swaps: rng.chance(500), next: Some(next) },
                None,
            )
        }
        _ => {
            let (name, node) = *rng.pick(&known)?;
            let command = nodes::Command::RemoveNode { name: name.clone(), next: Some(next) };
            (command, Some(Fact::KeyRetired(node.key.clone())))
        }
    };
    Some((command.into(), fact))
}

pub(super) fn token(state: &people::State, rng: &mut Rng) -> Option<Order> {
    let tokens: Vec<_> = state.tokens().collect();
    let (id, hash) = (unique("token-", rng), vec![0_u8; 32].into());
    let created = Some(Fact::Token(id.clone()));
    let (command, fact) = match rng.below(8) {
        0..4 => {
            let parent = rng.pick(&tokens).copied().filter(|_| rng.chance(600));
            let principal: Principal =
                parent.map_or_else(|| one_of(&PEOPLE, rng).into(), |it| it.1.principal.clone());
            let token = NewToken {
                id,
                hash,
                principal: principal.clone(),
                kind: Kind::Token,
                description: String::new(),
                lifetime_ms: rng.between(100, 200) * DAY_MS,
            };
            let command = people::Command::CreateToken {
                token,
                creator: principal,
                presented: parent.map(|it| it.0.clone()),
                has_password: false,
                is_administrator: parent.is_none(),
                records_issuers: true,
            };
            (command, created)
        }
        4 | 5 => {
            let id = rng.pick(&tokens)?.0.clone();
            (people::Command::RevokeTokens { ids: vec![id.clone()] }, Some(Fact::TokenRevoked(id)))
        }
        _ => match state.sso().filter(|_| rng.chance(800)).cloned() {
            Some(_) if rng.chance(100) => {
                (people::Command::ForgetSubject { principal: None }, None)
            }
            Some(sso) => {
                let name = one_of(&PEOPLE, rng);
                let subject = if rng.chance(200) { one_of(&PEOPLE, rng) } else { name };
                let groups = Some(vec![one_of(&NAMESPACES, rng).into()]);
                let user = people::User { subject: subject.into(), name: name.into(), groups };
                (people::Command::SignIn { id, hash, sso, user }, created)
            }
            None => (people::Command::ConfigureSso { sso: Some(Arc::new(provider(rng))) }, None),
        },
    };
    Some((command.into(), fact))
}

fn provider(rng: &mut Rng) -> Sso {
    Sso {
        issuer: "https://sso.example.org".into(),
        client_id: one_of(&["one", "other"], rng).into(),
        client_secret: Some(seal(None, 0, rng)),
        username_claim: "email".into(),
        groups_claim: "groups".into(),
        session_ms: 100 * DAY_MS,
        ..Sso::default()
    }
}

pub(super) fn namespace(rng: &mut Rng) -> Order {
    let (name, member) = (one_of(&NAMESPACES, rng).into(), one_of(&PEOPLE[1..], rng).into());
    let level = rng.pick(&[None, Some(Level::Viewer), Some(Level::Operator)]).copied().flatten();
    let (command, fact) = match rng.below(8) {
        0 | 1 => {
            let name = unique("team-", rng);
            let fact = Fact::Namespace(name.clone());
            (namespaces::Command::CreateNamespace { name, members: Vec::new() }, Some(fact))
        }
        2 | 3 => {
            let members = vec![(member, Level::Operator)];
            (namespaces::Command::CreateNamespace { name, members }, None)
        }
        4 => (namespaces::Command::DeleteNamespace { name }, None),
        5 if level.is_none() => {
            let (path, mode) = ("/data".into(), Some(namespaces::ShareMode::ReadWrite));
            (namespaces::Command::SetShare { namespace: name, path, mode }, None)
        }
        6 if level.is_none() => (
            namespaces::Command::SetIsolation { namespace: name, is_isolated: rng.chance(700) },
            None,
        ),
        6 if level == Some(Level::Viewer) => (
            namespaces::Command::SetPortGrants {
                namespace: name,
                ports: [25, 53].into(),
                is_granted: rng.chance(700),
            },
            None,
        ),
        5 | 6 => (namespaces::Command::SetMember { namespace: name, member, level }, None),
        _ => {
            let is_administrator = rng.chance(500);
            (namespaces::Command::SetAdministrator { member, is_administrator }, None)
        }
    };
    (command.into(), fact)
}

/// Some of these grants conflict with members or namespaces, now or later.
pub(super) fn framework(rng: &mut Rng) -> Order {
    let (principal, role, fact): (Arc<str>, Arc<str>, _) = if rng.chance(300) {
        let name = unique("framework-", rng);
        (name.clone(), name.clone(), Some(Fact::Framework(name)))
    } else {
        let role = one_of(&["analytics", "shop", "blog/etl"], rng);
        (one_of(&["spark", "dask", "alice"], rng).into(), role.into(), None)
    };
    let grant =
        FrameworkGrant { role, users: vec!["nobody".into()], allows_plaintext: rng.chance(500) };
    let grant = (fact.is_some() || rng.chance(600)).then_some(grant);
    (namespaces::Command::SetFrameworkGrant { principal, grant }.into(), fact)
}
