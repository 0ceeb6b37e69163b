//! An adaptive binary arithmetic coder. The encoder and the decoder share one interface, so that the
//! model is written once and cannot differ between them.

/// Codes bits. A probability is that of a set bit, in units of 1/65536.
pub(super) trait BitCoder {
    /// The encoder writes and returns `bit`. The decoder ignores it and returns the stored bit.
    fn code(&mut self, probability: u16, bit: bool) -> bool;
}

struct Interval {
    low: u32,
    high: u32,
}

impl Interval {
    const FULL: Self = Self { low: 0, high: u32::MAX };

    fn split(&self, probability: u16) -> u32 {
        self.low + ((u64::from(self.high - self.low) * u64::from(probability)) >> 16) as u32
    }

    /// Narrows the interval, and passes on each leading byte that can no longer change.
    fn narrow(&mut self, split: u32, bit: bool, mut shift: impl FnMut(u8)) {
        if bit {
            self.high = split;
        } else {
            self.low = split + 1;
        }
        while (self.low ^ self.high) >> 24 == 0 {
            shift((self.low >> 24) as u8);
            (self.low, self.high) = (self.low << 8, (self.high << 8) | 0xff);
        }
    }
}

pub(super) struct Encoder {
    interval: Interval,
    output: Vec<u8>,
}

impl Encoder {
    pub(super) fn new() -> Self {
        Self { interval: Interval::FULL, output: Vec::new() }
    }

    pub(super) fn finish(mut self) -> Vec<u8> {
        self.output.extend(self.interval.low.to_be_bytes());
        self.output
    }
}

impl BitCoder for Encoder {
    fn code(&mut self, probability: u16, bit: bool) -> bool {
        self.interval.narrow(self.interval.split(probability), bit, |byte| self.output.push(byte));
        bit
    }
}

pub(super) struct Decoder<'a> {
    interval: Interval,
    value: u32,
    input: std::slice::Iter<'a, u8>,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(input: &'a [u8]) -> Option<Self> {
        let (value, rest) = input.split_first_chunk()?;
        Some(Self {
            interval: Interval::FULL,
            value: u32::from_be_bytes(*value),
            input: rest.iter(),
        })
    }
}

impl BitCoder for Decoder<'_> {
    fn code(&mut self, probability: u16, _: bool) -> bool {
        let split = self.interval.split(probability);
        let bit = self.value <= split;
        self.interval.narrow(split, bit, |_| {
            self.value = (self.value << 8) | u32::from(self.input.next().copied().unwrap_or(0));
        });
        bit
    }
}
