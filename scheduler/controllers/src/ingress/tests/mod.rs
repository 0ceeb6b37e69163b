//! The fixtures of the ingress's tests, and the tests of renewals and withdrawals.

mod certificates;

use std::sync::Arc;

use platform_state::Sealed;
use platform_state::ingress::{Acme, Certificate, Command, Issuer, State};
use scheduler_core::model::{Scale, Spec};
use scheduler_core::services;
use scheduler_core::template::{Container, Template};
use scheduler_core::testing::{Harness, path, spec};
use statemachine::Time;

use super::proxies::{Proxy, Version};
use super::renewals::{Advice, Renewals};
use super::withdrawals::{self, Withdrawals, Withdrawn};
use super::{Failure, issuer};
use crate::Controller;
use crate::testing::Rig;

const HOST: &str = "a.example.org";
const DAY_MS: u64 = 86_400_000;
const VERSION: Version = Version { term: 1, serial: 2 };

fn sealed(text: &'static str) -> Sealed {
    Sealed { key: 1, bytes: text.into() }
}

fn acme() -> Acme {
    let directory = "https://ca.example.org".into();
    Acme { directory, email: None, roots: None, external: None, account: None, profile: None }
}

fn state<C: Controller>(rig: &Rig<C>) -> &State {
    &rig.harness.state().platform.ingress
}

fn certificate<C: Controller>(rig: &Rig<C>, issuer: Issuer) -> Certificate {
    let now = rig.harness.host.world.now;
    let [renew_at, expires_at] = [60, 90].map(|days| now.after_ms(days * DAY_MS));
    Certificate { issuer, chain: "chain".into(), key: sealed("key"), expires_at, renew_at }
}

/// Replaces the routes of the only service.
fn route<C: Controller>(rig: &mut Rig<C>, hosts: &[&str]) {
    let routes = hosts.iter().map(|host| host.parse().expect("a route")).collect();
    let template =
        Template { containers: vec![Container::default()], routes, ..Template::default() };
    rig.harness.deploy("web", Spec { template: Arc::new(template), ..spec(1) }, Scale::Count(0));
}

#[test]
fn a_failed_request_for_renewal_information_delays_the_others_only_briefly() {
    let (mut rig, hosts) =
        (Rig::<Renewals>::new(Harness::new(&[])), [HOST, "b.example.org", "c.example.org"]);
    route(&mut rig, &hosts);
    rig.request(Command::ConfigureAcme { acme: Some(acme()) });
    rig.request(Command::RegisterAcmeAccount { acme: acme().into(), account: sealed("account") });
    let certificate = certificate(&rig, issuer(&acme()));
    for host in hosts {
        rig.request(Command::StoreCertificate {
            host: host.into(),
            certificate: certificate.clone(),
        });
    }
    for pause_ms in [60_000, 120_000] {
        rig.settle(&());
        rig.complete(|_| true, Err(Failure::temporary("unknown")));
        rig.settle(&());
        assert_eq!((rig.orders.len(), rig.wake_in_ms), (0, Some(pause_ms)));
        rig.pass_ms(pause_ms);
    }
    rig.settle(&());
    rig.complete(|_| true, Ok(Advice { renew_at: Some(Time(7)), check_after_ms: 90_000 }));
    rig.settle(&());
    let times = hosts.map(|host| state(&rig).certificates[host].renew_at);
    assert_eq!(times, [certificate.renew_at, certificate.renew_at, Time(7)]);
    assert_eq!((rig.orders.len(), rig.wake_in_ms), (0, Some(90_000)));
}

#[test]
fn a_withdrawal_ends_once_every_proxy_in_contact_has_dropped_the_instance() {
    let old = Version::default();
    for (age_ms, version, is_busy, absent_ms, expected) in [
        (500, VERSION, false, None, (true, None)),
        (400, VERSION, false, None, (false, Some(100))),
        (500, old, false, None, (false, None)),
        (500, VERSION, true, None, (false, None)),
        (500, old, true, Some(19_000), (false, Some(1000))),
        (500, old, true, Some(20_000), (true, None)),
    ] {
        let mut rig = Rig::<Withdrawals>::new(Harness::new(&["cpus:4;mem:4096"]));
        rig.harness.deploy("web", Spec { withdrawal_ms: 30_000, ..spec(1) }, Scale::Count(1));
        rig.harness.run(2, |_| ());
        let (service, instance) = (path("web"), rig.harness.instances("web")[0].id);
        let kill =
            services::Command::Kill { instances: vec![(service.clone(), instance)], wipe: false };
        rig.harness.request(&kill).expect("accepted");
        let busy = is_busy.then(|| instance.to_string()).into_iter().collect();
        rig.settle(&withdrawals::Reports {
            withdrawn: vec![Withdrawn { service, instance, version: VERSION, age_ms }],
            proxies: vec![Proxy { version: Some(version), busy, absent_ms }],
        });
        rig.harness.run(3, |_| ());
        let is_gone = rig.harness.instances("web").iter().all(|other| other.id != instance);
        assert_eq!(
            (is_gone, rig.wake_in_ms),
            expected,
            "{age_ms} {version:?} {is_busy} {absent_ms:?}"
        );
    }
}
