//! Links between documents lead to files and headings that exist.

use crate::tree::{check, documents, lines, shown};

/// A Markdown link, written as `[text](target)` or `[text](target "title")`.
pub(crate) struct Link<'a> {
    pub(crate) target: &'a str,
    pub(crate) title: Option<&'a str>,
}

/// Returns the links of a line that point into the repository.
pub(crate) fn links(line: &str) -> impl Iterator<Item = Link<'_>> {
    let links = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    links.filter(|link| !link.contains("://")).map(|link| match link.split_once(' ') {
        Some((target, title)) => Link { target, title: Some(title.trim_matches('"')) },
        None => Link { target: link, title: None },
    })
}

/// Returns the numbered lines outside fenced code blocks.
fn prose(lines: &[String]) -> impl Iterator<Item = (usize, &String)> {
    let mut fenced = false;
    (1..).zip(lines).filter(move |(_, line)| {
        fenced ^= line.trim_start().starts_with("```");
        !fenced
    })
}

/// Returns the anchors that GitHub generates for the headings of a document.
fn anchors(lines: &[String]) -> Vec<String> {
    let mut anchors = Vec::new();
    for (_, line) in prose(lines).filter(|(_, line)| line.starts_with('#')) {
        let mut slug = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        slug.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
        let (mut anchor, mut repeats) = (slug.clone(), 0);
        while anchors.contains(&anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
        anchors.push(anchor);
    }
    anchors
}

#[test]
fn anchors_drop_punctuation_and_number_repeats() {
    let text = ["# Use `zk://`, or not", "```", "# comment", "```", "## Limits", "### Limits"];
    assert_eq!(anchors(&text.map(str::to_owned)), ["use-zk-or-not", "limits", "limits-1"]);
}

#[test]
fn links_lead_to_existing_files_and_headings() {
    let mut broken = Vec::new();
    for document in documents() {
        for (number, line) in prose(&lines(&document)) {
            for Link { target: link, .. } in links(line) {
                let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
                let target =
                    if file.is_empty() { document.clone() } else { document.with_file_name(file) };
                let has_anchor = || anchors(&lines(&target)).iter().any(|it| it == anchor);
                if !(target.exists() && (anchor.is_empty() || has_anchor())) {
                    broken.push(format!("{}:{number}: {link}", shown(&document)));
                }
            }
        }
    }
    check("links lead to files and headings that exist", &broken);
}
