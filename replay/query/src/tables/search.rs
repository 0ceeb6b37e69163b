//! Case-insensitive search in table rows.

use crate::request::Request;

/// Returns the lowercase words that a row must all contain.
pub(super) fn words(request: &Request) -> Vec<String> {
    request.get("search").unwrap_or_default().split_whitespace().map(str::to_lowercase).collect()
}

/// Searches `text` for a lowercase `needle`, ignoring case.
pub(crate) fn contains(text: &str, needle: &str) -> bool {
    if !needle.is_ascii() {
        return text.to_lowercase().contains(needle);
    }
    let (text, needle) = (text.as_bytes(), needle.as_bytes());
    let Some(&first) = needle.first() else { return true };
    memchr::memchr2_iter(first, first.to_ascii_uppercase(), text)
        .any(|at| text.get(at..at + needle.len()).is_some_and(|it| it.eq_ignore_ascii_case(needle)))
}

/// The lowercase searchable text of a large table, in one buffer.
#[derive(Debug, Default)]
pub(crate) struct SearchText {
    text: String,
    row_ends: Vec<usize>,
}

impl SearchText {
    pub(super) fn push_cell(&mut self, cell: &str) {
        if cell.is_ascii() {
            let start = self.text.len();
            self.text.push_str(cell);
            self.text[start..].make_ascii_lowercase();
        } else {
            self.text.push_str(&cell.to_lowercase());
        }
        // Words have no spaces, so none can match across cells.
        self.text.push(' ');
    }

    pub(super) fn end_row(&mut self) {
        self.row_ends.push(self.text.len());
    }

    /// Returns, for each row, whether it contains all `words`.
    pub(super) fn matches(&self, words: &[String]) -> impl Iterator<Item = bool> {
        let mut start = 0;
        self.row_ends.iter().map(move |&end| {
            let row = &self.text[std::mem::replace(&mut start, end)..end];
            words.iter().all(|word| row.contains(word.as_str()))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_match_within_cells_in_any_case() {
        let rows = [["Web.1", "ÜBER"], ["db\n2", "web"], ["", ""]];
        let mut text = SearchText::default();
        for row in rows {
            text.push_cell(row[0]);
            text.push_cell(row[1]);
            text.end_row();
        }
        for (word, expected) in
            [("web", [true, true, false]), ("über", [true, false, false]), ("2web", [false; 3])]
        {
            assert!(text.matches(&[word.into()]).eq(expected), "{word}");
            assert_eq!(rows.map(|row| row.iter().any(|cell| contains(cell, word))), expected);
        }
        assert!(text.matches(&["web".into(), "2".into()]).eq([false, true, false]));
    }
}
