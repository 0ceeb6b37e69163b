//! A receive buffer whose capacity is charged to the budget.

use crate::sessions::budget::{Class, Evicted, Lease};

/// Copies the received frames, because even a one-byte frame can retain a whole read buffer.
#[derive(Debug)]
pub(crate) struct ChargedBuffer {
    pub(crate) bytes: Vec<u8>,
    pub(crate) lease: Lease,
    pub(super) class: Class,
    /// Charged in addition, for the request's head and task.
    pub(super) overhead: usize,
}

impl ChargedBuffer {
    /// Appends `data`. The capacity doubles, but not beyond the `expected` total size.
    pub(crate) fn extend(&mut self, data: &[u8], expected: usize) -> Result<(), Evicted> {
        let needed = self.bytes.len() + data.len();
        if needed > self.bytes.capacity() {
            let capacity = needed.max(expected.min(2 * self.bytes.capacity()));
            self.lease.resize(self.class, self.overhead + capacity)?;
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
        self.bytes.extend_from_slice(data);
        Ok(())
    }

    /// Replaces the content, and returns the previous content.
    pub(crate) fn replace(&mut self, bytes: Vec<u8>) -> Result<Vec<u8>, Evicted> {
        self.lease.resize(self.class, self.overhead + bytes.capacity())?;
        Ok(std::mem::replace(&mut self.bytes, bytes))
    }
}
