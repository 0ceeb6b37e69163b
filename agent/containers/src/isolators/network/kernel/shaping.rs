//! Limits the traffic of a network namespace with token bucket filters.
//!
//! Each direction has one ifb device, through which all interfaces are redirected, so they share one limit. Everything
//! is inside the namespace and is destroyed with it.

use std::io;

use netlink_packet_core::{DefaultNla, NLM_F_DUMP};
use netlink_packet_route::RouteNetlinkMessage as Message;
use netlink_packet_route::link::{InfoKind, LinkAttribute};
use netlink_packet_route::tc::{
    TcAction, TcActionAttribute, TcActionMirrorOption, TcActionOption, TcActionType, TcAttribute,
    TcFilterU32Option, TcHandle, TcMessage, TcMirror, TcMirrorActionType, TcOption, TcU32Key,
    TcU32Selector, TcU32SelectorFlags,
};
use protocol::v1::TrafficControlStatistics;

use super::links::{CREATE, Links, REPLACE, is_new};
use super::sysctl;

/// The smallest bucket, which holds a few jumbo frames.
pub(crate) const BURST_MIN: u64 = 32 << 10;
/// The smallest queue, which holds two offloaded TCP segments.
const QUEUE_MIN: u64 = 160 << 10;
const FILTER_PRIORITY: u32 = 0x6d73;
const BUCKET: TcHandle = TcHandle { major: 1, minor: 0 };

// From linux/pkt_sched.h.
const TCA_TBF_PARMS: u16 = 1;
const TCA_TBF_RATE64: u16 = 4;
const TCA_TBF_PRATE64: u16 = 5;
const TCA_TBF_BURST: u16 = 6;
const TCA_TBF_PBURST: u16 = 7;
const TC_LINKLAYER_ETHERNET: u8 = 1;

/// A token bucket. Rates are in bytes per second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limit {
    pub(crate) rate: u64,
    pub(crate) ceiling: Option<u64>,
    pub(crate) burst: u64,
}

/// The ifb device, `clsact` hook and statistics id of egress and ingress.
const DIRECTIONS: [(&str, u16, &str); 2] = [
    ("ifb-egress", TcHandle::MIN_EGRESS, "bw_limit"),
    ("ifb-ingress", TcHandle::MIN_INGRESS, "ingress_bw_limit"),
];

/// Sets or removes the egress and ingress limits of the calling thread's network namespace.
pub(crate) fn apply(limits: [Option<Limit>; 2]) -> io::Result<()> {
    let links = Links::of_host()?;
    for ((device, hook, _), limit) in DIRECTIONS.into_iter().zip(limits) {
        let Some(limit) = limit else {
            if let Ok(index) = links.index(device) {
                // This fails if the limit is already removed.
                let _ = links.change(
                    0,
                    Message::DelQueueDiscipline(message(index, TcHandle::ROOT, BUCKET, "tbf")),
                );
            }
            continue;
        };
        links.ensure(device, InfoKind::Ifb, LinkAttribute::TxQueueLen(1000))?;
        let _ = sysctl(&format!("ipv6/conf/{device}/disable_ipv6"), "1");
        let target = links.index(device)?;
        let mut bucket = message(target, TcHandle::ROOT, BUCKET, "tbf");
        bucket.attributes.push(TcAttribute::Options(bucket_options(limit)));
        links.change(REPLACE, Message::NewQueueDiscipline(bucket))?;
        for interface in &nix::net::if_::if_nameindex()? {
            if interface.name().to_bytes().starts_with(b"eth") {
                redirect(&links, interface.index(), hook, target)?;
            }
        }
    }
    Ok(())
}

