//! Splits a payload into unsigned `MessagePack` integers and the literals between them. Any bytes
//! can be split and joined without loss, whether or not they are `MessagePack`.

/// Removes the next literal and the integer that follows it. The last literal has no integer.
pub(super) fn next<'a>(input: &mut &'a [u8]) -> (&'a [u8], Option<u64>) {
    let (bytes, mut position) = (*input, 0_usize);
    while let Some([marker, rest @ ..]) = bytes.get(position..) {
        let width = match marker {
            0xc4 | 0xcc | 0xd0 | 0xd9 => 1,
            0xc5 | 0xcd | 0xd1 | 0xda | 0xdc | 0xde => 2,
            0xc6 | 0xca | 0xce | 0xd2 | 0xdb | 0xdd | 0xdf => 4,
            0xcb | 0xcf | 0xd3 => 8,
            _ => 0,
        };
        let Some((digits, rest)) = rest.split_at_checked(width) else { break };
        let number = digits.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte));
        let value = if width == 0 { u64::from(*marker) } else { number };
        if shortest_form(value).0 == *marker {
            *input = rest;
            return (&bytes[..position], Some(value));
        }
        let skipped = match (marker, rest) {
            (0xa0..=0xbf, _) => usize::from(marker & 0x1f),
            // A binary value that holds a map is split too.
            (0xc4..=0xc6, _) if !matches!(rest, [0x81..=0x8f, 0xa1, ..]) => number as usize,
            (0xd9..=0xdb, _) => number as usize,
            _ => 0,
        };
        position = (position + 1 + width).saturating_add(skipped);
    }
    (std::mem::take(input), None)
}

pub(super) fn write_integer(output: &mut Vec<u8>, value: u64) {
    let (marker, width) = shortest_form(value);
    output.push(marker);
    output.extend_from_slice(&value.to_be_bytes()[8 - width..]);
}

/// Returns an integer's marker, and the number of bytes that follow it.
fn shortest_form(value: u64) -> (u8, usize) {
    match value {
        0..=0x7f => (value as u8, 0),
        0x80..=0xff => (0xcc, 1),
        0x100..=0xffff => (0xcd, 2),
        0x1_0000..=0xffff_ffff => (0xce, 4),
        _ => (0xcf, 8),
    }
}
