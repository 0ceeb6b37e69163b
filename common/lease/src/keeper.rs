//! An agent's part of the protocol, as a holder and as a successor. All times are milliseconds since the host's boot.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use crate::message::{Order, Orders, Peer, Report, Status};
use crate::relays::{Relay, Relayed, Relays};
use crate::{DURATION_MS, RENEWAL_MS};

/// The deadline of a lease without a successor.
pub const UNLIMITED: u64 = u64::MAX;
/// How long the time of a last grant is retained after the duty has ended.
const GRANT_RETENTION_MS: u64 = 86_400_000;

/// What an agent stores durably, so that it needs no leader after a restart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Duties {
    ticket: String,
    leases: BTreeMap<String, Duty>,
    /// The epoch of each lease whose successor it is, and whose holder may have shut down.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    departures: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Duty {
    epoch: u64,
    role: Role,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Role {
    Holder { successor: Option<Peer> },
    Successor { ticket: String },
}

/// A holder's request to a successor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Renewal {
    pub successor: Peer,
    pub name: String,
    pub epoch: u64,
    pub ticket: String,
    pub request: u64,
    /// Whether the holder's host is shutting down.
    pub is_leaving: bool,
}

/// The leases of one agent process.
#[derive(Clone, Debug)]
pub struct Keeper {
    duties: Duties,
    /// The end of each lease that it holds. The shims enforce these.
    deadlines: BTreeMap<String, u64>,
    started_ms: u64,
    granted_ms: BTreeMap<String, u64>,
    /// The requests whose grant would still be valid, each with its time.
    requests: VecDeque<(u64, u64)>,
    request: u64,
    /// The epochs of the current orders to release a lease.
    releases: BTreeMap<String, u64>,
    /// The current value of [`Duties::departures`], which may not be stored yet.
    departures: BTreeMap<String, u64>,
    /// Whether its host is shutting down.
    is_leaving: bool,
    relays: Relays,
}

impl Duties {
    /// Creates an agent's first duties. The ticket must be unguessable.
    pub fn new(ticket: String) -> Self {
        Self { ticket, ..Self::default() }
    }

    fn held(&self) -> impl Iterator<Item = (&String, u64, Option<&Peer>)> {
        self.leases.iter().filter_map(|(name, duty)| match &duty.role {
            Role::Holder { successor } => Some((name, duty.epoch, successor.as_ref())),
            Role::Successor { .. } => None,
        })
    }

    fn guaranteed(&self) -> impl Iterator<Item = (&String, u64, &String)> {
        self.leases.iter().filter_map(|(name, duty)| match &duty.role {
            Role::Successor { ticket } => Some((name, duty.epoch, ticket)),
            Role::Holder { .. } => None,
        })
    }
}

impl Keeper {
    /// Continues with stored duties, and the deadlines that an earlier process has left since the boot. `first_request` must
    /// be random, so that no grant to an earlier process counts.
    pub fn new(
        duties: Duties,
        deadline: impl Fn(&str) -> u64,
        first_request: u64,
        now_ms: u64,
    ) -> Self {
        let deadlines = duties.held().map(|(name, ..)| (name.clone(), deadline(name))).collect();
        let mut keeper = Self {
            duties: Duties::default(),
            deadlines,
            started_ms: now_ms,
            granted_ms: BTreeMap::new(),
            requests: VecDeque::new(),
            request: first_request,
            releases: BTreeMap::new(),
            departures: duties.departures.clone(),
            is_leaving: false,
            relays: Relays::default(),
        };
        keeper.adopt(duties, now_ms);
        keeper
    }

    /// Returns the duties that follow from orders, if they differ. They must be durable before they are [adopted](Self::adopt).
    pub fn next_duties(&self, orders: &Orders) -> Option<Duties> {
        let mut next = self.duties.clone();
        for (name, order) in orders {
            let (epoch, role) = match order.clone() {
                Order::Hold { epoch, successor, .. } => (epoch, Some(Role::Holder { successor })),
                Order::Guarantee { epoch, ticket } => (epoch, Some(Role::Successor { ticket })),
                Order::Release { epoch } => (epoch, None),
                Order::Relay { .. } => continue,
            };
            if next.leases.get(name).is_none_or(|known| known.epoch <= epoch) {
                next.leases.remove(name);
                next.leases.extend(role.map(|role| (name.clone(), Duty { epoch, role })));
            }
        }
        next.departures = self.departures_in(&next);
        (next != self.duties).then_some(next)
    }

