//! Parses the syntax of `java.util.regex.Pattern`.

use std::sync::Arc;

use super::class::Class;

const DEPTH_MAX: usize = 32;
/// The ranges of `\h`.
const HORIZONTAL_SPACES: &str = "  \t\t\u{a0}\u{a0}\u{1680}\u{1680}\u{180e}\u{180e}\u{2000}\u{200a}\
    \u{202f}\u{202f}\u{205f}\u{205f}\u{3000}\u{3000}";

pub(super) type Cause = &'static str;

#[derive(Debug)]
pub(super) enum Node {
    Class(Arc<Class>),
    Anchor(Anchor),
    Sequence(Vec<Node>),
    Alternatives(Vec<Node>),
    Capture(usize, Box<Node>),
    Backreference {
        group: usize,
        is_caseless: bool,
    },
    Repeat {
        body: Box<Node>,
        minimum: u32,
        maximum: Option<u32>,
        is_lazy: bool,
    },
    /// A part that is matched by itself, and never backtracked into.
    Isolated(Isolation, Box<Node>),
}

impl Node {
    /// Returns the maximum number of characters in a match, or `usize::MAX` if there is none.
    fn length_max(&self) -> usize {
        match self {
            Self::Class(_) => 1,
            Self::Anchor(_) | Self::Isolated(Isolation::Ahead(_) | Isolation::Behind(..), _) => 0,
            Self::Sequence(nodes) => {
                nodes.iter().map(Self::length_max).fold(0, usize::saturating_add)
            }
            Self::Alternatives(nodes) => nodes.iter().map(Self::length_max).max().unwrap_or(0),
            Self::Capture(_, body) | Self::Isolated(Isolation::Atomic, body) => body.length_max(),
            Self::Repeat { body, maximum: Some(count), .. } => {
                body.length_max().saturating_mul(*count as usize)
            }
            Self::Repeat { maximum: None, .. } | Self::Backreference { .. } => usize::MAX,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Anchor {
    Start,
    End,
    /// The end, or the position before a final line terminator.
    LastLineEnd,
    WordBoundary(bool),
}

/// A lookaround has whether its body must match.
#[derive(Clone, Copy, Debug)]
pub(super) enum Isolation {
    Atomic,
    Ahead(bool),
    /// Also has the maximum number of characters that its body matches.
    Behind(bool, usize),
}

pub(super) fn parse(text: &str) -> Result<Node, Cause> {
    let text = without_quotes(text);
    let mut parser =
        Parser { rest: &text, groups: Vec::new(), is_caseless: false, dots_all: false };
    let node = parser.alternatives(0)?;
    if parser.rest.is_empty() { Ok(node) } else { Err("unmatched )") }
}

/// Escapes each character between `\Q` and `\E`.
fn without_quotes(text: &str) -> String {
    let (mut plain, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once('\\') {
        plain += before;
        if let Some(quoted) = after.strip_prefix('Q') {
            let (literal, next) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            plain.extend(literal.chars().map(|it| format!(r"\x{{{:x}}}", u32::from(it))));
            rest = next;
        } else {
            let mut next = after.chars();
            plain.extend(['\\'].into_iter().chain(next.next()));
            rest = next.as_str();
        }
    }
    plain + rest
}

struct Parser<'a> {
    rest: &'a str,
    /// The names of the capturing groups so far; empty if they have none.
    groups: Vec<&'a str>,
    is_caseless: bool,
    dots_all: bool,
}

impl<'a> Parser<'a> {
    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn next(&mut self) -> Result<char, Cause> {
        let c = self.rest.chars().next().ok_or("unexpected end")?;
        self.rest = &self.rest[c.len_utf8()..];
        Ok(c)
    }

    fn until(&mut self, end: char) -> Result<&'a str, Cause> {
        let (text, rest) = self.rest.split_once(end).ok_or("unexpected end")?;
        self.rest = rest;
        Ok(text)
    }

    fn alternatives(&mut self, depth: usize) -> Result<Node, Cause> {
        let mut alternatives = Vec::new();
        loop {
            let mut sequence = Vec::new();
            while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
                let atom = self.atom(depth)?;
                sequence.push(self.repeated(atom)?);
            }
            alternatives.push(Node::Sequence(sequence));
            if !self.eat("|") {
                return Ok(Node::Alternatives(alternatives));
            }
        }
    }

    fn repeated(&mut self, atom: Node) -> Result<Node, Cause> {
        let count = |text: &str| text.parse::<u32>().map_err(|_| "invalid repetition");
        let (minimum, maximum) = match () {
            () if self.eat("*") => (0, None),
            () if self.eat("+") => (1, None),
            () if self.eat("?") => (0, Some(1)),
            () if self.eat("{") => {
                let text = self.until('}')?;
                let (low, high) = text.split_once(',').unwrap_or((text, text));
                (count(low)?, (!high.is_empty()).then(|| count(high)).transpose()?)
            }
            () => return Ok(atom),
        };
        if maximum.is_some_and(|it| it < minimum) {
            return Err("invalid repetition");
        }
        let is_lazy = self.eat("?");
        let node = Node::Repeat { body: atom.into(), minimum, maximum, is_lazy };
        let is_possessive = !is_lazy && self.eat("+");
        Ok(if is_possessive { Node::Isolated(Isolation::Atomic, node.into()) } else { node })
    }

    fn atom(&mut self, depth: usize) -> Result<Node, Cause> {
        let class = match self.next()? {
            '(' => return self.group(depth + 1),
            '^' => return Ok(Node::Anchor(Anchor::Start)),
            '$' => return Ok(Node::Anchor(Anchor::LastLineEnd)),
            '*' | '+' | '?' | '{' => return Err("a repetition has nothing to repeat"),
            '.' if self.dots_all => Class::default().complement(),
            '.' => Class::ranges("\n\n\r\r\u{85}\u{85}\u{2028}\u{2029}").complement(),
            '[' => self.class(depth + 1)?,
            '\\' => return self.escape(),
            c => self.cased(Class::range(c, c)),
        };
        Ok(Node::Class(class.into()))
    }

    fn group(&mut self, depth: usize) -> Result<Node, Cause> {
        if depth > DEPTH_MAX {
            return Err("it is nested too deeply");
        }
        let isolations = [
            ("?>", Isolation::Atomic),
            ("?=", Isolation::Ahead(true)),
            ("?!", Isolation::Ahead(false)),
            ("?<=", Isolation::Behind(true, 0)),
            ("?<!", Isolation::Behind(false, 0)),
        ];
        let isolation = isolations.into_iter().find(|(prefix, _)| self.eat(prefix));
        let (outer, groups) = ((self.is_caseless, self.dots_all), self.groups.len());
        match isolation {
            Some(_) => {}
            None if self.eat("?<") => {
                let name = self.until('>')?;
                self.groups.push(name);
            }
            // Flags without a body last until the end of the enclosing group.
            None if self.eat("?") => {
                if self.flags()? == ')' {
                    return Ok(Node::Sequence(Vec::new()));
                }
            }
            None => self.groups.push(""),
        }
        let is_capture = self.groups.len() > groups;
        let body = self.alternatives(depth)?;
        (self.is_caseless, self.dots_all) = outer;
        match isolation {
            _ if !self.eat(")") => Err("unclosed group"),
            Some((_, Isolation::Behind(expected, _))) => {
                Ok(Node::Isolated(Isolation::Behind(expected, body.length_max()), body.into()))
            }
            Some((_, isolation)) => Ok(Node::Isolated(isolation, body.into())),
            None if is_capture => Ok(Node::Capture(groups, body.into())),
            None => Ok(body),
        }
    }

    /// Applies flags, and returns the `:` or `)` after them.
    fn flags(&mut self) -> Result<char, Cause> {
        let mut is_on = true;
        loop {
            match self.next()? {
                '-' => is_on = false,
                'i' => self.is_caseless = is_on,
                's' => self.dots_all = is_on,
                end @ (':' | ')') => return Ok(end),
                _ => return Err("only the flags i and s are supported"),
            }
        }
    }

    fn escape(&mut self) -> Result<Node, Cause> {
        let start = self.rest;
        let group = match self.next()? {
            'A' | 'G' => return Ok(Node::Anchor(Anchor::Start)),
            'z' => return Ok(Node::Anchor(Anchor::End)),
            'Z' => return Ok(Node::Anchor(Anchor::LastLineEnd)),
            c @ ('b' | 'B') => return Ok(Node::Anchor(Anchor::WordBoundary(c == 'b'))),
            c @ '1'..='9' => Some(c as usize - '1' as usize),
            'k' if self.eat("<") => {
                let name = self.until('>')?;
                self.groups.iter().position(|it| *it == name)
            }
            _ => {
                self.rest = start;
                let class = self.escaped()?.0;
                return Ok(Node::Class(class.into()));
            }
        };
        let group = group.filter(|it| *it < self.groups.len()).ok_or("unknown group")?;
        Ok(Node::Backreference { group, is_caseless: self.is_caseless })
    }

    /// Parses what follows a backslash. Returns the set, and its character if it names only one.
    fn escaped(&mut self) -> Result<(Class, Option<char>), Cause> {
        let letter = self.next()?;
        let named = match letter {
            'd' | 'D' => Class::ranges("09"),
            'w' | 'W' => Class::ranges("azAZ09__"),
            's' | 'S' => Class::ranges("  \t\r"),
            'h' | 'H' => Class::ranges(HORIZONTAL_SPACES),
            'p' | 'P' => {
                let name = if self.eat("{") { self.until('}')? } else { "" };
                self.cased(
                    Class::posix(name)
                        .ok_or("only POSIX classes such as \\p{Alpha} are supported")?,
                )
            }
            _ => {
                let c = self.character(letter).ok_or("unsupported escape sequence")?;
                return Ok((self.cased(Class::range(c, c)), Some(c)));
            }
        };
        Ok((if letter.is_ascii_uppercase() { named.complement() } else { named }, None))
    }

    fn character(&mut self, letter: char) -> Option<char> {
        let digits = match letter {
            't' => return Some('\t'),
            'n' => return Some('\n'),
            'r' => return Some('\r'),
            'f' => return Some('\x0c'),
            'x' if self.eat("{") => self.until('}').ok()?,
            'x' | 'u' => {
                let (digits, rest) =
                    self.rest.split_at_checked(if letter == 'x' { 2 } else { 4 })?;
                self.rest = rest;
                digits
            }
            _ => return Some(letter).filter(|it| !it.is_ascii_alphanumeric()),
        };
        char::from_u32(u32::from_str_radix(digits, 16).ok()?)
    }

    /// Parses what follows `[`.
    fn class(&mut self, depth: usize) -> Result<Class, Cause> {
        if depth > DEPTH_MAX {
            return Err("it is nested too deeply");
        }
        let is_negated = self.eat("^");
        let (mut common, mut union) = (Class::default().complement(), self.class_item(depth)?);
        while !self.eat("]") {
            if self.eat("&&") {
                common = common.and(&std::mem::take(&mut union));
            }
            union = union.or(self.class_item(depth)?);
        }
        let class = common.and(&union);
        Ok(if is_negated { class.complement() } else { class })
    }

    fn class_item(&mut self, depth: usize) -> Result<Class, Cause> {
        let (class, first) = match self.next()? {
            '[' => (self.class(depth + 1)?, None),
            '\\' => self.escaped()?,
            c => (self.cased(Class::range(c, c)), Some(c)),
        };
        let is_open = self.rest.starts_with("-]") || self.rest.starts_with("-[");
        let Some(first) = first.filter(|_| !is_open && self.eat("-")) else { return Ok(class) };
        let last = if self.eat("\\") { self.escaped()?.1 } else { Some(self.next()?) };
        let last = last.filter(|it| *it >= first).ok_or("invalid character range")?;
        Ok(self.cased(Class::range(first, last)))
    }

    fn cased(&self, class: Class) -> Class {
        if self.is_caseless { class.caseless() } else { class }
    }
}
