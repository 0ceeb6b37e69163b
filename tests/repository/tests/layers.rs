//! No module imports from a higher layer of its crate. `purity` checks the layers between crates.

use std::path::Path;

use crate::imports::{origin, root_names};
use crate::tree::{check, files, lines, root, shown};

/// The top-level modules of each layered crate, lowest first.
const LAYERS: &[(&str, &str)] = &[
    ("agent", "checkpoint leases runtime volumes http run"),
    (
        "agent/containers",
        "download launcher storage fetcher images replicas volume_archive container checks isolators containerizer",
    ),
    ("agent/core", "idle_cpus outlet state history decide deferral"),
    (
        "agent/shim",
        "allocator huge_pages lease output_archive cgroups container executable memory_directory runtime_directory channel \
         progress_file inherited counters meter recording results values switchboard slot exec_in_container fork_server supervisor entry",
    ),
    ("common/framework", "env transport config calls resources session driver scheduler"),
    ("common/samples", "api recommendation frame table segments store"),
    ("statemachine", "types model allocator events commands codec invariants api"),
    (
        "scheduler/core",
        "mutation pattern template model stored event codec host members placement volumes preemption waits \
         services jobs releases queue drain operations ingress engine",
    ),
    ("scheduler/chronos", "schema template definition describe views statistics api"),
    ("scheduler/marathon", "schema definition views api events"),
    (
        "scheduler/admission",
        "text json error schema http permissions task_access context identity network definition autoscale failover restate rules \
         launchable harmless confinement sharing reader intent membership access secrets images data slots references frameworks",
    ),
    ("scheduler/routes", "types route endpoint table members openapi"),
    ("scheduler/api", "views handlers dispatch change"),
    (
        "platform/backup",
        "credentials tags program pipe measure version restic listing disks append_only kept orders api",
    ),
    ("scheduler/compose", "limits node yaml redact syntax model load translate"),
    ("platform/channel", "proto clock reports message convert codec rpc stored view_file feed"),
    ("platform/identity", "token session api oidc contexts"),
    (
        "platform/images",
        "compression blob archive api store peer server node catalog coordinator spool pack builder registry_auth",
    ),
    (
        "platform/ingress",
        "password config requests report statistics api certificates acme proxy process",
    ),
    ("journal", "runtime types storage reader raft service"),
    ("libmesos", "runtime state executor scheduler java"),
    ("master", "config auth telemetry wire views quorum leader sessions service frontends run"),
];

/// Returns the module path of a production file, or `None` for test code and deprecated re-exports.
fn module_path(relative: &Path) -> Option<Vec<String>> {
    let path = relative.with_extension("");
    let names = path.iter().map(|name| name.to_string_lossy().into_owned());
    let names: Vec<_> = names.filter(|name| name != "mod").collect();
    let is_exempt = |name: &String| ["lib", "tests", "testing"].contains(&name.as_str());
    (!names.iter().any(is_exempt)).then_some(names)
}

fn violations(package: &str, layers: &str) -> Vec<String> {
    let sources = root().join(package).join("src");
    let crate_root = lines(&sources.join("lib.rs")).join("\n");
    let rank = |module: &str| layers.split(' ').position(|layer| layer == module);
    let mut found = Vec::new();
    for file in files(&sources, &[".rs"]) {
        let relative = file.strip_prefix(&sources).expect("a file below the sources");
        let Some(path) = module_path(relative) else { continue };
        let Some(own) = rank(&path[0]) else {
            found.push(format!("{}: add {} to LAYERS", shown(&file), path[0]));
            continue;
        };
        for name in root_names(&lines(&file).join("\n"), path.len()) {
            if rank(&name).or_else(|| rank(&origin(&crate_root, &name)?)) > Some(own) {
                found.push(format!("{}: imports {name}", shown(&file)));
            }
        }
    }
    found
}

#[test]
fn no_layer_imports_a_higher_one() {
    let found = LAYERS.iter().flat_map(|(package, layers)| violations(package, layers));
    check("lower layers never import higher ones", &found.collect::<Vec<_>>());
}

#[test]
fn a_wrong_order_is_detected() {
    let found = violations("journal", "runtime storage types reader raft service");
    assert!(found.iter().any(|violation| violation.ends_with("imports types")), "{found:?}");
}
