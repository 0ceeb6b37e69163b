//! Updates a map entry in place.

use imbl::OrdMap;

/// Modifies the entry at `key`, inserting the default if it is missing. `OrdMap::entry` would look the key up two or
/// three times.
pub(crate) fn alter<K: Ord + Clone, V: Clone + Default, R>(
    map: &mut OrdMap<K, V>,
    key: &K,
    change: impl FnOnce(&mut V) -> R,
) -> R {
    if let Some(value) = map.get_mut(key) {
        return change(value);
    }
    let mut value = V::default();
    let result = change(&mut value);
    map.insert(key.clone(), value);
    result
}
