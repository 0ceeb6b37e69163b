//! Bounds the memory that an agent's message takes once it is decoded. Two bytes on the wire can become a whole struct.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// The maximum estimate. It allows the inventory of several thousand tasks.
pub(super) const DECODED_BYTES_MAX: usize = 256 << 20;
/// Smaller messages are not examined, because they cannot come close to the maximum.
const EXAMINED_BYTES_MIN: usize = 16 << 10;
/// The estimate for a string or a nested message.
const FIELD_BYTES: usize = 512;
/// The estimate for a task or an executor in an inventory. They embed the largest messages.
const INVENTORY_ITEM_BYTES: usize = 8 << 10;
/// The field numbers from `FromAgent` to a `FrameworkInventory`.
const FRAMEWORK_INVENTORY: [u32; 3] = [1, 19, 2];
/// prost rejects deeper messages.
const DEPTH_MAX: usize = 100;

/// Returns whether an encoded `FromAgent` is safe to decode.
pub(super) fn is_bounded(message: &[u8]) -> bool {
    let mut budget = DECODED_BYTES_MAX;
    message.len() < EXAMINED_BYTES_MIN || charge(message, &mut Vec::new(), &mut budget)
}

/// Treats every length-delimited field as a message, up to its first malformed byte, which needs no schema.
fn charge(mut bytes: &[u8], path: &mut Vec<u32>, budget: &mut usize) -> bool {
    while let Ok((tag, wire_type)) = decode_key(&mut bytes) {
        if wire_type != WireType::LengthDelimited {
            if skip_field(wire_type, tag, &mut bytes, DecodeContext::default()).is_err() {
                break;
            }
            continue;
        }
        let length = decode_varint(&mut bytes).ok().and_then(|it| usize::try_from(it).ok());
        let Some((field, rest)) = length.and_then(|it| bytes.split_at_checked(it)) else { break };
        let cost = if *path == FRAMEWORK_INVENTORY { INVENTORY_ITEM_BYTES } else { FIELD_BYTES };
        let Some(left) = budget.checked_sub(cost) else { return false };
        (bytes, *budget) = (rest, left);
        path.push(tag);
        if path.len() <= DEPTH_MAX && !charge(field, path, budget) {
            return false;
        }
        path.pop();
    }
    true
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use protocol::agents::{
        FrameworkInventory, FromAgent, Hello, Inventory, TaskInventory, from_agent,
    };

    use super::*;

    fn encoded(hello: Hello) -> Vec<u8> {
        FromAgent { message: Some(from_agent::Message::Hello(hello)) }.encode_to_vec()
    }

    #[test]
    fn many_empty_items_exceed_the_bound() {
        assert!(size_of::<TaskInventory>() <= INVENTORY_ITEM_BYTES);
        let names =
            |count| Hello { running_frameworks: vec![String::new(); count], ..Hello::default() };
        assert!(is_bounded(&encoded(names(100_000))) && !is_bounded(&encoded(names(600_000))));
        let tasks = |count| {
            let framework = FrameworkInventory {
                tasks: vec![TaskInventory::default(); count],
                ..FrameworkInventory::default()
            };
            Hello {
                inventory: Some(Inventory { frameworks: vec![framework], ..Inventory::default() }),
                ..Hello::default()
            }
        };
        assert!(is_bounded(&encoded(tasks(10_000))) && !is_bounded(&encoded(tasks(33_000))));
    }
}
