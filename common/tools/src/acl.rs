//! POSIX ACLs, in the binary form of Linux's extended attributes and in the text form of tar archives (acl(5)).

use std::io;

const VERSION: [u8; 4] = 2_u32.to_le_bytes();
const NO_ID: u32 = u32::MAX;

const OWNER: u16 = 0x01;
const USER: u16 = 0x02;
const OWNING_GROUP: u16 = 0x04;
const GROUP: u16 = 0x08;
const MASK: u16 = 0x10;
const OTHER: u16 = 0x20;
/// Each tag with its word, and whether its entries have an id.
const TAGS: [(u16, &str, bool); 6] = [
    (OWNER, "user", false),
    (USER, "user", true),
    (OWNING_GROUP, "group", false),
    (GROUP, "group", true),
    (MASK, "mask", false),
    (OTHER, "other", false),
];
const PERMISSIONS: [(u16, char); 3] = [(4, 'r'), (2, 'w'), (1, 'x')];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    tag: u16,
    id: u32,
    permissions: u16,
}

/// The access ACL of a file, or the default ACL of a directory.
#[derive(Debug)]
pub(crate) struct Acl(Vec<Entry>);

impl Acl {
    /// Reads the value of an extended attribute.
    pub(crate) fn decode(value: &[u8]) -> io::Result<Self> {
        let Some((entries, [])) = value.strip_prefix(&VERSION).map(<[u8]>::as_chunks::<8>) else {
            return Err(io::Error::other("an ACL is malformed"));
        };
        let entry = |bytes: &[u8; 8]| Entry {
            tag: u16::from_le_bytes([bytes[0], bytes[1]]),
            permissions: u16::from_le_bytes([bytes[2], bytes[3]]),
            id: u32::from_le_bytes([bytes[4], bytes[5], bytes[6], bytes[7]]),
        };
        Ok(Self(entries.iter().map(entry).collect()))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut value = VERSION.to_vec();
        for entry in &self.0 {
            value.extend(entry.tag.to_le_bytes());
            value.extend(entry.permissions.to_le_bytes());
            value.extend(entry.id.to_le_bytes());
        }
        value
    }

    /// Parses entries that are separated by commas or line feeds. A name means nothing on another host, so it needs its id.
    pub(crate) fn parse(text: &str) -> io::Result<Self> {
        let lines = text.split([',', '\n']).map(|it| it.split('#').next().unwrap_or(it).trim());
        let parsed = lines.filter(|line| !line.is_empty()).map(|line| {
            parse_entry(line).ok_or_else(|| {
                io::Error::other(format!(
                    "the ACL entry {line:?} is malformed, or has no numeric id"
                ))
            })
        });
        let mut entries = parsed.collect::<io::Result<Vec<_>>>()?;
        entries.sort_unstable();
        Ok(Self(entries))
    }

    /// Returns the text form, on one line.
    pub(crate) fn text(&self) -> io::Result<String> {
        let entries = self.0.iter().map(|entry| {
            let known = TAGS.iter().find(|it| it.0 == entry.tag);
            let (_, word, has_id) = known.ok_or_else(|| io::Error::other("an ACL is malformed"))?;
            let id = if *has_id { entry.id.to_string() } else { String::new() };
            let letters = PERMISSIONS
                .map(|(bit, letter)| if entry.permissions & bit == 0 { '-' } else { letter });
            Ok(format!("{word}:{id}:{}", String::from_iter(letters)))
        });
        Ok(entries.collect::<io::Result<Vec<_>>>()?.join(","))
    }

    /// Removes from a mode what it would grant beyond this ACL, if the file lacked the ACL. The group's bits of a file with an ACL
    /// are its mask, and a named entry can deny what the group or others may do.
    pub(crate) fn narrow(&self, mode: u32) -> u32 {
        let common = |tags: &[u16]| {
            let entries = self.0.iter().filter(|entry| tags.contains(&entry.tag));
            entries.fold(0o7, |all, entry| all & u32::from(entry.permissions))
        };
        let has_names = self.0.iter().any(|entry| [USER, GROUP].contains(&entry.tag));
        let group = common(&[OWNING_GROUP, USER, MASK]);
        let other = if has_names { common(&[OTHER, USER, GROUP, MASK]) } else { common(&[OTHER]) };
        mode & (!0o77 | (group << 3) | other)
    }
}

/// Parses `TAG:ID:PERMISSIONS`, or `TAG:NAME:PERMISSIONS:ID` as star and libarchive write it.
fn parse_entry(line: &str) -> Option<Entry> {
    let fields: Vec<_> = line.split(':').collect();
    let ([word, id, letters] | [word, _, letters, id]) = fields[..] else { return None };
    let has_id = !id.is_empty();
    let (tag, ..) = TAGS.iter().find(|it| it.1 == word && it.2 == has_id)?;
    let mut permissions = 0;
    for letter in letters.chars().filter(|it| *it != '-') {
        permissions |= PERMISSIONS.iter().find(|it| it.1 == letter)?.0;
    }
    Some(Entry { tag: *tag, id: if has_id { id.parse().ok()? } else { NO_ID }, permissions })
}

#[cfg(test)]
mod tests {
    use super::Acl;

    #[test]
    fn the_forms_of_tar_programs_are_read() {
        let expected = "user::rw-,user:7:r--,group::---,mask::r--,other::---";
        for text in [
            expected,
            "user::rw-\nuser:7:r--\t#effective:r--\ngroup::---\nmask::r--\nother::---\n",
            "user::rw-,group::---,other::---,user:ann:r--:7,mask::r--",
        ] {
            let value = Acl::parse(text).expect("parsed").encode();
            assert_eq!(Acl::decode(&value).and_then(|it| it.text()).expect("valid"), expected);
        }
        for text in ["user:ann:r--", "mask:7:r--", "user::rq-", "user"] {
            Acl::parse(text).expect_err(text);
        }
        Acl::decode(&[2, 0, 0, 0, 1]).expect_err("truncated");
    }

    #[test]
    fn a_narrowed_mode_grants_no_more_than_the_acl() {
        for (text, mode, expected) in [
            ("user::rw-,user:7:rw-,group::---,mask::rw-,other::---", 0o660, 0o600),
            ("user::rw-,user:7:---,group::r--,mask::r--,other::r--", 0o644, 0o600),
            ("user::rwx,group::r-x,group:8:--x,mask::r-x,other::r-x", 0o2755, 0o2751),
            ("user::rw-,user:7:rw-,group::r--,mask::rw-,other::r--", 0o664, 0o644),
        ] {
            assert_eq!(Acl::parse(text).expect("parsed").narrow(mode), expected, "{text}");
        }
    }
}
