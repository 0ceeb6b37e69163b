//! The tests that documents link to exist, and each rule in the conformance table has a verdict and a test.

use crate::links::{Link, links};
use crate::tree::{check, documents, lines, root, shown};

/// Returns whether the lines define a function of this name with a test attribute.
fn defines_test(lines: &[String], name: &str) -> bool {
    let signature = format!("fn {name}(");
    let mut definitions = (0..lines.len()).filter(|at| lines[*at].contains(&signature));
    definitions.any(|at| {
        let above = lines[..at].iter().rev().map(|line| line.trim_start());
        let mut attributes = above.take_while(|line| line.starts_with(['#', '/']));
        attributes.any(|line| line.ends_with("test]") || line.contains("::test("))
    })
}

/// Returns what is wrong with a table row of the form `| rule | verdict | tests |`.
fn row_error(row: &str) -> Option<&'static str> {
    let cells: Vec<_> = row.split('|').map(str::trim).collect();
    let &["", _, verdict, tests, ""] = cells.as_slice() else { return Some("needs three cells") };
    match verdict.split_once(": ") {
        Some(("n/a", _)) => None,
        None if verdict != "same" => Some("a verdict other than 'same' needs a reason"),
        Some(("better" | "differs", _)) | None => {
            links(tests).next().is_none().then_some("links to no test")
        }
        Some(_) => Some("the verdict is not one of same, better, differs and n/a"),
    }
}

#[test]
fn linked_tests_exist() {
    let mut missing = Vec::new();
    for document in documents() {
        for (number, line) in (1..).zip(lines(&document)) {
            for Link { target, title } in links(&line) {
                let (file, Some(name)) = (document.with_file_name(target), title) else { continue };
                let is_rust = file.extension().is_some_and(|extension| extension == "rs");
                if is_rust && !(file.exists() && defines_test(&lines(&file), name)) {
                    missing.push(format!("{}:{number}: {target} {name}", shown(&document)));
                }
            }
        }
    }
    check("the title of a link to a Rust file names a test in it", &missing);
}

#[test]
fn every_rule_has_a_verdict_and_a_test() {
    let page = lines(&root().join("docs/internals/conformance.md"));
    let tables = (1..).zip(&page).skip_while(|(_, line)| !line.starts_with("## "));
    let rows = tables.filter(|(_, line)| line.starts_with("| ") && !line.ends_with("| tests |"));
    let rows: Vec<_> = rows.collect();
    assert!(!rows.is_empty(), "the page has no rules");
    let errors =
        rows.iter().filter_map(|(number, row)| Some(format!("line {number}: {}", row_error(row)?)));
    check("rules have a verdict and a test", &errors.collect::<Vec<_>>());
}

#[test]
fn incomplete_rows_and_plain_functions_are_detected() {
    assert_eq!(row_error(r#"| rule | same | [test](a.rs "b") |"#), None);
    assert_eq!(row_error("| rule | n/a: no such feature | |"), None);
    for row in ["| rule | same | |", "| rule | better | [test](a.rs) |", "| rule | same |"] {
        assert!(row_error(row).is_some(), "{row}");
    }
    let source = ["#[tokio::test]", "async fn real() {}", "fn helper() {}"].map(str::to_owned);
    assert!(defines_test(&source, "real"));
    assert!(!defines_test(&source, "helper") && !defines_test(&source, "absent"));
}
