//! Subjects: the keys by which segments index their entries.

/// Something that entries can be about, as a number: the journal does not know what it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subject(pub(crate) u64);

/// Says what proposals are about. Two subjects may share a number, so whoever looks one up has to look at
/// the entries that are found.
#[derive(Clone, Copy, Debug)]
pub struct Subjects {
    /// Number of these rules. The index of a segment that was closed under others is not used: its entries
    /// are read instead.
    pub rules: u32,
    /// Called once more for each entry when its segment is closed.
    pub of: fn(payload: &[u8]) -> Vec<Subject>,
}

impl Subjects {
    /// Nothing is about anything.
    pub const NONE: Self = Self { rules: 0, of: |_| Vec::new() };
}

impl Subject {
    /// A thing of some kind: the first 8 bytes of BLAKE3 over the kind, a zero byte and the name.
    pub fn new(kind: &str, name: &[u8]) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(kind.as_bytes()).update(&[0]).update(name);
        let mut number = [0; 8];
        hasher.finalize_xof().fill(&mut number);
        Self(u64::from_le_bytes(number))
    }
}
