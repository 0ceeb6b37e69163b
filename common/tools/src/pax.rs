//! Rewrites PAX records whose values contain a line feed, which the `tar` crate cannot parse.
//!
//! Such extended attributes become base64 records, such names become GNU long names, and the entries of ACLs are separated by commas.

use std::io::{self, Cursor, Read};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tar::{EntryType, Header};

pub(crate) const XATTR: &[u8] = b"SCHILY.xattr.";
pub(crate) const ENCODED_XATTR: &[u8] = b"MESOLITH.xattr.";
pub(crate) const ACL: &[u8] = b"SCHILY.acl.";
const BLOCK: usize = 512;
const HEADER_BYTES_MAX: u64 = 1 << 20;
/// The offset of the continuation flag in a GNU sparse extension block.
const SPARSE_CONTINUES: usize = 504;

/// A tar stream with rewritten PAX headers.
#[derive(Debug)]
pub struct PaxFilter<R> {
    /// The input, limited to the rest of the current entry.
    input: io::Take<R>,
    headers: Cursor<Vec<u8>>,
    /// The `size` record for the next file.
    size: Option<u64>,
    /// The number of padding bytes at the end of the current entry.
    padding: u64,
}

impl<R: Read> PaxFilter<R> {
    pub fn new(input: R) -> Self {
        Self { input: input.take(0), headers: Cursor::default(), size: None, padding: 0 }
    }

    fn raw(&mut self, length: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.input.get_mut().take(length).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    fn next_headers(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = self.raw(BLOCK as u64)?;
        if bytes.len() < BLOCK || bytes.iter().all(|byte| *byte == 0) {
            return Ok(bytes);
        }
        let header = Header::from_byte_slice(&bytes).clone();
        let mut size = header.entry_size()?;
        match header.entry_type() {
            EntryType::XHeader if size <= HEADER_BYTES_MAX => {
                let records = self.raw(size.next_multiple_of(BLOCK as u64))?;
                return records
                    .get(..size as usize)
                    .and_then(|it| self.rewrite(it))
                    .ok_or_else(malformed);
            }
            EntryType::XHeader => return Err(malformed()),
            EntryType::GNULongName | EntryType::GNULongLink | EntryType::XGlobalHeader => {}
            _ => size = self.size.take().unwrap_or(size),
        }
        let mut continues = header.entry_type().is_gnu_sparse()
            && header.as_gnu().is_some_and(tar::GnuHeader::is_extended);
        while continues && bytes.len() as u64 <= HEADER_BYTES_MAX {
            let block = self.raw(BLOCK as u64)?;
            continues = block.get(SPARSE_CONTINUES) == Some(&1);
            bytes.extend(block);
        }
        self.input.set_limit(size.checked_next_multiple_of(BLOCK as u64).ok_or_else(malformed)?);
        self.padding = self.input.limit() - size;
        Ok(bytes)
    }

    /// Converts records of the form `<length> <key>=<value>\n` to whole tar entries.
    fn rewrite(&mut self, mut records: &[u8]) -> Option<Vec<u8>> {
        let number = |digits: &[u8]| std::str::from_utf8(digits).ok()?.parse::<u64>().ok();
        let (mut entries, mut kept) = (Vec::new(), Vec::<u8>::new());
        while !records.is_empty() {
            let space = records.iter().position(|byte| *byte == b' ')?;
            let (record, rest) = records.split_at_checked(number(&records[..space])? as usize)?;
            let pair = record.get(space + 1..)?.strip_suffix(b"\n")?;
            let equals = pair.iter().position(|byte| *byte == b'=')?;
            let (key, value) = (&pair[..equals], &pair[equals + 1..]);
            if key == b"size" {
                self.size = self.size.or(number(value));
            }
            if !pair.contains(&b'\n') {
                kept.extend(record);
            } else if let Some(name) = key.strip_prefix(XATTR) {
                let pair =
                    [ENCODED_XATTR, name, b"=", BASE64_STANDARD.encode(value).as_bytes(), b"\n"]
                        .concat();
                kept.extend(format!("{:09} ", pair.len() + 10).bytes().chain(pair));
            } else if key.starts_with(ACL) {
                let line = record[..record.len() - 1].iter();
                kept.extend(line.map(|byte| if *byte == b'\n' { b',' } else { *byte }));
                kept.push(b'\n');
            } else if key == b"path" {
                entries.extend(entry(EntryType::GNULongName, value));
            } else if key == b"linkpath" {
                entries.extend(entry(EntryType::GNULongLink, value));
            }
            records = rest;
        }
        entries.extend(entry(EntryType::XHeader, &kept));
        Some(entries)
    }
}

impl<R: Read> Read for PaxFilter<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.headers.position() == self.headers.get_ref().len() as u64 {
            let remaining = self.input.limit();
            if remaining == 0 {
                self.headers = Cursor::new(self.next_headers()?);
            } else {
                let count = self.input.read(buffer)?;
                if count > 0 || buffer.is_empty() || remaining > self.padding {
                    return Ok(count);
                }
                // Some builders omit the padding of the last file.
                self.input.set_limit(0);
                self.headers = Cursor::new(vec![0; remaining as usize]);
            }
        }
        self.headers.read(buffer)
    }
}

fn entry(kind: EntryType, content: &[u8]) -> Vec<u8> {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(content.len() as u64);
    header.set_cksum();
    let mut bytes = [header.as_bytes().as_slice(), content].concat();
    bytes.resize(bytes.len().next_multiple_of(BLOCK), 0);
    bytes
}

fn malformed() -> io::Error {
    io::Error::other("a tar header is malformed or too large")
}
