//! Joins the words after `--` into the text that the task's shell runs.

/// The words after which a new command starts.
const SEPARATORS: [&str; 9] = ["&&", "||", "|", "&", "(", "{", "then", "else", "do"];
/// The programs whose option `-c` or `-e` takes a program's text.
const INTERPRETERS: [&str; 9] =
    ["sh", "bash", "dash", "ash", "zsh", "python", "perl", "ruby", "node"];

/// Quotes the arguments that the shell would split or misread. Commands, operators, variables and patterns stay shell text.
pub(super) fn join(words: &[String]) -> String {
    let mut parts = Vec::new();
    let mut start = 0;
    for (position, word) in words.iter().enumerate() {
        let earlier = &words[start..position];
        if !earlier.is_empty() && (is_text(earlier, word) || !is_shell_word(word)) {
            parts.push(format!("'{}'", word.replace('\'', r"'\''")));
            continue;
        }
        let is_argument = !earlier.is_empty() && word.starts_with(char::is_alphabetic);
        if word.ends_with(';') || SEPARATORS.contains(&word.as_str()) && !is_argument {
            start = position + 1;
        }
        parts.push(word.clone());
    }
    parts.join(" ")
}

/// Returns whether a word is in the place of a program or a pattern.
fn is_text(earlier: &[String], word: &str) -> bool {
    // `grep -c '>' FILE` must not truncate the file.
    let last_operand = earlier.iter().rfind(|word| !word.starts_with('-'));
    if word.starts_with(['<', '>']) && last_operand.is_some_and(|name| name.ends_with("grep")) {
        return true;
    }
    let is_sed = last_operand.is_some_and(|name| name.rsplit('/').next() == Some("sed"));
    if is_sed && (word.ends_with("$p") || word.ends_with("$d"))
        || earlier.iter().any(|name| name.ends_with("awk")) && has_awk_field(word)
    {
        return true;
    }
    let is_interpreter = |word: &String| {
        let name = word.rsplit('/').next().unwrap_or_default();
        INTERPRETERS.contains(&name.trim_end_matches(|c: char| c == '.' || c.is_ascii_digit()))
    };
    let is_option = |word: &&String| word.starts_with('-') && !word.starts_with("--");
    earlier.last().filter(is_option).is_some_and(|option| option.ends_with(['c', 'e']))
        && last_operand.is_some_and(is_interpreter)
}

/// Returns whether a word has a field such as `$1` or `$NF`, which the shell would replace with nothing.
fn has_awk_field(word: &str) -> bool {
    word.split('$').skip(1).any(|rest| {
        let mut names =
            rest.trim_start_matches('(').split(|c: char| !c.is_alphanumeric() && c != '_');
        rest.starts_with(|c: char| c.is_ascii_digit()) || names.next() == Some("NF")
    })
}

/// Returns whether a word is an operator, or is written for the shell to read as one argument.
fn is_shell_word(word: &str) -> bool {
    if SEPARATORS.contains(&word) || matches!(word, ";" | ")" | r"\;") {
        return true;
    }
    let word = word.strip_suffix(';').unwrap_or(word);
    let redirection = word.trim_start_matches(|c: char| c.is_ascii_digit());
    let rest = match redirection.strip_prefix(['<', '>']) {
        Some("" | ">") => return true,
        Some(target) => target.trim_start_matches(['>', '&']),
        None => word,
    };
    let is_plain = |text: &str| {
        !text.starts_with('#')
            && !text.contains(|c: char| c.is_whitespace() || "\"'\\()<>;&|".contains(c))
    };
    let encloses = |(open, close): (&str, char)| {
        let parts = rest.split_once(open).zip(rest.rsplit_once(close));
        parts.is_some_and(|((before, inner), (_, after))| {
            is_plain(before) && inner.contains(close) && is_plain(after)
        })
    };
    !rest.is_empty() && is_plain(rest) || [("$(", ')'), ("\"$", '"')].into_iter().any(encloses)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    #[test]
    fn the_shell_reads_the_words_as_they_were_meant() {
        let cases: &[(&[&str], &str)] = &[
            (&["echo a && echo b"], "a\nb\n"),
            (&["sh", "-c", "echo one two"], "one two\n"),
            (&["/bin/sh", "-ec", "echo;"], "\n"),
            (&["printf", "%s,", "print(\"hi\")", "", "it's", "#1"], "print(\"hi\"),,it's,#1,"),
            (
                &["echo", "http://a/?b=1&c=2", "<p>", "do", "a  b"],
                "http://a/?b=1&c=2 <p> do a  b\n",
            ),
            (&["echo", "$PORT0", "&&", "echo", "-p=${PORT0}"], "80\n-p=80\n"),
            (&["echo", "a;", "echo b", "|", "cat", "2>&1"], "a\nb\n"),
            (&["echo", "$(echo a b)", "$((PORT0+1))", "\"$PORT0  x\""], "a b 81 80  x\n"),
            (&["grep", "-c", ">", "/dev/null"], "0\n"),
            (&["echo", "a", ">", "/dev/null"], ""),
            (&["echo", "a b c", "|", "awk", "-v", "p=$PORT0", "{print$2,p}"], "b 80\n"),
            (&["echo", "a b c", "|", "awk", "{print$NF}"], "c\n"),
            (&["seq", "3", "|", "sed", "$d", "|", "sed", "-n", "$p"], "2\n"),
            (&["echo", "a", "|", "sed", "s/a/$PORT0/"], "80\n"),
        ];
        for (words, expected) in cases {
            let text = super::join(&words.iter().map(ToString::to_string).collect::<Vec<_>>());
            let output = Command::new("sh").args(["-c", &text]).env("PORT0", "80").output();
            assert_eq!(String::from_utf8_lossy(&output.expect("sh").stdout), *expected, "{text}");
        }
    }
}