    /// Selects the departures that concern some duties. A successor that shuts down would miss an announcement.
    fn departures_in(&self, duties: &Duties) -> BTreeMap<String, u64> {
        let departed = duties.guaranteed().filter(|(name, epoch, _)| {
            self.is_leaving || self.departures.get(*name) == Some(epoch)
        });
        departed.map(|(name, epoch, _)| (name.clone(), epoch)).collect()
    }

    /// Replaces the duties. A lease that it no longer holds ends at once, and an unlimited one that gains a successor lasts
    /// as if it had just been granted.
    pub fn adopt(&mut self, duties: Duties, now_ms: u64) {
        let deadline = |name: &String, successor: Option<&Peer>| {
            let known = self.deadlines.get(name).copied().unwrap_or(0);
            successor.map_or(UNLIMITED, |_| known.min(now_ms.saturating_add(DURATION_MS)))
        };
        let held = duties.held().map(|(name, _, peer)| (name.clone(), deadline(name, peer)));
        self.deadlines = held.collect();
        self.departures = self.departures_in(&duties);
        self.duties = duties;
        // The leader must count the new deadlines as a grant. The next request follows at once.
        self.request = self.request.wrapping_add(1);
        self.requests.clear();
    }

    /// Accepts the leader's grants, and notes which releases it waits for.
    pub fn follow(&mut self, orders: &Orders) {
        self.releases.clear();
        self.relays.follow(orders);
        for (name, order) in orders {
            match order {
                Order::Hold { granted: Some(request), .. } => self.extend(name, *request),
                Order::Release { epoch } => {
                    self.releases.insert(name.clone(), *epoch);
                }
                Order::Hold { .. } | Order::Guarantee { .. } | Order::Relay { .. } => {}
            }
        }
    }

    /// Starts the next request if it is due. Returns its copies for the successors; the leader finds it in the report.
    pub fn renew(&mut self, now_ms: u64) -> Vec<Renewal> {
        let is_recent = |(_, at_ms): &(u64, u64)| now_ms.saturating_sub(*at_ms) < RENEWAL_MS;
        if self.is_idle() || self.requests.back().is_some_and(is_recent) {
            return Vec::new();
        }
        self.granted_ms.retain(|name, at_ms| {
            now_ms.saturating_sub(*at_ms) < GRANT_RETENTION_MS
                || self.duties.leases.contains_key(name)
                || self.releases.contains_key(name)
        });
        self.request = self.request.wrapping_add(1);
        self.requests.retain(|(_, at_ms)| now_ms.saturating_sub(*at_ms) < DURATION_MS);
        self.requests.push_back((self.request, now_ms));
        let renewals = self.duties.held().filter_map(|(name, epoch, successor)| {
            Some(Renewal {
                successor: successor?.clone(),
                name: name.clone(),
                epoch,
                ticket: self.duties.ticket.clone(),
                request: self.request,
                is_leaving: self.is_leaving,
            })
        });
        renewals.collect()
    }

    /// Accepts a successor's grant, unless the lease was assigned again since the request.
    pub fn accept(&mut self, renewal: &Renewal) {
        if self.duties.leases.get(&renewal.name).is_some_and(|duty| duty.epoch == renewal.epoch) {
            self.extend(&renewal.name, renewal.request);
        }
    }

    fn extend(&mut self, name: &str, request: u64) {
        let made = self.requests.iter().find(|(number, _)| *number == request);
        if let Some((deadline, (_, at_ms))) = self.deadlines.get_mut(name).zip(made) {
            *deadline = (*deadline).max(at_ms.saturating_add(DURATION_MS));
        }
    }

    /// Decides a holder's request as its successor.
    pub fn grant(&mut self, name: &str, epoch: u64, ticket: &str, now_ms: u64) -> bool {
        let is_granted = self.duties.leases.get(name).is_some_and(|duty| {
            duty.epoch == epoch
                && matches!(&duty.role, Role::Successor { ticket: own } if is_equal(own, ticket))
        });
        if is_granted {
            self.granted_ms.insert(name.to_owned(), now_ms);
        }
        is_granted
    }

