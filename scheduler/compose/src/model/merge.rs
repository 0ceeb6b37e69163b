//! Merges a later document, or a service that extends another, into the earlier one.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use super::shape::Shape;
use crate::node::{Directive, Node, Result, Value};
use crate::syntax::growth::Growth;

/// Merges two values that have the long syntax.
pub(crate) fn merge(base: &mut Node, later: Node, shape: Shape, growth: &mut Growth) -> Result<()> {
    let replaces = later.directive.is_some()
        || base.directive == Some(Directive::Reset)
        || shape.layers().any(|it| matches!(it, Shape::Whole(_)))
        || changes_log_driver(base, &later, shape);
    match (&mut base.value, later.value) {
        (_, Value::Null) if !replaces => {}
        (Value::Map(entries), Value::Map(more)) if !replaces => {
            base.place = later.place;
            for (key, node) in more {
                let inner = shape.of_child(&key);
                match entries.entry(key) {
                    Entry::Occupied(mut earlier) => merge(earlier.get_mut(), node, inner, growth)?,
                    Entry::Vacant(absent) => drop(absent.insert(node)),
                }
            }
        }
        (Value::List(items), Value::List(more)) if !replaces => {
            // Each of any number of documents copies the whole list.
            items.iter().try_for_each(|it| growth.add_node(it))?;
            let spell = |it: &Node| it.to_json().to_string();
            let mut known: BTreeSet<String> = items.iter().map(spell).collect();
            items.extend(more.into_iter().filter(|it| known.insert(spell(it))));
            deduplicate(items, shape.core());
        }
        (_, value) => *base = Node { place: later.place, value, directive: later.directive },
    }
    Ok(())
}

/// Returns whether this is `logging` with another driver, to which the earlier options do not apply.
fn changes_log_driver(base: &Node, later: &Node, shape: Shape) -> bool {
    matches!(shape, Shape::Record([("driver", _), ("options", _)]))
        && base.get("driver").zip(later.get("driver")).is_some_and(|(old, new)| old != new)
}

/// Lets each item of a keyed list replace an earlier one with the same key.
pub(super) fn deduplicate(items: &mut Vec<Node>, shape: Shape) {
    let Shape::Keyed(_, key) = shape else { return };
    let mut positions = BTreeMap::new();
    for item in std::mem::take(items) {
        match positions.entry(key(&item)) {
            Entry::Occupied(earlier) => items[*earlier.get()] = item,
            Entry::Vacant(absent) => {
                absent.insert(items.len());
                items.push(item);
            }
        }
    }
}
