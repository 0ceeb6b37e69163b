//! Translates reservations and limits. A service requests little, and has no limit that Docker would not set.

use container_model::Flag;
use scheduler_core::template::{Amount, Container, Limit};

use super::context::{Context, Draft, megabytes, number};
use crate::node::Node;

/// The default, and a second value that a deployed service keeps, so that an unchanged file restarts nothing.
const DEFAULT_CPUS: [f64; 2] = [0.005, 0.05];
const DEFAULT_MEGABYTES: [f64; 2] = [8.0, 64.0];
/// The smallest amount that the scheduler represents.
const AMOUNT_MIN: f64 = 0.001;

pub(super) fn translate<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>) {
    let [limits, reservations] =
        ["limits", "reservations"].map(|it| draft.deployed(&["resources", it]));
    let of = |owner: Option<&'a Node>, key: &str| owner?.get(key);
    let cpus = (of(reservations, "cpus"), draft.take("cpus").or(of(limits, "cpus")));
    let memory = (
        draft.take("mem_reservation").or(of(reservations, "memory")),
        draft.take("mem_limit").or(of(limits, "memory")),
    );
    let deployed = context.deployed(draft.name).map_or_default(|it| it.resources);
    let Container { resources, limits: ceilings, .. } = &mut draft.container;
    let ceilings = ceilings.get_or_insert_default();
    for (name, (request, limit), defaults, current, resource, ceiling) in [
        ("cpus", cpus, DEFAULT_CPUS, deployed.cpus, &mut resources.cpus, &mut ceilings.cpus),
        ("mem", memory, DEFAULT_MEGABYTES, deployed.mem, &mut resources.mem, &mut ceilings.mem),
    ] {
        let amount = |node: Option<&Node>| {
            let given = node.map(number).filter(|it| *it > 0.0)?;
            Some(if name == "mem" { megabytes(given) } else { given.max(AMOUNT_MIN) })
        };
        let maximum = amount(limit);
        let [default, former] = defaults.map(|it| it.min(maximum.unwrap_or(it)));
        let default = if current == Amount::of(former) { former } else { default };
        let requested = amount(request).unwrap_or(default);
        if let Some(it) = request.filter(|_| maximum.is_some_and(|it| it < requested)) {
            context.error(it, "it exceeds the limit; lower it");
        }
        *resource = context.bounded(request.unwrap_or(draft.node), requested);
        let maximum = limit.zip(maximum).map(|(node, maximum)| context.bounded(node, maximum));
        *ceiling = Some(maximum.map_or(Limit::Unlimited, Limit::AtMost));
    }
    if let Some(it) = of(limits, "pids").filter(|_| draft.node.get("pids_limit").is_none()) {
        context.set(draft, it, Flag::PidsLimit, it.as_str());
    }
    if let Some(it) = reservations {
        context.only(it, &["cpus", "memory", "devices"]);
    }
    gpus(context, draft, of(reservations, "devices").map_or(&[], Node::items));
}

fn gpus<'a>(context: &mut Context<'a>, draft: &mut Draft<'a>, devices: &'a [Node]) {
    let (mut count, requests) = (0_u32, draft.take_items("gpus"));
    let is_gpu = |it: &Node| it.items_of("capabilities").iter().any(|it| it.as_str() == "gpu");
    for it in devices.iter().filter(|it| !is_gpu(it)) {
        context.error(it, "only GPUs can be reserved; use `devices` for others");
    }
    for it in requests.iter().chain(devices) {
        context.only(it, &["capabilities", "count", "driver"]);
        count = count.saturating_add(it.str_of("count").parse().unwrap_or_else(|_| {
            context.warn(it, "it gets one GPU, because the scheduler allocates them; set `count`");
            1
        }));
    }
    if draft.node.str_of("runtime") == "nvidia" {
        draft.take("runtime");
        count = count.max(1);
    }
    draft.container.resources.gpus = count;
}
