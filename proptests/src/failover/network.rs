//! The requests between agents: a holder's to its successor, and a relay's to a holder.

use task_lease::{Keeper, Relay, Relayed, Renewal};

use super::host::{Fault, Host};
use crate::rng::Rng;

pub(super) enum Request {
    Renewal(Renewal),
    Relay(Relay),
}

enum Message {
    Request(Request),
    Granted(Renewal),
    Relayed(Relay, Relayed),
}

struct Packet {
    due: u64,
    /// The host that has sent the request.
    client: usize,
    message: Message,
}

#[derive(Default)]
pub(super) struct Network {
    packets: Vec<Packet>,
    /// The chance in a thousand that a message takes up to half a minute.
    pub(super) lateness: u64,
    /// The pairs of hosts that do not reach each other.
    pub(super) broken_links: Vec<[usize; 2]>,
}

impl Message {
    /// Returns the hostname of the agent that receives the request.
    fn server(&self) -> &str {
        match self {
            Self::Request(Request::Renewal(it)) | Self::Granted(it) => &it.successor.hostname,
            Self::Request(Request::Relay(it)) | Self::Relayed(it, _) => &it.holder.hostname,
        }
    }

    /// Passes it to the keeper of its recipient, and returns the response.
    fn receive(self, keeper: &mut Keeper, now_ms: u64) -> Option<Self> {
        match self {
            Self::Request(Request::Renewal(it)) => {
                keeper.grant(&it.name, it.epoch, &it.ticket, now_ms).then_some(())?;
                keeper.note_departure(&it.name, it.epoch, it.is_leaving);
                return Some(Self::Granted(it));
            }
            Self::Request(Request::Relay(it)) => {
                let response = keeper.accept_relay((&it.name, it.epoch, &it.ticket), it.granted)?;
                return Some(Self::Relayed(it, response));
            }
            Self::Granted(renewal) => keeper.accept(&renewal),
            Self::Relayed(relay, response) => keeper.note_relayed(&relay, response),
        }
        None
    }
}

impl Network {
    /// Returns the tick at which a message arrives.
    pub(super) fn arrival(&self, tick: u64, rng: &mut Rng) -> u64 {
        tick + if rng.chance(self.lateness) { rng.below(60) } else { 0 }
    }

    pub(super) fn send(&mut self, client: usize, request: Request, due: u64) {
        self.packets.push(Packet { due, client, message: Message::Request(request) });
    }

    /// Delivers the packets that are due. An agent that is stopped receives them later.
    pub(super) fn deliver(&mut self, hosts: &mut [Host], tick: u64, rng: &mut Rng) {
        let due: Vec<_> = self.packets.extract_if(.., |it| it.due <= tick).collect();
        for Packet { client, message, .. } in due {
            let is_server = |host: &Host| message.server() == format!("host{}", host.number);
            let Some(server) = hosts.iter().position(is_server) else { continue };
            let ends = [client, server];
            if ends.iter().any(|it| hosts[*it].has(&[Fault::CutFromAgents]))
                || self.broken_links.iter().any(|link| *link == ends || *link == [server, client])
            {
                continue;
            }
            let is_request = matches!(message, Message::Request(_));
            let host = &mut hosts[if is_request { server } else { client }];
            let (now_ms, is_running) = (host.clock_ms, host.is_agent_running());
            let Some(keeper) = &mut host.keeper else { continue };
            if !is_running {
                self.packets.push(Packet { due: tick, client, message });
            } else if let Some(message) = message.receive(keeper, now_ms) {
                let due = self.arrival(tick, rng);
                self.packets.push(Packet { due, client, message });
            }
        }
    }
}
