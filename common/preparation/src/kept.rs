//! The copy that an agent keeps of a destroyed volume. Its id follows from the volume's, so a plan can name it in advance.

use crate::volume::{Owner, Record};

/// What a volume of the built-in scheduler shares with one that is created again in its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place<'a> {
    /// The id of its service or group, as the ids of tasks spell it.
    pub owner: &'a str,
    pub name: &'a str,
    pub index: Option<u32>,
}

impl<'a> Place<'a> {
    /// Parses a persistence id. That of a framework's volume has no place.
    pub fn of(volume: &'a str) -> Option<Self> {
        let mut parts = volume.split('#');
        let (owner, _) = parts.next()?.rsplit_once(".instance-")?;
        Some(Self {
            owner,
            name: parts.next()?,
            index: parts.next().and_then(|it| it.parse().ok()),
        })
    }
}

/// Returns the persistence id under which a destroyed volume is kept. A framework's volume is not kept.
///
/// The id of a volume that the scheduler has adopted from Marathon has no place, so its record supplies one.
pub fn kept_as(volume: &str, record: Option<&Record>) -> Option<String> {
    if Place::of(volume).is_some() {
        return Some(volume.to_owned());
    }
    let Owner::Instance { service, index } = &record?.owner else { return None };
    let owner = service.trim_start_matches('/').replace('/', "_");
    let name = volume.split('#').nth(1).unwrap_or(volume);
    let index = index.map_or_default(|it| format!("#{it}"));
    Some(format!("{owner}.instance-adopted#{name}{index}"))
}

/// Returns the id of the copy that a volume leaves if it is [kept](kept_as).
pub fn copy_id(volume: &str) -> String {
    // Masters and agents of different releases must compute the same value.
    let [high, low] = [1_u64, 2].map(|seed| {
        volume.bytes().chain([0; 4]).fold(seed, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29)
        })
    });
    format!("{high:016x}{low:016x}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_volumes_of_an_instance_have_copies_with_different_short_ids() {
        let ids = ["a#0", "b#0", "a#group"].map(|it| copy_id(&format!("db.instance-1#{it}")));
        let starts: std::collections::BTreeSet<_> = ids.iter().map(|it| &it[..8]).collect();
        assert_eq!(starts.len(), 3);
        assert_eq!(ids[0], "3308b254e16f461b075f4c0e441aa12c");
    }

    #[test]
    fn a_recreated_volume_has_the_same_place() {
        let place = Place::of("shop_db.instance-1#data#3");
        assert_eq!(place, Some(Place { owner: "shop_db", name: "data", index: Some(3) }));
        assert_eq!(place, Place::of("shop_db.instance-2#data#3"));
        assert_ne!(place, Place::of("trial_db.instance-2#data#3"));
    }
}
