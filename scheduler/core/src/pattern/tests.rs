//! Compares patterns with the results of Java's `String.matches`.

use proptest::prelude::*;

use super::*;

#[test]
fn java_syntax_has_its_meaning() {
    for (text, matching, other) in [
        ("^(?!db).*", "web1", "db1"),
        ("((?!spot).)*", "node-1", "a-spot-1"),
        (r"(?=.*\d)\w+", "rack1", "rack"),
        (".*(?<!-test|-ci)", "a-prod", "a-ci"),
        (r"(\w+)-\1", "ab-ab", "ab-ac"),
        (r"(?i)(?<x>a)\k<x>", "aA", "ab"),
        (r"\p{Alpha}+\P{Alpha}", "ab1", "abc"),
        ("[a-z&&[^d]]+", "abc", "abd"),
        ("[a-c[x-z]]", "y", "m"),
        ("(?>a|ab)c", "ac", "abc"),
        ("(?!b)a*+a?b", "aab", "aa"),
        (r"(?!x)\Q1.\E{2}\Z", "1..", "1.x"),
        ("(?!x)(a*)*é", "aaé", "aa"),
        ("a?+", "a", "aa"),
        ("a|c", "c", "ac"),
        (r"a\hb", "a\u{2003}b", "a\u{200b}b"),
        (r"(?!x)a$\s*", "a\r\n", "a\n\n"),
        (r"(?s).\Z.", "a\n", "\r\n"),
        (r"(?!x)a\z\s*", "a", "a\n"),
        (r".*(?<=(a|bc)d{2}(?>é)(?!x))", "-bcddé", "-bcdé"),
    ] {
        let pattern = Pattern::new(text).expect(text);
        assert_eq!(
            (pattern.matches(matching), pattern.matches(other)),
            (Some(true), Some(false)),
            "{text}"
        );
    }
}

/// A different result would stop the instances of a stored per-agent service.
#[test]
fn documented_differences_from_java_are_stable() {
    for (text, matching) in [
        ("[[:alpha:]]+", "rack"),
        (r"\<a\>", "a"),
        ("rack-.*", "rack-1\r"),
        (r"(a)()()()()()()()()(b)\10", "aba0"),
        ("(a+){2}+", "aa"),
        (r"()*\1", ""),
        ("[&&a]", "&"),
    ] {
        assert_eq!(Pattern::new(text).expect(text).matches(matching), Some(true), "{text}");
    }
}

#[test]
fn lookbehind_reads_no_further_than_its_length() {
    let pattern = Pattern::new(".*(?<!-test|-ci)").expect("valid");
    assert_eq!(pattern.matches(&format!("{}-ci", "a".repeat(250))), Some(false));
    for unbounded in [".*(?<=b.*)", r"(b..).*(?<=\1)"] {
        assert_eq!(Pattern::new(unbounded).expect("valid").matches("baabaa"), Some(true));
    }
}

#[test]
fn invalid_and_oversized_patterns_are_rejected() {
    let nested = format!("{}{}", "(?=".repeat(100), ")".repeat(100));
    for text in
        ["(?!a", "a)|(b", "[a", "(?=a)*{", r"(a)\2", r"\p{Greek}", "(?=a)(b{999}){999}", &nested]
    {
        assert!(Pattern::new(text).is_err(), "{text}");
    }
    assert_eq!(Pattern::from(Arc::from("(")).matches(""), None);
}

#[test]
fn backtracking_ends_after_a_fixed_number_of_steps() {
    let pattern = Pattern::new("(?=a)(a*)*b").expect("valid");
    assert_eq!(pattern.matches(&"a".repeat(100)), None);
    let captures = Pattern::new(&format!("(?=a)(?:{}a*)*b", "()".repeat(493))).expect("valid");
    assert_eq!(captures.matches(&"a".repeat(253)), None);
    let long_host = "a".repeat(253);
    assert_eq!(Pattern::new("((?!db).)*").expect("valid").matches(&long_host), Some(true));
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: prop::test_runner::RngSeed::Fixed(1),
        cases: 2000,
        ..ProptestConfig::default()
    })]

    #[test]
    fn both_engines_agree(
        text in r"(([ab.^$]|\[ab\]|\[\^a\]|\((a|b|ab|\||a\*){0,3}\))([*+?]\??|\{1,2\})?\|?){0,5}",
        value in "[abc]{0,5}",
    ) {
        if let Ok(linear) = offer::Pattern::new(&text) {
            let program = parse::parse(&text).and_then(|it| Program::compile(&it)).expect("valid");
            prop_assert!(program.matches(&value).is_none_or(|it| it == linear.is_match(&value)));
        }
    }
}
