//! Subjects: the keys by which segments index their entries.

/// An opaque number for something that entries can be about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subject(pub(crate) u64);

/// The rules that assign subjects to proposals. Two subjects may share a number, so a caller must check the entries
/// that a lookup returns.
#[derive(Clone, Copy, Debug)]
pub struct Subjects {
    /// The version of these rules. A segment that was indexed under another version is scanned instead.
    pub rules: u32,
    /// Returns the subjects of a payload. Called for each entry when its segment is closed.
    pub of: fn(payload: &[u8]) -> Vec<Subject>,
}

impl Subjects {
    /// Rules that assign no subjects.
    pub const NONE: Self = Self { rules: 0, of: |_| Vec::new() };
}

impl Subject {
    /// Creates a subject from the first 8 bytes of BLAKE3 over the kind, a zero byte and the name.
    pub fn new(kind: &str, name: &[u8]) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(kind.as_bytes()).update(&[0]).update(name);
        let mut number = [0; 8];
        hasher.finalize_xof().fill(&mut number);
        Self(u64::from_le_bytes(number))
    }
}
