//! Connects the platform's controllers to their simulated surroundings, over requests that fail and stall.

use std::convert::Infallible;
use std::time::Duration;

use controllers::Adapter;
use controllers::authority::{ClusterAuthority, Directory, Installation, Seal};
use controllers::ingress::certificates::{self, Certificates, Order, Outcome, Product};
use controllers::ingress::renewals::{Advice, Renewals, Request};
use controllers::ingress::withdrawals::{self, Withdrawals};
use controllers::ingress::{Failure, issuer};
use controllers::network::{self, Activation, Addresses, Subnets, Tunnel};
use controllers::probes::{self, Probe, Probes};
use controllers::secrets::{Reseal, Secrets};
use controllers::webhooks::{self, Delivery, Message, Webhooks};
use futures::channel::mpsc;
use futures::future::{self, BoxFuture};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryFutureExt};
use journal::runtime;
use master::testing::leader::LeaderLoop;
use platform_state::ingress::{Authority, Certificate, Issuer};
use platform_state::nodes;
use platform_state::secrets::Replacement;
use scheduler_core::{State, View};
use statemachine::AgentId;

use super::acme::LIFETIME_MS;
use super::model::{Model, Platform};
use crate::executor::lock;
use crate::invariants::platform::{plaintext, seal};

/// The lifetime of the cluster's own certificates. A wrong clock can exceed it.
const SIGNED_LIFETIME_MS: u64 = 20 * 86_400_000;
pub(super) const SIGNED_VALIDITY_MS: u64 = SIGNED_LIFETIME_MS + 3_600_000;

impl Platform {
    /// Starts the controllers in a master's process.
    pub(crate) fn attach(&self, leader: &LeaderLoop) {
        leader.control::<Certificates>(self.clone());
        leader.control::<Renewals>(self.clone());
        leader.control::<Withdrawals>(self.clone());
        leader.control::<Webhooks>(self.clone());
        leader.control::<ClusterAuthority>(self.clone());
        leader.control::<Secrets>(self.clone());
        leader.control::<Subnets>(self.clone());
        leader.control::<Addresses>(self.clone());
        leader.control(Prober { platform: self.clone(), leader: leader.clone() });
    }

    fn listen(&self) -> BoxStream<'static, ()> {
        let (sender, receiver) = mpsc::channel(0);
        lock(&self.0).listeners.push(sender);
        receiver.boxed()
    }

    /// Sends a request. Either it or its response can be late, fail or never arrive.
    fn call<T: Send + 'static>(
        &self,
        serve: impl FnOnce(&mut Model) -> Result<T, Failure> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, Failure>> {
        let platform = self.clone();
        Box::pin(async move {
            platform.transmit().await?;
            let response = serve(&mut lock(&platform.0));
            platform.transmit().await?;
            response
        })
    }

    async fn transmit(&self) -> Result<(), Failure> {
        let has_fault = |per_thousand| lock(&self.0).has_fault(per_thousand);
        if has_fault(10) {
            future::pending::<()>().await;
        }
        let longest_ms = if has_fault(150) { 4000 } else { 100 };
        let delay_ms = lock(&self.0).rng.between(1, longest_ms);
        runtime::sleep(Duration::from_millis(delay_ms)).await;
        if has_fault(70) {
            let retry_after_ms = if has_fault(300) { 10_000 } else { 0 };
            return Err(Failure {
                retry_after_ms,
                ..Failure::temporary("the server is unavailable")
            });
        }
        Ok(())
    }
}

impl Adapter<Certificates> for Platform {
    fn reports(&self, _: &State, _: View<'_>) -> certificates::Reports {
        let proxies = &lock(&self.0).proxies;
        certificates::Reports {
            challenges: proxies.challenges.clone(),
            version: proxies.version,
            proxies: proxies.reports(),
            is_rehearsal: false,
            signed_validity_ms: SIGNED_VALIDITY_MS,
        }
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        self.listen()
    }

    fn perform(&self, _: u64, order: Order) -> BoxFuture<'static, Outcome> {
        self.call(|model| produce(model, order))
    }
}

fn produce(model: &mut Model, order: Order) -> Outcome {
    let secret = model.rng.next_u64();
    let key = model.seal(secret);
    Ok(match order {
        Order::CreateAuthority => {
            Product::Authority(Authority { certificate: "cluster".into(), key })
        }
        Order::Sign { authority, at, .. } => Product::Certificate(Certificate {
            issuer: Issuer::Cluster,
            chain: authority.certificate.clone(),
            key,
            expires_at: at.after_ms(SIGNED_LIFETIME_MS),
            renew_at: at.after_ms(SIGNED_LIFETIME_MS / 2),
        }),
        Order::Register { .. } => {
            let account = model.server.register();
            Product::Account(model.seal(account))
        }
        Order::Place { host, acme, .. } => {
            model.violations.extend(model.server.check_account(&acme).err());
            Product::Order(model.server.place(&acme, host, key)?)
        }
        Order::Complete { acme, order, .. } => {
            model
                .violations
                .extend(model.server.check_validation(&order.url, &model.proxies).err());
            let is_served =
                model.proxies.serves(&order.url, &mut model.rng) && !model.has_fault(100);
            Product::Certificate(Certificate {
                issuer: issuer(&acme),
                chain: model.server.complete(&acme, &order.url, is_served)?,
                key: model.seal(plaintext(&order.key)),
                expires_at: model.date.after_ms(LIFETIME_MS),
                renew_at: model.date.after_ms(LIFETIME_MS / 3 * 2),
            })
        }
    })
}

