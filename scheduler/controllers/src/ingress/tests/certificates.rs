//! The steps by which a host gets its certificates, and their failures.

use platform_state::ingress::{self, Authority, CHAIN_BYTES_MAX, Challenge, Host, RETRY_FIRST_MS};

use super::*;
use crate::ingress::certificates::{Certificates, Order, Outcome, Product, Reports};

type Site = Rig<Certificates>;

fn reports() -> Reports {
    Reports {
        challenges: ["token".to_owned()].into(),
        version: VERSION,
        signed_validity_ms: 90 * DAY_MS,
        ..Reports::default()
    }
}

fn name(order: &Order) -> &'static str {
    match order {
        Order::CreateAuthority => "create",
        Order::Sign { .. } => "sign",
        Order::Register { .. } => "register",
        Order::Place { .. } => "place",
        Order::Complete { .. } => "complete",
    }
}

fn running(site: &mut Site) -> Vec<&'static str> {
    site.settle(&reports());
    site.orders.values().map(name).collect()
}

fn end(site: &mut Site, step: &str, outcome: Outcome) {
    site.settle(&reports());
    site.complete(|order| name(order) == step, outcome);
}

fn succeed(site: &mut Site, steps: &[&str]) {
    for &step in steps {
        let challenge = Some(Challenge { token: "token".into(), response: "response".into() });
        let product = match step {
            "create" => {
                Product::Authority(Authority { certificate: "ca".into(), key: sealed("ca") })
            }
            "sign" => Product::Certificate(certificate(site, Issuer::Cluster)),
            "register" => Product::Account(sealed("account")),
            "place" => {
                Product::Order(ingress::Order { url: "url".into(), key: sealed("key"), challenge })
            }
            _ => Product::Certificate(certificate(site, issuer(&acme()))),
        };
        end(site, step, Ok(product));
    }
}

/// Routes hosts with ACME enabled, and has the cluster's CA sign for them.
fn site(hosts: &[&str]) -> Site {
    let mut site = Rig::new(Harness::new(&[]));
    route(&mut site, hosts);
    site.request(Command::ConfigureAcme { acme: Some(acme()) });
    succeed(&mut site, &["create"]);
    succeed(&mut site, &vec!["sign"; hosts.len()]);
    site
}

#[test]
fn a_new_leader_continues_after_each_committed_step() {
    let mut site = site(&[HOST, "private.test"]);
    for step in ["register", "place", "complete"] {
        assert_eq!(running(&mut site), [step]);
        site.fail_over();
        succeed(&mut site, &[step]);
    }
    assert!(running(&mut site).is_empty());
    assert_eq!(state(&site).certificates[HOST].issuer, issuer(&acme()));
    site.pass_ms(60 * DAY_MS);
    assert_eq!(running(&mut site), ["sign", "place"]);
    assert!(
        site.orders.values().any(|order| matches!(order, Order::Place { replaced: Some(_), .. }))
    );
}

#[test]
fn validation_waits_for_the_proxies_but_not_forever() {
    for confirms in [true, false] {
        let mut site = site(&[HOST]);
        succeed(&mut site, &["register", "place"]);
        site.settle(&Reports { challenges: [].into(), ..reports() });
        let mut reports = Reports { proxies: vec![Proxy::default()], ..reports() };
        site.settle(&reports);
        assert_eq!((site.orders.len(), site.wake_in_ms), (0, Some(30_000)));
        if confirms {
            reports.proxies[0].version = Some(VERSION);
            reports.version.serial += 1;
        } else {
            site.pass_ms(30_000);
        }
        site.settle(&reports);
        assert!(site.orders.values().map(name).eq(["complete"]));
    }
}

#[test]
fn only_a_final_failure_leads_to_another_order() {
    let chain = "x".repeat(CHAIN_BYTES_MAX + 1);
    let oversized = Certificate { chain, ..certificate(&site(&[HOST]), issuer(&acme())) };
    for (outcome, delay_ms, next) in [
        (None, 5000, "complete"),
        (Some(Ok(Product::Certificate(oversized))), 5000, "complete"),
        (Some(Err(Failure { retry_after_ms: DAY_MS, ..Failure::default() })), DAY_MS, "complete"),
        (Some(Err(Failure { is_final: true, ..Failure::default() })), RETRY_FIRST_MS, "place"),
    ] {
        let mut site = site(&[HOST]);
        succeed(&mut site, &["register", "place"]);
        running(&mut site);
        match outcome {
            Some(outcome) => end(&mut site, "complete", outcome),
            None => site.pass_ms(180_000),
        }
        running(&mut site);
        site.pass_ms(delay_ms - 1);
        assert_eq!((running(&mut site).len(), site.wake_in_ms), (0, Some(1)));
        site.pass_ms(1);
        assert_eq!(running(&mut site), [next]);
    }
}

