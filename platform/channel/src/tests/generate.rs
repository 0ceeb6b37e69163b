//! Generates messages of every kind, with empty, extreme and awkward values.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use backup::orders::{self, Source, Status, Volume};
use backup::restic::{Repository, Snapshot};
use ingress::report::{Tally, Traffic};
use ipnet::Ipv4Net;
use network::feed::View;
use network::links::Fault;
use network::model::{Finding, HostPort, Probe};
use prost::Message;
use protocol::agents::LaunchGroup;
use protocol::v1::TaskInfo;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use task_orders::{Notice, Order};
use task_preparation::observation::{Inquiry, Observation, RouteRequest, Visits};
use task_preparation::{Verdict, VolumeKind, replica, volume};
use task_slots::{Assignment, Next, Progress, Removal};

use crate::Reports;

pub(super) struct Generator(StdRng);

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        Self(StdRng::seed_from_u64(seed))
    }

    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.0.random_range(0..limit)
    }

    pub(super) fn maybe<T>(&mut self, value: fn(&mut Self) -> T) -> Option<T> {
        self.flag().then(|| value(self))
    }

    pub(super) fn map<T>(&mut self, value: fn(&mut Self) -> T) -> BTreeMap<String, T> {
        (0..self.below(4)).map(|_| (self.text(), value(self))).collect()
    }

    fn list<T, C: FromIterator<T>>(&mut self, item: fn(&mut Self) -> T) -> C {
        (0..self.below(4)).map(|_| item(self)).collect()
    }

    fn flag(&mut self) -> bool {
        self.0.random()
    }

    fn long(&mut self) -> u64 {
        [0, 1, u64::MAX, self.0.random()][self.below(4)]
    }

    fn int(&mut self) -> u32 {
        self.long() as u32
    }

    fn port(&mut self) -> u16 {
        self.long() as u16
    }

    fn text(&mut self) -> String {
        self.list(|any| ["a", "/", "\"\\", "\0\n", "é🦀", "null"][any.below(6)])
    }

    fn address(&mut self) -> Ipv4Addr {
        self.int().into()
    }

    fn subnet(&mut self) -> Ipv4Net {
        Ipv4Net::new(self.address(), self.below(33) as u8).expect("a valid length")
    }

    fn socket(&mut self) -> SocketAddr {
        if self.flag() {
            (self.address(), self.port()).into()
        } else {
            ([self.port(); 8], self.port()).into()
        }
    }

    pub(super) fn order(&mut self) -> Order {
        let (framework, task) = (self.text(), self.text());
        match self.below(9) {
            8 => Order::AwaitMembers { count: self.int() },
            7 => Order::AdvanceVolume {
                advance: volume::Advance { record: self.volume_record(), required: self.long() },
            },
            0 => Order::AssignSlots { framework, assignments: self.list(Self::assignment) },
            1 => Order::RemoveJob {
                framework,
                removal: Removal { job: self.text(), at_ms: self.long() },
            },
            2 => {
                let tasks = self.list(|any| TaskInfo { name: any.text(), ..TaskInfo::default() });
                let launch = LaunchGroup { index: self.long(), tasks, ..LaunchGroup::default() };
                Order::Prepare { launch: launch.encode_to_vec().into() }
            }
            3 => Order::Replica(replica::Order::Retain { framework, ids: self.list(Self::text) }),
            4 => Order::Replica(replica::Order::Adopt { framework, task, replica: self.replica() }),
            5 => {
                let request = self.maybe(|any| RouteRequest {
                    route: any.text(),
                    port: any.text(),
                    host: any.text(),
                    prefix: any.text(),
                    strips_prefix: any.flag(),
                    is_h2c: any.flag(),
                    timeout_ms: any.long(),
                });
                Order::Observe {
                    framework,
                    task,
                    inquiry: request.map_or(Inquiry::Data, Inquiry::Route),
                }
            }
            _ if self.flag() => Order::Replica(replica::Order::Inspect { framework, task }),
            _ => Order::Replica(replica::Order::Signal {
                framework,
                task,
                number: self.int() as i32,
            }),
        }
    }

    fn volume_record(&mut self) -> volume::Record {
        let owner = match self.below(3) {
            0 => volume::Owner::Instance { service: self.text(), index: self.maybe(Self::int) },
            1 => volume::Owner::Group { group: self.text() },
            _ => volume::Owner::Replica { service: self.text(), number: self.int() },
        };
        let kinds = [None, Some(VolumeKind::Named), Some(VolumeKind::HostPath)];
        volume::Record {
            id: self.text(),
            role: self.text(),
            owner,
            kind: kinds[self.below(3)],
            origin: self.maybe(Self::text),
            host: self.text(),
            generation: self.long(),
        }
    }

    fn assignment(&mut self) -> Assignment {
        let next = [Next::Wait, Next::Exit, Next::Close, Next::Closed][self.below(4)];
        let (indexes, recorded) = (self.list(Self::int), self.maybe(Self::int));
        Assignment { task: self.text(), position: self.int(), indexes, next, recorded }
    }

    fn replica(&mut self) -> replica::ReplicaLaunch {
        let status = replica::ReplicaStatus {
            id: self.text(),
            number: self.int(),
            container: self.long(),
            has_data: self.flag(),
            has_volumes: self.flag(),
            contents: None,
            is_temporary: None,
        };
        replica::ReplicaLaunch {
            status,
            role: self.text(),
            volume: self.text(),
            scratch: self.list(Self::text),
        }
    }

    pub(super) fn notice(&mut self) -> Notice {
        let framework = self.text();
        match self.below(7) {
            6 => Notice::HostStopping,
            5 => Notice::VolumesListed {
                volumes: self.list(|any| volume::Reported {
                    id: any.text(),
                    role: any.text(),
                    record: any.maybe(Self::volume_record),
                    is_chosen: any.flag(),
                }),
            },
            0 => Notice::SlotsProgressed { framework, reports: self.list(Self::slot) },
            1 => Notice::Prepared {
                framework,
                verdict: Verdict {
                    task: self.text(),
                    version: self.long(),
                    error: self.maybe(Self::text),
                },
            },
            2 => {
                let observation = match self.below(3) {
                    0 => Observation::Response { route: self.text(), status: self.port() },
                    1 => Observation::NoResponse { route: self.text(), cause: self.text() },
                    _ => Observation::Data { is_unchanged: self.flag() },
                };
                Notice::Observed { framework, task: self.text(), observation }
            }
            3 => Notice::Visited {
                visits: self.list(|any| Visits {
                    service: any.text(),
                    instance: any.text(),
                    requests: any.long(),
                    errors: any.long(),
                }),
            },
            _ => Notice::DataUnclaimed {
                framework,
                data: replica::Unclaimed { volumes: self.map(Self::text) },
            },
        }
    }

    fn slot(&mut self) -> task_slots::Report {
        let progress = Progress {
            position: self.int(),
            elapsed_ms: self.long(),
            queued: self.int(),
            wanted: self.int(),
            is_idle: self.flag(),
            is_closed: self.flag(),
        };
        let earlier = self.list(|any| task_slots::Usage::from((any.long(), any.long())));
        task_slots::Report { task: self.text(), progress, earlier }
    }

    pub(super) fn view(&mut self) -> View {
        let probes = self.map(|any| Probe {
            from: any.address(),
            to: any.list(Self::address),
            port: any.maybe(Self::port),
        });
        let mut view = View { index: self.long(), agent: "7".into(), probes, ..View::default() };
        for (key, value) in self.map(|any| any.maybe(Self::text)) {
            view.table.set(&key, &value);
        }
        view
    }

    pub(super) fn volume_order(&mut self) -> orders::Order {
        let (arrival, ticket, volumes) = (self.text(), self.text(), self.list(Self::volume));
        let repository = Repository {
            url: self.text(),
            password: self.text(),
            environment: self.map(Self::text),
            is_read_only: self.flag(),
            tags: Vec::new(),
            cache: None,
        };
        if self.below(8) == 0 {
            return orders::Order::Probe { snapshot: ticket, repository };
        }
        match self.below(6) {
            0 => orders::Order::Backup {
                volumes,
                dumps: self.list(|any| (any.text(), any.text())),
                repository,
            },
            1 => orders::Order::Serve { volumes, ticket },
            2 => {
                let source = Source {
                    address: self.text(),
                    hostname: self.text(),
                    uses_tls: self.flag(),
                    ticket,
                };
                orders::Order::Fetch { arrival, volumes, source, is_final: self.flag() }
            }
            3 => {
                let volumes = self.list(|any| (any.volume(), any.text()));
                orders::Order::Restore { arrival, volumes, snapshot: self.snapshot(), repository }
            }
            4 => orders::Order::Install { arrival, volumes },
            _ => orders::Order::Retire { volumes, may_be_newer: self.flag() },
        }
    }

    fn volume(&mut self) -> Volume {
        Volume { role: self.text(), id: self.text(), host_path: None }
    }

    fn snapshot(&mut self) -> Snapshot {
        Snapshot {
            id: self.text(),
            bytes: self.long(),
            delay_ms: self.long(),
            allocated_bytes: None,
            is_on_own_disk: false,
            original: None,
        }
    }

    pub(super) fn lease_order(&mut self) -> task_lease::Order {
        let epoch = self.long();
        let peer =
            task_lease::Peer { address: self.text(), hostname: self.text(), uses_tls: self.flag() };
        match self.below(4) {
            0 => task_lease::Order::Hold {
                epoch,
                successor: self.flag().then_some(peer),
                granted: self.maybe(Self::long),
            },
            1 => task_lease::Order::Guarantee { epoch, ticket: self.text() },
            2 => task_lease::Order::Relay {
                epoch,
                holder: peer,
                ticket: self.text(),
                granted: self.maybe(Self::long),
            },
            _ => task_lease::Order::Release { epoch },
        }
    }

    pub(super) fn lease_report(&mut self) -> task_lease::Report {
        let leases = self.map(|any| {
            let (epoch, quiet_ms) = (any.long(), any.long());
            match any.below(3) {
                0 => {
                    task_lease::Status::Holding { epoch, is_valid: any.flag(), is_used: any.flag() }
                }
                1 => task_lease::Status::Guaranteeing { epoch, quiet_ms },
                _ => task_lease::Status::Released { epoch, quiet_ms },
            }
        });
        task_lease::Report {
            request: self.long(),
            ticket: self.text(),
            leases,
            departures: self.list(Self::text),
            relayed: self.map(Self::long),
            tickets: self.map(Self::text),
        }
    }

    pub(super) fn reports(&mut self) -> Reports {
        Reports {
            network: self.maybe(Self::network),
            findings: self.maybe(|any| any.map(|any| any.maybe(|any| any.list(Self::finding)))),
            links: self.maybe(|any| network::links::Report {
                address: any.maybe(Self::socket),
                is_complete: any.flag(),
                broken: any.map(|any| any.list(Self::fault)),
                tunnel: None,
            }),
            ingress: self.maybe(Self::ingress),
            volumes: self.maybe(|any| any.map(Self::status)),
            memory: self.maybe(Self::usage),
            disk: self.maybe(Self::usage),
            log_shipping: self.maybe(Self::text),
            clock: self.maybe(|any| crate::Clock { wall_ms: any.long(), taken_at: None }),
            ..Reports::default()
        }
    }

    pub(super) fn host(&mut self) -> host_record::Record {
        host_record::Record {
            architecture: self.text(),
            kernel: self.text(),
            tools: self.map(Self::text),
            has_kernel_wireguard: self.maybe(Self::flag),
            memory_mb: self.long(),
            swap_mb: self.long(),
            ports: self.list(Self::port),
            routes: self.list(|any| host_record::Route {
                to: any.subnet(),
                interface: any.text(),
                table: any.maybe(Self::int),
            }),
            data_paths: self.list(|any| host_record::DataPath {
                path: any.text(),
                fault: any.maybe(Self::text),
                is_separate: any.flag(),
                size_mb: any.long(),
                free_mb: any.long(),
                inodes: any.long(),
                free_inodes: any.long(),
            }),
            shortfalls: self
                .list(|any| host_record::Shortfall { resource: any.text(), offered: any.long() }),
        }
    }

    pub(super) fn tunnel(&mut self) -> network::model::Settings {
        let (range, services) = (self.subnet(), self.subnet());
        network::model::Settings {
            range,
            services,
            is_encrypted: self.flag(),
            mtu: self.maybe(Self::int),
        }
    }

    fn network(&mut self) -> network::model::Status {
        network::model::Status {
            range: self.maybe(Self::subnet),
            subnet: self.maybe(Self::subnet),
            address: self.maybe(Self::address),
            public_key: self.maybe(Self::text),
            mtu: self.maybe(Self::int),
            error: self.maybe(Self::text),
            warnings: self.list(Self::text),
            blocked: self.list(|any| HostPort { number: any.port(), is_udp: any.flag() }),
            ..network::model::Status::default()
        }
    }

    fn finding(&mut self) -> Finding {
        match self.below(5) {
            0 => Finding::Reachable,
            1 => Finding::TunnelDown,
            2 => Finding::TunnelLosesLargePackets(self.int()),
            3 => Finding::Refused,
            _ => Finding::Failed(self.text()),
        }
    }

    fn fault(&mut self) -> Fault {
        let all = [
            Fault::Tunnel(self.port()),
            Fault::LargePackets(self.int()),
            Fault::Port(self.socket()),
        ];
        all[self.below(3)]
    }

    fn ingress(&mut self) -> ingress::report::Report {
        let version =
            self.maybe(|any| ingress::config::Version { term: any.long(), serial: any.long() });
        let traffic = self.map(|any| Tally {
            epoch: any.long(),
            traffic: Traffic {
                responses: std::array::from_fn(|_| any.long()),
                latencies: std::array::from_fn(|_| any.long()),
                latency_sum_us: any.long(),
            },
        });
        ingress::report::Report {
            version,
            busy: self.list(Self::text),
            traffic,
            connections: self.long() as usize,
            ports: self.list(Self::port),
            problems: self.list(Self::text),
        }
    }

    fn status(&mut self) -> Status {
        match self.below(3) {
            0 => Status::Running(self.text()),
            1 => Status::Done(self.maybe(Self::snapshot)),
            _ => Status::Failed(self.text()),
        }
    }

    fn usage(&mut self) -> task_usage::Report {
        self.map(|any| task_usage::Usage {
            used: any.long(),
            excesses: any.list(Self::long),
            layers: any.map(Self::long),
            requeueable: None,
        })
    }
}
