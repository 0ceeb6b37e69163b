//! The records of append-only files. A record is the length of its body, its CRC-32 and the body.

/// Returns the record with this body.
pub fn encode(body: &[u8]) -> Vec<u8> {
    let head = [body.len() as u32, crc32fast::hash(body)].map(u32::to_le_bytes);
    [head.as_flattened(), body].concat()
}

/// Iterates over the bodies, up to the first record that is torn, corrupt or empty. A host crash can leave zeros.
pub fn bodies(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = bytes.split_first_chunk::<4>()?;
        let (checksum, rest) = rest.split_first_chunk::<4>()?;
        let (body, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        if body.is_empty() || crc32fast::hash(body) != u32::from_le_bytes(*checksum) {
            return None;
        }
        bytes = rest;
        Some(body)
    })
}
