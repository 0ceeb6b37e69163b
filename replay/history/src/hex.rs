//! Hexadecimal formatting.

/// Formats bytes as lower-case hex, two digits each.
pub fn text(bytes: &[u8]) -> String {
    let digit = |nibble: u8| char::from_digit(nibble.into(), 16).unwrap_or('?');
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_byte_has_two_digits() {
        assert_eq!(super::text(&[0, 0x0f, 0xa5, 0xff]), "000fa5ff");
    }
}
