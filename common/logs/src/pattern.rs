//! Searches lines with the regular expression of [`Query::grep`](crate::api::Query::grep).

use std::borrow::Cow;
use std::convert::Infallible;

use memchr::memchr_iter;
use regex::bytes::{Regex, RegexBuilder};
use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{
    self, AssertionKind, Ast, ClassPerl, ClassPerlKind, ClassSetItem, RepetitionKind,
    RepetitionRange, Span, Visitor,
};

const PATTERN_BYTES_MAX: usize = 256;
/// Limits the time that a pattern takes for each byte.
const POSITIONS_MAX: u32 = 512;
/// Limits the memory of a pattern, and the time to compile it.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// A compiled pattern.
pub(crate) struct Pattern {
    regex: Regex,
    /// Without `^` and `$`, what matches in a line also matches in a text that has the line.
    has_anchors: bool,
}

impl Pattern {
    pub(crate) fn new(pattern: &str) -> Result<Self, String> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(format!("a pattern has at most {PATTERN_BYTES_MAX} bytes"));
        }
        let tree = Parser::new().parse(pattern).map_err(|error| invalid(error.kind()))?;
        if positions(&tree) > POSITIONS_MAX {
            return Err(invalid(format!(
                "with its repetitions written out, it has more than {POSITIONS_MAX} characters"
            )));
        }
        let rewriter =
            Rewriter { rest: pattern, offset: 0, text: String::new(), has_anchors: false };
        let Ok(Rewriter { text, has_anchors, .. }) = ast::visit(&tree, rewriter);
        let regex = RegexBuilder::new(&text).size_limit(COMPILED_BYTES_MAX).build();
        Ok(Self { regex: regex.map_err(invalid)?, has_anchors })
    }

    /// Returns the matching lines of a block as text. Each line ends with a newline.
    pub(crate) fn select(&self, lines: &[u8]) -> String {
        // The lossy conversion is far slower than the validation.
        let text = str::from_utf8(lines).map_or_else(|_| String::from_utf8_lossy(lines), Cow::from);
        let (mut selected, mut start) = (String::new(), 0);
        if self.has_anchors || self.regex.is_match(text.as_bytes()) {
            for end in memchr_iter(b'\n', text.as_bytes()) {
                if self.regex.is_match(text[start..end].trim_end_matches('\r').as_bytes()) {
                    selected.push_str(&text[start..=end]);
                }
                start = end + 1;
            }
        }
        selected
    }
}

fn invalid(cause: impl std::fmt::Display) -> String {
    format!("invalid pattern: {cause}")
}

/// Counts the characters, classes and assertions of a pattern whose repetitions are written out.
fn positions(tree: &Ast) -> u32 {
    let sum = |parts: &[Ast]| parts.iter().map(positions).fold(0, u32::saturating_add);
    match tree {
        Ast::Concat(concat) => sum(&concat.asts),
        Ast::Alternation(alternation) => sum(&alternation.asts),
        Ast::Group(group) => positions(&group.ast),
        Ast::Repetition(repetition) => {
            let count = match repetition.op.kind {
                RepetitionKind::Range(
                    RepetitionRange::Exactly(count)
                    | RepetitionRange::AtLeast(count)
                    | RepetitionRange::Bounded(_, count),
                ) => count.max(1),
                _ => 1,
            };
            positions(&repetition.ast).saturating_mul(count)
        }
        _ => 1,
    }
}

/// Restricts `\d`, `\s`, `\w` and word boundaries to ASCII. Their Unicode forms are large, and slow on text that is not ASCII.
struct Rewriter<'a> {
    /// The part of the pattern that `text` lacks, and where it starts.
    rest: &'a str,
    offset: usize,
    text: String,
    has_anchors: bool,
}

