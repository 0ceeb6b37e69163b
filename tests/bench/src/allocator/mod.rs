//! Measures allocation time at several cluster sizes and in Mesos's benchmark scenarios.

pub(crate) mod cluster;
pub(crate) mod measure;
mod quotas;
mod scenarios;
mod sizes;

pub(crate) fn run(filter: &str) {
    let is_selected = |name: &str| name.contains(filter);
    println!("milliseconds: median (fastest - slowest), rounds of all variants taking turns");
    for (agents, frameworks) in [(1_000, 100), (5_000, 1_000), (20_000, 2_000), (50_000, 6_000)] {
        if is_selected(&format!("{agents}x{frameworks}")) {
            sizes::measure(agents, frameworks);
        }
    }
    for (name, measure) in scenarios::ALL {
        if is_selected(name) {
            println!("{name}");
            measure();
        }
    }
}
