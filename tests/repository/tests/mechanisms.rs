//! Durable writes, disk scans, the import of volumes and the consequences of a restore have one implementation each.

use crate::tree::{check, files, lines, root, shown};

/// Lists the production files outside `exempt` whose code, without comments and unit tests, matches.
fn sources_where(exempt: &[&str], matches: fn(&str) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    for path in files(&root(), &[".rs"]) {
        let name = shown(&path);
        let is_test =
            name.split(['/', '.']).any(|part| ["tests", "testing", "proptests"].contains(&part));
        let code = lines(&path).into_iter().take_while(|line| line != "mod tests {");
        let code: String = code.filter(|line| !line.trim_start().starts_with("//")).collect();
        if !is_test && !exempt.iter().any(|prefix| name.starts_with(prefix)) && matches(&code) {
            found.push(name);
        }
    }
    found
}

fn syncs_and_renames(code: &str) -> bool {
    let has_any = |calls: &[&str]| calls.iter().any(|call| code.contains(call));
    has_any(&["sync_all", "sync_data", "fsync(", "fdatasync(", "syncfs("])
        && has_any(&["fs::rename", "renameat", ".persist(", ".persist_noclobber("])
}

#[test]
fn only_one_crate_combines_a_sync_and_a_rename() {
    let exempt = [
        "common/durable/",
        // These move many entries into a volume that containers can change, so they work on descriptors and sync once.
        "agent/containers/src/storage/merge/mod.rs",
        "agent/containers/src/storage/seed.rs",
        "agent/containers/src/volume_archive/import.rs",
    ];
    check("write files with the crate durable-file", &sources_where(&exempt, syncs_and_renames));
    let all = sources_where(&[], syncs_and_renames);
    for prefix in exempt {
        assert!(all.iter().any(|name| name.starts_with(prefix)), "{prefix} needs no exemption");
    }
}

#[test]
fn only_the_disk_scanner_measures_workloads() {
    // These measure a directory once: an image's layer, and the copy of a Docker configuration.
    let exempt = [
        "agent/containers/src/isolators/disk_gate.rs",
        "agent/containers/src/containerizer/mesos/docker_config.rs",
    ];
    let found = sources_where(&exempt, |code| code.contains("du::measure"));
    assert_eq!(found, ["agent/containers/src/isolators/disk/scanner/mod.rs"]);
}

/// Returns whether code reads the scheduler's record of a restore, or asks which history an agent has seen.
fn reads_restore(code: &str) -> bool {
    let fields = [".restored_at", ".is_restore_unconfirmed", ".abandoned_at", ".early_runs"];
    let is_read = |field: &&str| {
        // Neither a method of that name, nor the assignment to the settings of the cluster's state machine.
        let mut rests = code.split(*field).skip(1);
        rests.any(|rest| !rest.starts_with('(') && !rest.starts_with(" = "))
    };
    fields.iter().any(is_read) || code.contains(".epoch_that_skipped(")
}

#[test]
fn only_one_module_knows_that_the_masters_were_restored() {
    let exempt = [
        "scheduler/core/src/volumes/restore/",
        // These store the record.
        "scheduler/core/src/model/state.rs",
        "scheduler/core/src/event/",
        // These are below the scheduler, and get the time in their commands.
        "statemachine/",
        "platform/state/src/backups/",
    ];
    check("ask scheduler_core::volumes::restore", &sources_where(&exempt, reads_restore));
    let all = sources_where(&[], reads_restore);
    for prefix in exempt {
        assert!(all.iter().any(|name| name.starts_with(prefix)), "{prefix} needs no exemption");
    }
}

#[test]
fn only_the_import_derives_a_kind_from_the_name_of_a_volume() {
    let exempt = [
        "scheduler/core/src/stored/",
        // A definition may omit the kind, and the list of volumes then omits it too.
        "scheduler/core/src/template/storage.rs",
        "scheduler/compose/src/translate/existing.rs",
        // These validate the names that a Compose file chooses.
        "scheduler/compose/src/translate/identity.rs",
        "scheduler/compose/src/translate/local_paths.rs",
    ];
    let found = sources_where(&exempt, |code| code.contains("::of_unrecorded("));
    check("read the kind from the volume's record", &found);
}