impl Rewriter<'_> {
    /// Replaces a part of the pattern that follows all earlier ones.
    fn replace(&mut self, span: Span, replacement: impl FnOnce(&str) -> String) {
        let (before, rest) = self.rest.split_at(span.start.offset - self.offset);
        let (replaced, rest) = rest.split_at(span.end.offset - span.start.offset);
        self.text.push_str(before);
        self.text.push_str(&replacement(replaced));
        (self.rest, self.offset) = (rest, span.end.offset);
    }

    fn replace_class(&mut self, class: &ClassPerl) {
        let name = match class.kind {
            ClassPerlKind::Digit => "digit",
            ClassPerlKind::Space => "space",
            ClassPerlKind::Word => "word",
        };
        let negation = if class.negated { "^" } else { "" };
        self.replace(class.span, |_| format!("[[:{negation}{name}:]]"));
    }
}

impl Visitor for Rewriter<'_> {
    type Output = Self;
    type Err = Infallible;

    fn finish(mut self) -> Result<Self, Infallible> {
        self.text.push_str(self.rest);
        Ok(self)
    }

    fn visit_pre(&mut self, tree: &Ast) -> Result<(), Infallible> {
        match tree {
            Ast::ClassPerl(class) => self.replace_class(class),
            Ast::Assertion(assertion) => match assertion.kind {
                AssertionKind::StartLine
                | AssertionKind::EndLine
                | AssertionKind::StartText
                | AssertionKind::EndText => self.has_anchors = true,
                _ => self.replace(assertion.span, |boundary| format!("(?-u:{boundary})")),
            },
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ClassSetItem) -> Result<(), Infallible> {
        if let ClassSetItem::Perl(class) = item {
            self.replace_class(class);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compiles a pattern with `regex-lite`, whose syntax and matches `Pattern` must keep.
    fn reference(pattern: &str) -> Option<regex_lite::Regex> {
        regex_lite::RegexBuilder::new(pattern).size_limit(16 << 10).build().ok()
    }

    #[test]
    fn a_pattern_selects_the_lines_that_regex_lite_does() {
        let lines =
            b"\nERROR 42\r\nan error_1\n\xc3\xa9a\xc3\xa9\n\xd9\xa3\n\xc2\xa0\nb\xfe\n a-b\tc \n";
        let text = String::from_utf8_lossy(lines);
        let groups = [
            r"ERROR|FATAL (?i)error a \xe9 \x{663} . .{3} \- \n \r (?s:.) (?P<n>b|) (?:)",
            r"^ $ \A \z (?m:$) (?:\b) \b{start} \>",
            r"\d \D+ \s \S \w{2,} \W (?x:\d) [\d\s] [^\w] [^é] [[:upper:]]?",
        ];
        let parts: Vec<&str> = groups.iter().flat_map(|group| group.split(' ')).collect();
        assert!(parts.iter().all(|part| reference(part).is_some()));
        for pattern in parts.iter().flat_map(|a| parts.iter().map(move |b| format!("{a}{b}"))) {
            let Some(regex) = reference(&pattern) else { continue };
            let all = text.split_inclusive('\n');
            let expected: String =
                all.filter(|line| regex.is_match(line.trim_end_matches(['\r', '\n']))).collect();
            assert_eq!(
                Pattern::new(&pattern).expect(&pattern).select(lines),
                expected,
                "{pattern}"
            );
        }
    }

    #[test]
    fn the_size_of_a_pattern_is_bounded_and_includes_those_of_regex_lite() {
        for pattern in ["a{500}", ".{300}", r"(?i)\W{200}", r"[^é]{300}", r"\b{500}"] {
            assert!(reference(pattern).is_some() && Pattern::new(pattern).is_ok(), "{pattern}");
        }
        let long = "a".repeat(PATTERN_BYTES_MAX + 1);
        for pattern in ["a{513}", "(a{30}|b){30}", "a{4000000000}{9}", r"\pL{500}", "(", &long] {
            assert!(Pattern::new(pattern).is_err(), "{pattern}");
        }
    }
}
