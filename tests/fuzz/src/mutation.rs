//! A mutation for the values that random bytes rarely form: extreme numbers and multibyte characters.

const NUMBERS: &str = "0 -1 255 65535 65536 2147483647 4294967295 9223372036854775807 \
    -9223372036854775808 18446744073709551615 18446744073709551616 1e308 1e-308 NaN inf null";
/// The first two change their length in lowercase, and the next two are whitespace.
const CHARACTERS: &str = "\u{130} \u{212a} \u{a0} \u{2003} \u{e9} \u{1f600}";

/// Replaces a number of the input with an extreme one, or inserts a multibyte character.
pub fn insert_edge_case(input: &[u8], mut random: usize) -> Vec<u8> {
    let mut below = |limit: usize| {
        let choice = random % limit;
        random /= limit;
        choice
    };
    let digits: Vec<usize> = (0..input.len()).filter(|at| input[*at].is_ascii_digit()).collect();
    let (start, end, values) = if digits.is_empty() || below(3) == 0 {
        let at = below(input.len() + 1);
        (at, at, CHARACTERS)
    } else {
        let at = digits[below(digits.len())];
        let is_digit = |byte: &&u8| byte.is_ascii_digit();
        let before = input[..at].iter().rev().take_while(is_digit).count();
        (at - before, at + input[at..].iter().take_while(is_digit).count(), NUMBERS)
    };
    let values: Vec<&str> = values.split(' ').collect();
    [&input[..start], values[below(values.len())].as_bytes(), &input[end..]].concat()
}
