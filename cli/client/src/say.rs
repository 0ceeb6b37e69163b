//! Prints diagnostics on stderr.

use std::io::{self, Write};

use crate::plain::plain;

/// Prints one line, ignoring a closed stderr.
pub fn say(text: &str) {
    let _ = writeln!(io::stderr(), "mesolith: {}", plain(text));
}

/// Formats an error and its causes on one line, without repetitions: some libraries include the cause in their own
/// message, or wrap it in an identical layer.
pub fn chain(error: &anyhow::Error) -> String {
    let mut texts: Vec<String> = Vec::new();
    for cause in error.chain().map(ToString::to_string) {
        if texts.last().is_none_or(|before| !before.ends_with(&cause)) {
            texts.push(cause);
        }
    }
    texts.join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_are_not_repeated() {
        let error = anyhow::anyhow!("connection refused")
            .context("tcp connect error")
            .context("tcp connect error")
            .context("transport error: tcp connect error")
            .context("connecting to a:1");
        let text = "connecting to a:1: transport error: tcp connect error: connection refused";
        assert_eq!(chain(&error), text);
    }
}