impl Adapter<Renewals> for Platform {
    fn reports(&self, _: &State, _: View<'_>) {}

    fn perform(&self, _: u64, _: Request) -> BoxFuture<'static, Result<Advice, Failure>> {
        self.call(|model| {
            let renew_at =
                model.has_fault(700).then(|| model.date.after_ms(model.rng.below(10_000)));
            Ok(Advice { renew_at, check_after_ms: 60_000 })
        })
    }
}

impl Adapter<Withdrawals> for Platform {
    fn reports(&self, _: &State, _: View<'_>) -> withdrawals::Reports {
        let proxies = &lock(&self.0).proxies;
        withdrawals::Reports { withdrawn: proxies.withdrawn(), proxies: proxies.reports() }
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        self.listen()
    }

    fn perform(&self, _: u64, order: Infallible) -> BoxFuture<'static, Infallible> {
        match order {}
    }
}

impl Adapter<Webhooks> for Platform {
    fn reports(&self, _: &State, _: View<'_>) -> webhooks::Reports {
        webhooks::Reports::default()
    }

    fn perform(
        &self,
        _: u64,
        delivery: Delivery,
    ) -> BoxFuture<'static, Result<(), platform_state::webhooks::Undelivered>> {
        let response = self.call(move |model| {
            if model.has_fault(300) {
                return Err(Failure::temporary("the receiver rejects the notification"));
            }
            let finding = match &delivery.message {
                Message::Notification(notification) => model.receiver.accept(notification),
                Message::Periodic(outages) => model.receiver.repeat(outages),
            };
            model.violations.extend(finding.err());
            Ok(())
        });
        response.map_err(|failure| failure.cause.into()).boxed()
    }
}

impl Adapter<ClusterAuthority> for Platform {
    fn reports(&self, state: &State, _: View<'_>) -> Option<Directory> {
        let generation = lock(&self.0).generation;
        let is_outdated =
            state.platform.nodes.authority().is_some_and(|stored| stored.generation > generation);
        Some(Directory { generation, is_outdated, ..Directory::default() })
    }

    fn perform(&self, _: u64, _: Seal) -> BoxFuture<'static, Result<Installation, String>> {
        let response = self.call(|model| {
            let (generation, key) = (model.generation, model.seal(0));
            let certificate = format!("certificate-{generation}").into();
            let authority = nodes::Authority {
                generation,
                certificate,
                chain: "".into(),
                key,
                lifetime_ms: LIFETIME_MS,
            };
            Ok(Installation { authority, leader: None })
        });
        response.map_err(|failure| failure.cause).boxed()
    }
}

impl Adapter<Secrets> for Platform {
    fn reports(&self, _: &State, _: View<'_>) {}

    fn perform(
        &self,
        _: u64,
        Reseal { key, values }: Reseal,
    ) -> BoxFuture<'static, Vec<Replacement>> {
        let response = self.call(move |model| {
            Ok(values
                .iter()
                .map(|old| Replacement::of(old, seal(Some(key), plaintext(old), &mut model.rng)))
                .collect::<Vec<_>>())
        });
        response.map(Result::unwrap_or_default).boxed()
    }
}

impl Adapter<Subnets> for Platform {
    fn reports(&self, state: &State, _: View<'_>) -> network::Reports {
        let agents = &lock(&self.0).agents;
        let tunnels = agents.iter().filter_map(|(agent, stream)| {
            let range = state.platform.network.settings?.range;
            Some(Tunnel {
                agent: *agent,
                range,
                address: stream.address,
                public_key: Some(format!("{:a>43}=", agent.0)),
                subnet: None,
                encrypted_links: agents.values().map(|other| other.address).collect(),
            })
        });
        network::Reports {
            activation: Activation::OnDemand,
            allows_plaintext: false,
            tunnels: tunnels.collect(),
            routes: Vec::new(),
        }
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        self.listen()
    }

    fn perform(&self, _: u64, order: Infallible) -> BoxFuture<'static, Infallible> {
        match order {}
    }
}

impl Adapter<Addresses> for Platform {
    fn is_used(&self, state: &State) -> bool {
        state.platform.network.settings.is_some()
    }

    fn reports(&self, _: &State, _: View<'_>) {}

    fn perform(&self, _: u64, order: Infallible) -> BoxFuture<'static, Infallible> {
        match order {}
    }
}

struct Prober {
    platform: Platform,
    leader: LeaderLoop,
}

impl Adapter<Probes> for Prober {
    fn reports(&self, _: &State, _: View<'_>) -> Vec<AgentId> {
        Vec::new()
    }

    fn perform(&self, term: u64, order: probes::Order) -> BoxFuture<'static, Vec<Probe>> {
        match order {
            probes::Order::Ping(agents) => {
                let streams = &mut lock(&self.platform.0).agents;
                let probes = agents.into_iter().filter_map(|agent| {
                    let stream = streams.get_mut(&agent)?;
                    let unanswered = stream.unanswered;
                    stream.unanswered = unanswered.saturating_add(stream.is_broken.into());
                    Some(Probe { agent, session: stream.session, unanswered })
                });
                future::ready(probes.collect()).boxed()
            }
            probes::Order::Report(silent) => {
                let leader = self.leader.clone();
                Box::pin(async move {
                    leader.report_silence(term, silent).await;
                    Vec::new()
                })
            }
        }
    }
}
