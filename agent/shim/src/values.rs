//! Reads the value of an index from the job's file, which has one line per index.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek};
use std::path::Path;

use task_slots::VALUE_VARIABLE;

use crate::container::spec::Spec;

/// Linux limits a variable to twice this size.
const LINE_BYTES_MAX: u64 = 64 << 10;

/// An open file of values. A slot's indexes mostly ascend, so it is read about once.
#[derive(Debug)]
pub struct Values {
    reader: BufReader<File>,
    /// The index of the line at the reader's position.
    next: u32,
}

impl Values {
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self { reader: BufReader::new(File::open(path)?), next: 0 })
    }

    /// Sets the variable to the line of an index. Do not call it again after an error.
    pub fn set(&mut self, spec: &mut Spec, index: u32) -> io::Result<()> {
        if index < self.next {
            self.reader.rewind()?;
            self.next = 0;
        }
        while self.next < index && self.reader.skip_until(b'\n')? > 0 {
            self.next += 1;
        }
        let mut line = String::new();
        self.reader.by_ref().take(LINE_BYTES_MAX + 2).read_line(&mut line)?;
        self.next += 1;
        let value =
            line.lines().next().ok_or_else(|| io::Error::other("the file has too few lines"))?;
        if value.len() as u64 > LINE_BYTES_MAX {
            return Err(io::Error::other("its line exceeds 64 KiB"));
        }
        spec.environment.retain(|(name, _)| name != VALUE_VARIABLE);
        spec.environment.push((VALUE_VARIABLE.to_owned(), value.to_owned()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_in_any_order() {
        let file = tempfile::NamedTempFile::new().expect("a temporary file");
        std::fs::write(file.path(), "a b\r\n\n$c\nlast").expect("written");
        let (mut values, mut spec) = (Values::open(file.path()).expect("opened"), Spec::default());
        for (index, value) in [(2, "$c"), (3, "last"), (0, "a b"), (1, "")] {
            values.set(&mut spec, index).expect("a line");
            assert_eq!(spec.environment, [(VALUE_VARIABLE.to_owned(), value.to_owned())]);
        }
        assert!(values.set(&mut spec, 4).is_err());
    }
}