    /// Notes whether a request that it has granted announces a shutdown. Returns whether the duties must be stored again.
    pub fn note_departure(&mut self, name: &str, epoch: u64, is_leaving: bool) -> bool {
        if is_leaving {
            self.departures.insert(name.to_owned(), epoch) != Some(epoch)
        } else {
            self.departures.remove(name).is_some()
        }
    }

    /// Announces from now on that its host is shutting down. The next request follows at once.
    pub fn leave(&mut self) {
        self.is_leaving = true;
        self.requests.clear();
    }

    /// Returns whether no failover can follow from its shutdown: its leases are unlimited, and its duties record it.
    pub fn has_left(&self) -> bool {
        self.is_leaving
            && self.duties.held().all(|(_, _, successor)| successor.is_none())
            && self.duties.departures == self.departures_in(&self.duties)
    }

    /// Returns its due requests as a relay.
    pub fn relay(&mut self, now_ms: u64) -> Vec<Relay> {
        self.relays.start(now_ms)
    }

    /// Notes a holder's response for the next report.
    pub fn note_relayed(&mut self, relay: &Relay, response: Relayed) {
        self.relays.receive(relay, response);
    }

    /// Accepts the leader's grant from a relay, if it holds this epoch and the ticket is its own.
    pub fn accept_relay(
        &mut self,
        (name, epoch, ticket): (&str, u64, &str),
        granted: Option<u64>,
    ) -> Option<Relayed> {
        let is_held = self.duties.held().any(|(own, held, _)| own == name && held == epoch);
        (is_held && is_equal(&self.duties.ticket, ticket)).then_some(())?;
        if let Some(request) = granted {
            self.extend(name, request);
        }
        Some(Relayed { request: self.request, is_leaving: self.is_leaving })
    }

    /// Returns the end of each lease that it holds. No container may run with any other.
    pub fn deadlines(&self) -> &BTreeMap<String, u64> {
        &self.deadlines
    }

    /// Returns whether nothing changes before the next order.
    pub fn is_idle(&self) -> bool {
        self.duties.leases.is_empty() && self.releases.is_empty() && self.relays.is_empty()
    }

    /// Describes its duties. The shims must have the current [deadlines](Self::deadlines) before the report is sent.
    pub fn report(&self, now_ms: u64, is_used: impl Fn(&str) -> bool) -> Report {
        let quiet_ms = |name: &String| {
            now_ms.saturating_sub(self.granted_ms.get(name).copied().unwrap_or(self.started_ms))
        };
        let released = self.releases.iter().map(|(name, &epoch)| {
            let status = if is_used(name) {
                Status::Holding { epoch, is_valid: false, is_used: true }
            } else {
                Status::Released { epoch, quiet_ms: quiet_ms(name) }
            };
            (name.clone(), status)
        });
        let current = self.duties.leases.iter().map(|(name, Duty { epoch, role })| {
            let status = match role {
                Role::Holder { .. } => Status::Holding {
                    epoch: *epoch,
                    is_valid: self.deadlines.get(name).is_some_and(|end_ms| now_ms < *end_ms),
                    is_used: is_used(name),
                },
                Role::Successor { .. } => {
                    Status::Guaranteeing { epoch: *epoch, quiet_ms: quiet_ms(name) }
                }
            };
            (name.clone(), status)
        });
        let mut leases: BTreeMap<_, _> = released.collect();
        leases.extend(current);
        let own = self.duties.held().map(|(name, ..)| name).filter(|_| self.is_leaving);
        let relayed = self.relays.responses().filter(|(_, it)| it.is_leaving).map(|(name, _)| name);
        let departures = own.chain(relayed).cloned();
        let tickets = self.duties.guaranteed().map(|(name, _, it)| (name.clone(), it.clone()));
        Report {
            request: self.request,
            ticket: self.duties.ticket.clone(),
            leases,
            departures: departures.chain(self.departures_in(&self.duties).into_keys()).collect(),
            relayed: self.relays.responses().map(|(name, it)| (name.clone(), it.request)).collect(),
            tickets: tickets.collect(),
        }
    }
}

/// Compares tickets in a time that does not depend on their content.
fn is_equal(own: &str, given: &str) -> bool {
    own.len() == given.len()
        && own.bytes().zip(given.bytes()).fold(0, |difference, (a, b)| difference | (a ^ b)) == 0
}
