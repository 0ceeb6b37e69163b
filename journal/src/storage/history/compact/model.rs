//! Predicts each token of an entry from the earlier entries of its block. A correct prediction costs
//! a small fraction of a bit.
//!
//! Every rule and constant here is part of the stored format.

use super::coder::BitCoder;

const TABLE_BITS: u32 = 16;
/// A probability moves by at least 1/128 of its error.
const ADAPTATION_LIMIT: u8 = 128;
/// The number of leading bits of a number whose distribution is learned.
const MODELLED_BITS: u32 = 6;

/// What a literal reveals about the integer that follows it.
#[derive(Clone, Copy, Default)]
pub(super) struct LiteralContext {
    /// The last eight bytes.
    suffix: u64,
    /// The last one-letter map key, or else the last byte. `None` for an empty literal.
    field: Option<u64>,
    starts_binary: bool,
}

impl LiteralContext {
    pub(super) fn of(literal: &[u8]) -> Self {
        let end = &literal[literal.len().saturating_sub(8)..];
        let key = end.windows(2).rfind(|pair| pair[0] == 0xa1).map(|pair| 256 + u64::from(pair[1]));
        let field = key.or(end.last().copied().map(u64::from));
        let starts_binary = matches!(literal, [0xc4..=0xc6, ..]);
        let suffix = end.iter().fold(0, |suffix, byte| (suffix << 8) | u64::from(*byte));
        // Lengths vary too much to be a useful context.
        Self {
            suffix: if starts_binary { field.unwrap_or(0) } else { suffix },
            field,
            starts_binary,
        }
    }
}

/// The position within the current entry.
#[derive(Default)]
struct Position {
    /// The first integer, typically a timestamp.
    first: Option<u64>,
    previous: u64,
    /// The integer before the current binary value, typically its type.
    section: u64,
    field: u64,
    /// The last integer of the previous field, typically the id of the object being described.
    anchor: u64,
    context: u64,
}

pub(super) struct Model<C> {
    pub(super) coder: C,
    /// Probabilities and their adaptation divisors, by context hash.
    probabilities: Vec<(u16, u8)>,
    /// The last value seen, by context hash.
    values: Vec<u64>,
    position: Position,
}

impl<C: BitCoder> Model<C> {
    pub(super) fn new(coder: C) -> Self {
        let (probabilities, values) =
            (vec![(1 << 15, 2); 1 << TABLE_BITS], vec![0; 1 << TABLE_BITS]);
        Self { coder, probabilities, values, position: Position::default() }
    }

    /// Starts an entry, and codes its kind and term.
    pub(super) fn header(&mut self, fields: [u64; 2]) -> [u64; 2] {
        self.position = Position::default();
        [0, 1].map(|field| {
            let context = mix(1, field as u64);
            let predicted = self.choose(context, &[self.values[slot(context)]], fields[field]);
            let value = predicted.unwrap_or_else(|| self.number(context, fields[field]));
            self.values[slot(context)] = value;
            value
        })
    }

    /// Codes a literal's number in the dictionary. `unused` is the number of a new literal.
    pub(super) fn literal(&mut self, number: u64, unused: u64) -> u64 {
        let context = mix(2, self.position.context);
        let slots = [slot(mix(context, self.position.previous)), slot(context)];
        let number = match self.choose(context, &slots.map(|slot| self.values[slot]), number) {
            Some(number) => number,
            None if self.bit(mix(3, context), number == unused) => unused,
            None => self.number(context, number),
        };
        for slot in slots {
            self.values[slot] = number;
        }
        number
    }

    /// Codes the length of a new literal, and whether it ends the entry.
    pub(super) fn definition(&mut self, length: usize, is_last: bool) -> (usize, bool) {
        (self.number(mix(4, 0), length as u64) as usize, self.bit(mix(4, 1), is_last))
    }

    /// Codes the integer that follows a literal.
    pub(super) fn integer(&mut self, literal: LiteralContext, value: u64) -> u64 {
        let position = &mut self.position;
        if literal.starts_binary {
            position.section = position.previous;
        }
        if let Some(field) = literal.field.filter(|field| *field != position.field) {
            (position.field, position.anchor) = (field, position.previous);
        }
        let Position { section, field, anchor, first, .. } = *position;
        let (place, first) = (mix(literal.suffix, field), first.unwrap_or(0));
        let context = mix(place, section);

        let of_anchor = slot(mix(mix(5, place), anchor));
        let of_context = slot(mix(6, context));
        let in_sequence = slot(mix(mix(7, context), anchor));
        let successor = slot(mix(mix(mix(8, place), anchor), self.values[in_sequence]));
        let offset = slot(mix(9, context));
        let of_field = slot(mix(mix(10, field), section));
        let predictions = [
            self.values[of_anchor],
            self.values[of_context],
            self.values[successor],
            self.values[offset].wrapping_add(first),
        ];
        let value = self.choose(context, &predictions, value).unwrap_or_else(|| {
            let base = self.values[of_field];
            let context = mix(mix(field, section), literal.field.is_some().into());
            if self.bit(mix(11, context), value < base) {
                base.wrapping_sub(self.number(mix(12, context), base.wrapping_sub(value)))
            } else {
                base.wrapping_add(self.number(mix(13, context), value.wrapping_sub(base)))
            }
        });

        for slot in [of_anchor, of_context, in_sequence, successor, of_field] {
            self.values[slot] = value;
        }
        self.values[offset] = value.wrapping_sub(first);
        self.position.first.get_or_insert(value);
        (self.position.previous, self.position.context) = (value, context);
        value
    }

    /// Codes which prediction is correct, if any.
    fn choose(&mut self, context: u64, predictions: &[u64], value: u64) -> Option<u64> {
        let agreement =
            predictions.iter().fold(0, |bits, it| bits * 2 + u64::from(*it == predictions[0]));
        for (rank, prediction) in predictions.iter().enumerate() {
            if !predictions[..rank].contains(prediction)
                && self.bit(mix(context, agreement * 4 + rank as u64), *prediction == value)
            {
                return Some(*prediction);
            }
        }
        None
    }

    /// Codes a number as its bit length and its bits.
    fn number(&mut self, context: u64, value: u64) -> u64 {
        let length = u64::from(value.bit_width());
        let length = (self.bits(mix(14, context), 7, 7, length) - 128).min(64);
        match length {
            0 => 0,
            _ => self.bits(mix(mix(15, context), length), length as u32 - 1, MODELLED_BITS, value),
        }
    }

    /// Codes the lowest `count` bits, and returns them after a leading one.
    fn bits(&mut self, context: u64, count: u32, modelled: u32, value: u64) -> u64 {
        (0..count).fold(1, |prefix, done| {
            let bit = (value >> (count - 1 - done)) & 1 == 1;
            let context = mix(context, if done < modelled { prefix } else { 0 });
            prefix * 2 + u64::from(self.bit(context, bit))
        })
    }

    fn bit(&mut self, context: u64, bit: bool) -> bool {
        let (probability, divisor) = &mut self.probabilities[slot(context)];
        let bit = self.coder.code(*probability, bit);
        if bit {
            *probability += (u16::MAX - *probability) / u16::from(*divisor);
        } else {
            *probability -= *probability / u16::from(*divisor);
        }
        *divisor = (*divisor + 1).min(ADAPTATION_LIMIT);
        bit
    }
}

fn mix(context: u64, value: u64) -> u64 {
    (context.rotate_left(29) ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

fn slot(context: u64) -> usize {
    (context >> (u64::BITS - TABLE_BITS)) as usize
}