#[test]
fn a_missing_account_is_replaced() {
    let mut site = site(&[HOST]);
    succeed(&mut site, &["register"]);
    end(
        &mut site,
        "place",
        Err(Failure { is_account_missing: true, ..Failure::temporary("lost") }),
    );
    end(&mut site, "register", Ok(Product::Account(sealed("new"))));
    assert!(running(&mut site).is_empty());
    assert_eq!(
        state(&site).acme.as_ref().and_then(|acme| acme.account.clone()),
        Some(sealed("new"))
    );
    assert_eq!(&*state(&site).failures[HOST].cause, "lost; the next order uses a new account");
}

#[test]
fn hosts_share_one_registration_and_four_orders() {
    let mut site = site(&["a.org", "b.org", "c.org", "d.org", "e.org"]);
    end(&mut site, "register", Err(Failure::default()));
    assert!(running(&mut site).is_empty());
    site.pass_ms(RETRY_FIRST_MS);
    site.settle(&Reports { is_rehearsal: true, ..reports() });
    assert!(site.orders.is_empty(), "a rehearsal must not order anything");
    assert_eq!(running(&mut site), ["register"]);
    succeed(&mut site, &["register"]);
    assert_eq!(running(&mut site), ["place"; 4]);
}

#[test]
fn the_failure_of_a_replaced_server_delays_nothing() {
    let mut site = site(&[HOST]);
    end(&mut site, "register", Err(Failure::default()));
    let acme = Some(Acme { directory: "https://other.example.org".into(), ..acme() });
    site.request(Command::ConfigureAcme { acme });
    assert_eq!(running(&mut site), ["register"]);
    assert!(state(&site).failures.is_empty());
}

#[test]
fn an_upload_cancels_the_order_and_is_served_until_its_replacement() {
    let mut site = site(&[HOST]);
    succeed(&mut site, &["register"]);
    running(&mut site);
    let (host, certificate) =
        (Arc::<str>::from("*.example.org"), certificate(&site, Issuer::Uploaded));
    site.request(Command::StoreCertificate { host: host.clone(), certificate });
    assert!(running(&mut site).is_empty());
    site.request(Command::DeleteCertificate { host: host.clone() });
    succeed(&mut site, &["place", "complete"]);
    assert!(state(&site).certificates.contains_key(&host));
    running(&mut site);
    assert!(!state(&site).certificates.contains_key(&host));
}

#[test]
fn a_postdated_certificate_is_signed_again_despite_a_failure() {
    let mut site = site(&["a.test"]);
    running(&mut site);
    let mut certificate = certificate(&site, Issuer::Cluster);
    certificate.expires_at.0 += DAY_MS;
    site.request(Command::StoreCertificate { host: "a.test".into(), certificate });
    end(&mut site, "sign", Err(Failure::temporary("the key is missing")));
    assert_eq!((running(&mut site).len(), site.wake_in_ms), (0, Some(5000)));
    site.pass_ms(5000);
    assert_eq!(running(&mut site), ["sign"]);
}

#[test]
fn only_an_unrouted_and_unreserved_name_is_freed_when_its_certificate_expires() {
    let mut site = site(&["free.test", "reserved.test", "routed.test"]);
    running(&mut site);
    let owner = Host { namespace: "".into(), is_reserved: true };
    site.request(Command::AssignHost { host: "reserved.test".into(), owner });
    route(&mut site, &["routed.test"]);
    // A round can be older than these changes.
    let release = |host: &str| Command::ReleaseHost { host: host.into(), unless_reserved: true };
    site.request(release("reserved.test"));
    assert!(
        site.harness.request(&services::Command::Platform(release("routed.test").into())).is_err()
    );
    running(&mut site);
    assert_eq!(state(&site).hosts.len(), 3);
    site.pass_ms(90 * DAY_MS);
    running(&mut site);
    assert!(state(&site).hosts.keys().map(|host| &**host).eq(["reserved.test", "routed.test"]));
}
