//! The file with the positions up to which the logs were shipped: a [`durable_file::ChangeLog`] of JSON.

use std::io;

use durable_file::Content;
use task_logs::read::Positions;

pub(super) const FILE: &str = "shipped.json";

/// The positions that were sent to the receiver with this start time.
#[derive(Debug, PartialEq)]
pub(super) struct ShippedPositions {
    pub(super) since: Option<u64>,
    pub(super) positions: Positions,
}

/// The positions that have moved, and the logs that were deleted.
type Change = (Positions, Vec<String>);

impl ShippedPositions {
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut values =
            serde_json::Deserializer::from_slice(bytes).into_iter::<(Option<u64>, Positions)>();
        let (since, mut positions) = values.next()?.ok()?;
        let changes = durable_file::changes(&bytes[values.byte_offset()..]);
        for (moved, deleted) in changes.map_while(|it| serde_json::from_slice::<Change>(it).ok()) {
            for log in deleted {
                positions.remove(&log);
            }
            positions.extend(moved);
        }
        Some(Self { since, positions })
    }
}

impl Content for ShippedPositions {
    fn snapshot(&self) -> io::Result<Vec<u8>> {
        Ok(serde_json::to_vec(&(self.since, &self.positions))?)
    }

    fn change_since(&self, stored: &Self) -> io::Result<Option<Vec<u8>>> {
        if self.since != stored.since {
            return Ok(None);
        }
        let mut moved = self.positions.clone();
        moved.retain(|log, position| stored.positions.get(log) != Some(&*position));
        let deleted = stored.positions.keys().filter(|log| !self.positions.contains_key(*log));
        let change: Change = (moved, deleted.cloned().collect());
        Ok(Some(serde_json::to_vec(&change)?))
    }
}

#[cfg(test)]
mod tests {
    use durable_file::ChangeLog;

    use super::*;

    #[test]
    fn changes_are_appended() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join(FILE);
        let [first, second] = [r#"[7,{"a":1,"b":2,"c":3}]"#, r#"[7,{"a":1,"b":5,"d":4}]"#];
        let decode = |bytes: &[u8]| ShippedPositions::decode(bytes).expect("positions");
        assert_eq!(decode(first.as_bytes()).positions.get("c"), Some(&3));
        let mut file = ChangeLog::new(path.clone());
        file.store(decode(first.as_bytes()))?;
        file.store(decode(second.as_bytes()))?;
        let bytes = std::fs::read(&path)?;
        assert!(
            bytes.starts_with(first.as_bytes()) && bytes.ends_with(br#"[{"b":5,"d":4},["c"]]"#)
        );
        assert_eq!(decode(&bytes), decode(second.as_bytes()));
        Ok(())
    }
}