/// Reads the counters of a namespace's limits.
pub(crate) fn statistics(links: &Links) -> io::Result<Vec<TrafficControlStatistics>> {
    let devices = DIRECTIONS.map(|(device, _, id)| (links.index(device).ok(), id));
    let mut all = Vec::new();
    links.0.request(NLM_F_DUMP, Message::GetQueueDiscipline(TcMessage::default()), |message| {
        let Message::NewQueueDiscipline(queue) = message else { return };
        let device = devices.iter().find(|(index, _)| *index == Some(queue.header.index as u32));
        for attribute in queue.attributes.iter().filter(|_| queue.header.handle == BUCKET) {
            if let (TcAttribute::Stats(it), Some((_, id))) = (attribute, device) {
                all.push(TrafficControlStatistics {
                    id: (*id).to_owned(),
                    backlog: Some(it.backlog.into()),
                    bytes: Some(it.bytes),
                    drops: Some(it.drops.into()),
                    overlimits: Some(it.overlimits.into()),
                    packets: Some(it.packets.into()),
                    qlen: Some(it.qlen.into()),
                    ..Default::default()
                });
            }
        }
    })?;
    Ok(all)
}

/// Redirects one direction of an interface to the device `target`, unless it is redirected already.
fn redirect(links: &Links, interface: u32, hook: u16, target: u32) -> io::Result<()> {
    let handle = |minor| TcHandle { major: u16::MAX, minor };
    let hooks = message(interface, TcHandle::CLSACT, handle(0), "clsact");
    is_new(links.change(CREATE, Message::NewQueueDiscipline(hooks)))?;
    let mut filter = message(interface, handle(hook), TcHandle::UNSPEC, "u32");
    filter.header.info = FILTER_PRIORITY << 16 | u32::from((libc::ETH_P_ALL as u16).to_be());
    let mut exists = false;
    links.0.request(NLM_F_DUMP, Message::GetTrafficFilter(filter.clone()), |_| exists = true)?;
    if exists {
        return Ok(());
    }
    let mut everything = TcU32Selector::default();
    (everything.flags, everything.nkeys) = (TcU32SelectorFlags::Terminal, 1);
    everything.keys.push(TcU32Key::default());
    let mut mirror = TcMirror::default();
    mirror.generic.action = TcActionType::Stolen;
    (mirror.eaction, mirror.ifindex) = (TcMirrorActionType::EgressRedir, target);
    let mut action = TcAction::default();
    action.attributes.extend([
        TcActionAttribute::Kind("mirred".to_owned()),
        TcActionAttribute::Options(vec![TcActionOption::Mirror(TcActionMirrorOption::Parms(
            mirror,
        ))]),
    ]);
    let options =
        [TcFilterU32Option::Selector(everything), TcFilterU32Option::Action(vec![action])];
    filter.attributes.push(TcAttribute::Options(options.map(TcOption::U32).into()));
    links.change(CREATE, Message::NewTrafficFilter(filter))
}

fn bucket_options(Limit { rate, ceiling, burst }: Limit) -> Vec<TcOption> {
    let word = |value: u64| u32::try_from(value).unwrap_or(u32::MAX).to_ne_bytes().to_vec();
    let ratespec = |rate| [vec![0, TC_LINKLAYER_ETHERNET, 0, 0, 0, 0, 0, 0], word(rate)].concat();
    let (peak, queue) = (ceiling.unwrap_or(0), (rate / 20).max(QUEUE_MIN));
    let options = [
        // struct tc_tbf_qopt. The burst attributes override its last two fields.
        (TCA_TBF_PARMS, [ratespec(rate), ratespec(peak), word(queue), word(0), word(0)].concat()),
        (TCA_TBF_RATE64, rate.to_ne_bytes().to_vec()),
        (TCA_TBF_PRATE64, peak.to_ne_bytes().to_vec()),
        (TCA_TBF_BURST, word(burst)),
        (TCA_TBF_PBURST, word((peak / 200).max(BURST_MIN))),
    ];
    options.map(|(kind, value)| TcOption::Other(DefaultNla::new(kind, value))).into()
}

fn message(interface: u32, parent: TcHandle, handle: TcHandle, kind: &str) -> TcMessage {
    let mut message = TcMessage::with_index(interface as i32);
    (message.header.parent, message.header.handle) = (parent, handle);
    message.attributes.push(TcAttribute::Kind(kind.to_owned()));
    message
}
