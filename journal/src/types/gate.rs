//! Prevents gaps among a term's proposals. Each proposal builds on the previous ones, so after one is rejected all
//! later proposals of that term must be rejected too.

use std::sync::Arc;

use tokio::sync::watch;

/// Tracks the terms that accept no more proposals because one was rejected. Clones share the state.
#[derive(Clone)]
pub(crate) struct TermGate(Arc<watch::Sender<u64>>);

/// A proposal's sequence number within its term, from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProposalId {
    pub(crate) term: u64,
    pub(crate) sequence: u64,
}

impl TermGate {
    pub(crate) fn new() -> Self {
        Self(Arc::new(watch::Sender::new(0)))
    }

    /// Closes `term` and all earlier terms.
    pub(crate) fn close(&self, term: u64) {
        self.0.send_if_modified(|closed| {
            let later = term > *closed;
            *closed = term.max(*closed);
            later
        });
    }

    pub(crate) fn is_closed(&self, term: u64) -> bool {
        term <= *self.0.borrow()
    }

    /// Watches the highest closed term.
    pub(crate) fn watch(&self) -> watch::Receiver<u64> {
        self.0.subscribe()
    }
}

/// Issues tickets, and checks them when entries enter the log.
#[derive(Debug, Default)]
pub(crate) struct Sequence {
    next: Option<ProposalId>,
}

impl Sequence {
    /// Returns the next ticket of `term`.
    pub(crate) fn take(&mut self, term: u64) -> ProposalId {
        let next = self.next.filter(|next| next.term == term);
        let ticket = next.unwrap_or(ProposalId { term, sequence: 0 });
        self.next = Some(ProposalId { term, sequence: ticket.sequence + 1 });
        ticket
    }

    /// Returns whether no ticket before `ticket` is missing. After a gap, later tickets are rejected.
    pub(crate) fn admit(&mut self, ticket: ProposalId) -> bool {
        let expected = match self.next {
            Some(next) if next.term >= ticket.term => next,
            _ => ProposalId { term: ticket.term, sequence: 0 },
        };
        let admitted = ticket == expected;
        if admitted {
            self.next = Some(ProposalId { sequence: ticket.sequence + 1, ..ticket });
        }
        admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(tickets: &[(u64, u64)], expected: &[bool]) {
        let mut sequence = Sequence::default();
        let tickets =
            tickets.iter().map(|(term, sequence)| ProposalId { term: *term, sequence: *sequence });
        let admitted: Vec<bool> = tickets.map(|ticket| sequence.admit(ticket)).collect();
        assert_eq!(admitted, expected);
    }

    #[test]
    fn tickets_after_a_gap_are_rejected() {
        check(&[(1, 0), (1, 1), (1, 2)], &[true, true, true]);
        check(&[(1, 0), (1, 2), (1, 3), (1, 1)], &[true, false, false, true]);
        check(&[(1, 1), (1, 2)], &[false, false]);
        check(&[(1, 0), (2, 0), (1, 1), (2, 1)], &[true, true, false, true]);
        check(&[(1, 0), (2, 1), (2, 2)], &[true, false, false]);
    }

    #[test]
    fn tickets_count_from_zero_in_each_term() {
        let mut sequence = Sequence::default();
        let taken = [1, 1, 3, 3, 3].map(|term| sequence.take(term).sequence);
        assert_eq!(taken, [0, 1, 0, 1, 2]);
    }

    #[test]
    fn a_closed_gate_stays_closed() {
        let gate = TermGate::new();
        assert!(!gate.is_closed(1));
        gate.close(3);
        gate.close(2);
        assert!(gate.is_closed(1) && gate.is_closed(3) && !gate.is_closed(4));
    }
}
