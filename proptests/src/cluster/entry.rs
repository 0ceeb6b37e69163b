//! A hash-chained log entry of the Raft model.

use std::sync::Arc;

use super::Membership;

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Term of the leader that proposed it.
    pub term: u64,
    /// A batch; empty for a leader's own first entry, and where members change.
    pub payload: Arc<[u8]>,
    /// Who takes part from here on, if that changes.
    pub members: Option<Arc<Membership>>,
    /// Of this entry and all before it.
    pub hash: u64,
}

impl Entry {
    /// An entry that follows one with the hash `before`; 0 for the first.
    pub fn after(before: u64, term: u64, payload: Arc<[u8]>) -> Self {
        Self { term, hash: hash(before, term, &payload, None), payload, members: None }
    }

    /// An entry that says who takes part.
    pub fn of_members(before: u64, term: u64, members: Membership) -> Self {
        let payload = Arc::from([]);
        let hash = hash(before, term, &payload, Some(&members));
        Self { term, hash, payload, members: Some(Arc::new(members)) }
    }

    /// Whether it is whole and follows one with this hash.
    pub fn follows(&self, before: u64) -> bool {
        self.hash == hash(before, self.term, &self.payload, self.members.as_deref())
    }

    /// The first half of it, taken for all there is.
    #[must_use]
    pub fn torn(self, before: u64) -> Self {
        if self.payload.is_empty() {
            return self;
        }
        let half = &self.payload[..self.payload.len() / 2];
        Self::after(before, self.term, half.into())
    }

    /// Flips a bit of what it says, if it says anything.
    pub fn flip(&mut self, pick: u64) {
        let mut payload = self.payload.to_vec();
        let length = payload.len() as u64;
        if let Some(byte) = pick.checked_rem(length).and_then(|at| payload.get_mut(at as usize)) {
            *byte ^= 1;
        }
        self.payload = payload.into();
    }
}

/// Good enough to find what was changed by chance, and quick.
fn hash(before: u64, term: u64, payload: &[u8], members: Option<&Membership>) -> u64 {
    let mix = |hash: u64, word: u64| {
        let mixed = (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mixed ^ (mixed >> 32)
    };
    let words = payload.chunks(8).map(|chunk| {
        chunk.iter().fold(chunk.len() as u64, |word, byte| word << 8 | u64::from(*byte))
    });
    let words = words.chain(members.into_iter().flat_map(Membership::words));
    words.fold(mix(mix(1, before), term), mix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_is_changed_is_found() {
        let first = Entry::after(0, 1, Arc::from(*b"some batch"));
        let second = Entry::after(first.hash, 1, Arc::from(*b"another one"));
        assert!(first.follows(0) && second.follows(first.hash));
        assert!(!second.follows(0));
        for pick in 0..second.payload.len() as u64 {
            let mut flipped = second.clone();
            flipped.flip(pick);
            assert!(!flipped.follows(first.hash), "{pick}");
        }
        let torn = second.clone().torn(first.hash);
        assert!(torn.follows(first.hash) && torn != second);
        let empty = Entry::after(0, 1, Arc::from([]));
        assert!(empty.clone().torn(0) == empty);
    }
}
