//! Tests which copies a shortage deletes, and the copies on other disks.

use std::fs::File;
use std::time::{Duration, SystemTime};

use agent_containers::storage::kept_copies::Origin;
use tempfile::TempDir;

use super::*;
use crate::volumes::kept;

/// Returns a store with the directory of its own copies, and that of another disk's.
fn fixture() -> (TempDir, CopyStore, [PathBuf; 2]) {
    let root = tempfile::tempdir().expect("a temporary directory");
    let store = CopyStore::new(root.path());
    let parents = [store.volumes.join(REPLACED), root.path().join("disk/volumes").join(REPLACED)];
    (root, store, parents)
}

fn create(parent: &Path, id: &str, age_hours: u64, is_destroyed: bool) -> PathBuf {
    let kept = kept_copies::create(parent, id).expect("created");
    Origin { id: "data".into(), is_destroyed, ..Origin::default() }.write(&kept, None);
    fs::create_dir(kept.join("data")).expect("created");
    let time = SystemTime::now() - Duration::from_hours(age_hours);
    File::open(&kept).and_then(|it| it.set_modified(time)).expect("dated");
    kept
}

#[test]
fn only_unused_copies_of_destroyed_volumes_on_the_short_disk_are_expendable_oldest_first() {
    let copy = |id: &str, device: u64, kept_ms, is_destroyed| {
        let copy = Reported {
            volume: id.into(),
            role: None,
            arrival: None,
            is_intact: true,
            is_destroyed,
            overwritten: None,
            kept_ms,
            expires_ms: None,
            bytes: None,
        };
        (Path::new(REPLACED).join(id), (device, copy))
    };
    let copies = Listing::from([
        copy("new", 1, 5, true),
        copy("old", 1, 4, true),
        copy("replaced", 1, 3, false),
        copy("restoring", 1, 2, true),
        copy("elsewhere", 2, 1, true),
    ]);
    let found = expendable(&copies, 1, &BTreeSet::from(["restoring".to_owned()]));
    assert_eq!(found.iter().map(|(_, it)| it.volume.as_str()).collect::<Vec<_>>(), ["old", "new"]);
}

#[test]
fn a_shortage_deletes_copies_until_it_ends_and_spares_those_being_restored() {
    let (root, store, [own, other]) = fixture();
    let all = [
        create(&own, "replaced", 5, false),
        create(&other, "pinned", 4, true),
        create(&own, "open", 3, true),
        create(&other, "old", 2, true),
        create(&own, "new", 1, true),
    ];
    assert!(store.scan(&other, || true));
    let arrival = store.volumes.join(ARRIVALS).join("1");
    let pinned = store.open("pinned").expect("opened");
    kept::pin(&store, (&arrival, &arrival.join("record")), "data", &pinned.kept).expect("pinned");
    drop(pinned);
    let _open = store.open("open").expect("opened");
    let remaining = || all.each_ref().map(|it| it.exists());
    store.relieve(root.path(), || false);
    assert_eq!(remaining(), [true; 5]);
    store.relieve(root.path(), || all[3].exists());
    assert_eq!(remaining(), [true, true, true, false, true]);
    store.relieve(root.path(), || true);
    assert_eq!(remaining(), [true, true, true, false, false]);
    assert_eq!(entries(&store.volumes.join(TRASH)).count(), 0);
}

#[test]
fn a_copy_on_another_disk_is_listed_opened_expired_and_deleted_in_place() {
    let (_root, store, [_, other]) = fixture();
    let (kept, expired) = (create(&other, "a", 1, true), create(&other, "b", 169, true));
    assert!(!store.scan(&other, || false));
    assert!(store.on_other_disks().is_empty() && expired.exists());
    assert!(store.scan(&other, || true));
    store.measure(&other);
    let listed = store.on_other_disks();
    assert!(listed.len() == 1 && listed["a"].bytes.is_some() && !expired.exists());
    let open = store.open("a").expect("opened");
    assert_eq!(open.data, kept.join("data"));
    assert_eq!(store.delete("a").map_err(|error| error.kind()), Err(ErrorKind::WouldBlock));
    drop(open);
    store.delete("a").expect("deleted");
    assert!(store.on_other_disks().is_empty() && !kept.exists());
}

#[test]
fn a_pinned_copy_whose_disk_is_missing_does_not_count_as_installed() {
    let (root, store, [_, other]) = fixture();
    let (copy, arrival) = (create(&other, "a", 1, true), store.volumes.join(ARRIVALS).join("1"));
    kept::pin(&store, (&arrival, &arrival.join("record")), "data", &copy).expect("pinned");
    // No scan has listed it, as after a restart of the agent.
    let pinned = || kept::pinned(&store, &arrival, "data");
    assert_eq!(pinned().expect("found"), Some(copy.join("data")));
    fs::remove_dir(copy.join("data")).expect("installed");
    assert_eq!(pinned().expect("found"), None);
    fs::rename(root.path().join("disk"), root.path().join("unmounted")).expect("renamed");
    pinned().expect_err("its disk is missing");
}
