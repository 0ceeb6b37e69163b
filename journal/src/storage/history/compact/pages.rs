//! Stores blocks back to back in page-sized rows, because redb rounds a larger value up to a power of
//! two.

use redb::{ReadTransaction, ReadableTable, TableDefinition, WriteTransaction};

use crate::storage::history::block::BLOCKS;

const PAGES: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("pages");
/// Fills a 4 KiB page, with its key and redb's header.
const ROW_BYTES: usize = 4064;

/// Writes the blocks, and their locations under their first indexes.
pub(crate) fn write(
    transaction: &WriteTransaction,
    blocks: &[(u64, Vec<u8>)],
) -> Result<(), redb::Error> {
    let (mut locations, mut all) = (transaction.open_table(BLOCKS)?, Vec::new());
    for (first, block) in blocks {
        let location = [all.len(), block.len()].map(|number| (number as u64).to_le_bytes());
        locations.insert(first, location.as_flattened())?;
        all.extend_from_slice(block);
    }
    let mut pages = transaction.open_table(PAGES)?;
    for (number, row) in (0..).zip(all.chunks(ROW_BYTES)) {
        pages.insert(number, row)?;
    }
    Ok(())
}

/// Reads a block. A corrupt location yields bytes that fail the block's checksum.
pub(crate) fn read(transaction: &ReadTransaction, location: &[u8]) -> Result<Vec<u8>, redb::Error> {
    let mut block = Vec::new();
    if let ([start, length], []) = location.as_chunks() {
        let (start, length, row) =
            (u64::from_le_bytes(*start), u64::from_le_bytes(*length), ROW_BYTES as u64);
        let mut skipped = (start % row) as usize;
        let pages = transaction.open_table(PAGES)?;
        for page in pages.range(start / row..start.saturating_add(length).div_ceil(row))? {
            block.extend_from_slice(page?.1.value().get(skipped..).unwrap_or_default());
            skipped = 0;
        }
        block.truncate(length as usize);
    }
    Ok(block)
}
