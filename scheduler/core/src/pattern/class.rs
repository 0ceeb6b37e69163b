//! Sets of characters.

/// Sorted, disjoint and inclusive ranges of code points.
#[derive(Clone, Debug, Default)]
pub(super) struct Class(Vec<(u32, u32)>);

impl Class {
    pub(super) fn range(first: char, last: char) -> Self {
        Self(vec![(first.into(), last.into())])
    }

    /// Builds a set from the first and last character of each range, such as `azAZ`.
    pub(super) fn ranges(bounds: &str) -> Self {
        let bounds: Vec<char> = bounds.chars().collect();
        bounds
            .as_chunks::<2>()
            .0
            .iter()
            .fold(Self::default(), |all, it| all.or(Self::range(it[0], it[1])))
    }

    /// Returns the set of `\p{NAME}`. As in Java, these have only ASCII characters.
    pub(super) fn posix(name: &str) -> Option<Self> {
        Some(Self::ranges(match name {
            "Lower" => "az",
            "Upper" => "AZ",
            "ASCII" => "\0\x7f",
            "Alpha" => "azAZ",
            "Digit" => "09",
            "Alnum" => "azAZ09",
            "Punct" => "!/:@[`{~",
            "Graph" => "!~",
            "Print" => " ~",
            "Blank" => "  \t\t",
            "Cntrl" => "\0\x1f\x7f\x7f",
            "XDigit" => "09afAF",
            "Space" => "  \t\r",
            _ => return None,
        }))
    }

    pub(super) fn contains(&self, c: char) -> bool {
        let index = self.0.partition_point(|(_, last)| *last < c.into());
        self.0.get(index).is_some_and(|(first, _)| *first <= c.into())
    }

    pub(super) fn or(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self.0.sort_unstable();
        self.0.dedup_by(|next, kept| {
            let is_joined = next.0 <= kept.1 + 1;
            kept.1 = if is_joined { kept.1.max(next.1) } else { kept.1 };
            is_joined
        });
        self
    }

    pub(super) fn and(self, other: &Self) -> Self {
        self.complement().or(other.complement()).complement()
    }

    pub(super) fn complement(&self) -> Self {
        let firsts = [0].into_iter().chain(self.0.iter().map(|(_, last)| last + 1));
        let ends = self.0.iter().map(|(first, _)| *first).chain([u32::from(char::MAX) + 1]);
        let gaps = firsts.zip(ends).filter(|(first, end)| first < end);
        Self(gaps.map(|(first, end)| (first, end - 1)).collect())
    }

    /// Adds the other case of each ASCII letter.
    pub(super) fn caseless(self) -> Self {
        let letters = ('a'..='z').map(|it| (it, it.to_ascii_uppercase()));
        let present =
            letters.filter(|(lower, upper)| self.contains(*lower) || self.contains(*upper));
        let both = present.flat_map(|(lower, upper)| [lower, upper]);
        let added = Self(both.map(|it| (it.into(), it.into())).collect());
        self.or(added)
    }
}
