//! Sealing, rotation and the transfer of keys.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use platform_state::Sealed;

use crate::{Error, Keyring, ids_in};

fn empty() -> (tempfile::TempDir, Keyring) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let keyring = Keyring::load(directory.path()).expect("loaded");
    assert_eq!(fs::read_dir(directory.path()).expect("listed").count(), 0);
    (directory, keyring)
}

#[test]
fn a_value_opens_only_unchanged_and_for_its_context() {
    let (_directory, keyring) = empty();
    let key = keyring.generate().expect("generated");
    let sealed = keyring.seal(key, "a", b"hunter2").expect("sealed");
    assert_ne!(keyring.seal(key, "a", b"hunter2").expect("sealed"), sealed);
    assert_eq!(**keyring.open("a", &sealed).expect("opened"), *b"hunter2");
    assert!(matches!(keyring.open("b", &sealed), Err(Error::Corrupt)));
    for index in 0..sealed.bytes.len() {
        let mut flipped = sealed.bytes.to_vec();
        flipped[index] ^= 1;
        for bytes in [flipped.into(), sealed.bytes.slice(..index)] {
            assert!(matches!(keyring.reseal(key, &Sealed { key, bytes }), Err(Error::Corrupt)));
        }
    }
}

#[test]
fn a_resealed_value_needs_only_the_new_key() {
    let ((_one, first), (directory, second)) = (empty(), empty());
    let [old, new] = [(); 2].map(|()| first.generate().expect("generated"));
    let sealed = first.seal(old, "a", b"value").expect("sealed");
    let export = first.export(&BTreeSet::from([old]));
    assert_eq!([(); 2].map(|()| second.import(&export).expect("imported")), [1, 0]);
    let restarted = Keyring::load(directory.path()).expect("loaded");
    assert!(matches!(restarted.open("a", &sealed), Err(Error::UnknownKey(it)) if it == old));
    let resealed = first.reseal(new, &sealed).expect("resealed");
    assert_eq!(**restarted.open("a", &resealed).expect("opened"), *b"value");
}

#[test]
fn a_corrupt_key_is_rejected_and_can_be_replaced() {
    let (directory, keyring) = empty();
    let key = keyring.generate().expect("generated");
    let export = keyring.export(&BTreeSet::new());
    assert_eq!(
        ids_in(&format!("# keys\r\n\r\n{}", *export)).expect("valid"),
        BTreeSet::from([key])
    );
    let corrupt = export.replace(&format!("{key:016x}"), &format!("{:016x}", !key));
    assert!(matches!(keyring.import(&format!("\n{corrupt}")), Err(Error::Malformed(2))));

    let path = directory.path().join(format!("keys/{key:016x}.key"));
    assert_eq!(fs::metadata(&path).expect("exists").permissions().mode() & 0o777, 0o600);
    fs::write(path, corrupt).expect("written");
    let restarted = Keyring::load(directory.path()).expect("loaded");
    assert_eq!(restarted.import(&export).expect("imported"), 1);
    assert!(Keyring::load(directory.path()).expect("loaded").contains(key));
}
