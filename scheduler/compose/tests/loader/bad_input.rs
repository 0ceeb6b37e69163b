//! Errors name the file, line and key, and every expansion is bounded.

use std::fmt::Write;

use compose::{Project, Target};

use crate::project;

fn error(files: &[(&str, &str)]) -> String {
    let (_root, options) = project(files);
    Project::load(&options).expect_err("invalid").to_string()
}

fn lines(count: usize, line: impl Fn(usize) -> String) -> String {
    (1..=count).fold(String::new(), |mut text, it| {
        let _ = writeln!(text, "{}", line(it));
        text
    })
}

#[test]
fn errors_name_the_file_line_and_key() {
    for (line, expected) in [
        ("port: [80]", "port: unknown key; did you mean 'ports'?"),
        ("ports: [80, '1:a']", "ports[1]: invalid port '1:a'"),
        ("ports:", "ports: expected a list, found no value"),
        ("user: 1000", "user: expected a string; put the value in quotes"),
        ("user: ${NAME:?ask}", "user: the required variable NAME has no value: ask"),
        ("image: b", "the mapping repeats the key 'image'"),
        ("volumes: ['data:/a']", "volumes[0]: 'data' is not defined"),
        ("depends_on: [web]", "depends_on[0]: the dependencies form a cycle: web -> web"),
        ("env_file: absent", "env_file: cannot read absent"),
        ("extends: web", "extends: `extends` forms a cycle"),
        ("command: a 'b", "command: cannot split the command"),
        ("healthcheck: {interval: 5}", "healthcheck.interval: expected a duration"),
    ] {
        let error =
            error(&[("compose.yaml", &format!("services:\n  web:\n    image: a\n    {line}\n"))]);
        assert!(
            error.starts_with("compose.yaml:4: services.web") && error.contains(expected),
            "{error}"
        );
    }
}

#[test]
fn an_error_is_reported_in_the_file_that_has_it() {
    let main = ("compose.yaml", "include: [a/b.yaml]\nservices: {web: {image: a}}");
    let included = ("a/b.yaml", "services:\n  db:\n    image: a\n    networks: [absent]");
    assert!(error(&[main, included]).starts_with("a/b.yaml:4: services.db.networks[0]: "));
    assert!(error(&[main]).starts_with("compose.yaml:1: include[0]: cannot read a/b.yaml"));
    assert!(error(&[main, (".env", "A=1\n\nB='x\n")]).starts_with(".env:3: B: the closing '"));
    assert!(error(&[main, ("a/b.yaml", "include: [../compose.yaml]")]).contains("includes itself"));
}

#[test]
fn an_unclosed_bracket_or_quote_is_reported_where_it_is() {
    for value in ["[a", "'a"] {
        let text =
            format!("services:\n  web:\n    command: {value}\n    image: a\n  db:\n    image: b\n");
        let error = error(&[("compose.yaml", &text)]);
        assert!(
            ["compose.yaml:3:", "compose.yaml:4:"].iter().any(|it| error.starts_with(it)),
            "{error}"
        );
    }
}

#[test]
fn a_byte_order_mark_and_crlf_are_accepted() {
    let (_root, options) = project(&[
        ("compose.yaml", "\u{feff}services:\r\n  web:\r\n    image: $A\r\n"),
        (".env", "\u{feff}A=b\r\n"),
    ]);
    assert_eq!(Project::load(&options).expect("valid").to_json()["services"]["web"]["image"], "b");
}

#[test]
fn expansions_are_bounded() {
    let aliases =
        lines(30, |it| format!("x-{it}: &a{it} [{}]", format!("*a{},", it - 1).repeat(9)));
    assert!(
        error(&[("compose.yaml", &format!("x-0: &a0 x\n{aliases}"))]).contains("aliases expand")
    );
    let doubling = format!("A0=a\n{}", lines(64, |it| format!("A{it}=$A{0}$A{0}", it - 1)));
    assert!(
        error(&[("compose.yaml", "name: a"), (".env", &doubling)]).contains("variables expand")
    );
    let nested = format!("name: '{}{}'", "${A:-".repeat(1000), "}".repeat(1000));
    assert!(error(&[("compose.yaml", &nested)]).contains("nested"));
    for (count, copies, expected) in [(40, 1, "nested more than"), (20, 2, "more than 1000 times")]
    {
        let name = |it: usize| if it == 0 { "compose.yaml".into() } else { format!("{it}.yaml") };
        let include = |it: usize| format!("include: [{}]", vec![name(it + 1); copies].join(", "));
        let mut files: Vec<_> = (0..count).map(|it| (name(it), include(it))).collect();
        files.push((name(count), "services: {}".into()));
        let error = error(&files.iter().map(|(name, it)| (&**name, &**it)).collect::<Vec<_>>());
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn expansions_are_bounded_across_services() {
    let variables = format!("BIG={}", "a".repeat(1 << 20));
    for keys in [
        "ports: [1-5000]",
        "environment: [BIG]",
        "build: {args: [BIG]}",
        "env_file: .env",
        "label_file: .env",
        "configs: [big]",
        "volumes_from: [base]",
        "volumes: [big:/a]",
    ] {
        let services = lines(140, |number| format!("  s{number}: {{image: a, {keys}}}"));
        let head = "configs: {big: {environment: BIG}}\nvolumes: {big: {driver: a, driver_opts: {o: $BIG}}}\n\
                    services:\n  base: {image: a, volumes: [{type: volume, target: /a, x-a: $BIG}]}";
        let errors = match Project::from_text(
            &format!("{head}\n{services}"),
            Some("a".into()),
            &variables,
        ) {
            Ok(project) => project.translate(&Target::default()).err().unwrap_or_default(),
            Err(error) => vec![error],
        };
        assert!(errors.iter().any(|error| error.message.contains("project expands")), "{keys}");
    }
}

#[test]
fn repetitions_of_a_list_or_of_the_name_are_bounded() {
    let documents = format!("x-a: [{}]\n{}", "{},".repeat(2000), "---\nx-a: []\n".repeat(140));
    assert!(error(&[("compose.yaml", &documents)]).contains("project expands"));
    let text = format!("services:\n{}", lines(140, |it| format!("  s{it}: {{image: a}}")));
    let project = Project::from_text(&text, Some("a".repeat(1 << 20)), "").expect("it loads");
    let errors = project.translate(&Target::default()).err().unwrap_or_default();
    assert!(errors[0].message.contains("project expands"));
}

#[test]
fn a_long_key_or_message_is_abbreviated() {
    let long = "é".repeat(100_000);
    for (text, end) in [
        (format!("? {long}\n: 1"), "é: unknown key; check its indentation, or start it with x-"),
        (format!("services: {{a: {{extends: {long}}}}}"), "é' to extend"),
    ] {
        let error = error(&[("compose.yaml", &text)]);
        assert!(error.len() < 5000 && error.contains("é…é") && error.ends_with(end), "{error}");
    }
}

#[test]
fn the_number_of_diagnostics_is_bounded() {
    let keys = lines(1500, |it| format!("      k{it}: $V{it}"));
    let text = format!("services:\n  a:\n    image: a\n    x-mesolith:\n{keys}");
    let project = Project::from_text(&text, Some("a".into()), "").expect("it loads");
    let errors = project.translate(&Target::default()).err().unwrap_or_default();
    for all in [errors, project.warnings] {
        assert_eq!((all.len(), all[0].line, all[999].line), (1001, 5, 1004));
        assert_eq!(all[1000].to_string(), "only the first 1000 messages are shown");
    }
}

#[test]
fn a_line_of_an_environment_file_may_have_several_values() {
    let variables = "A='1' B: \"2\" # C=3\nD\nE=${A:+$B}\nF";
    let project = Project::from_text("name: a", None, variables).expect("it loads");
    let values = ["A", "B", "C", "D", "E"].map(|it| project.variables.get(it).map(String::as_str));
    assert_eq!(values, [Some("1"), Some("2"), None, None, Some("2")]);
}

#[test]
fn a_typo_in_any_value_loads_or_gives_its_line() {
    let (_root, options) = project(&[("compose.yaml", "")]);
    let mut loaded = 0;
    for (key, values) in include_str!("keys.txt").lines().filter_map(|it| it.split_once(": ")) {
        for value in values.split(" | ") {
            for at in 0..value.len() {
                let changed =
                    format!("{}{}", &value[..at], ["", "é"][at % 2].to_owned() + &value[at + 1..]);
                let text =
                    format!("services:\n  web:\n    <<: {{image: a}}\n    {key}: {changed}\n");
                std::fs::write(format!("{}/compose.yaml", options.current_directory), text)
                    .expect("written");
                match Project::load(&options) {
                    Ok(_) => loaded += 1,
                    Err(error) => {
                        assert!(error.file == "compose.yaml" && error.line > 0, "{error}");
                    }
                }
            }
        }
    }
    assert!(loaded > 100, "{loaded}");
}

#[test]
fn a_text_is_rejected_before_it_is_expanded() {
    let services = |count, keys: &str| {
        format!("services:\n{}", lines(count, |number| format!("  s{number}: {{{keys}}}")))
    };
    // Building the tree would fail at the tag, and expanding the ports at the first one.
    for (text, line, cause) in [
        (services(3000, "image: !a a"), 1002, "more than 1000 services"),
        (
            format!("x-a: &a !a {}\n{}", "a".repeat(100_000), services(600, "image: *a")),
            168,
            "more than 16 MiB",
        ),
        (services(1, "ports: [a, '1025-65000:1025-65000']"), 2, "more than 4096 ports"),
    ] {
        let error = Project::from_text(&text, Some("a".into()), "").expect_err(cause);
        assert!(error.line == line && error.message.contains(cause), "{error}");
    }
    let large = services(1, &format!("image: a, environment: [A={}]", "a".repeat(129 << 10)));
    let errors = Project::from_text(&large, Some("a".into()), "")
        .expect("it loads")
        .translate(&Target::default());
    assert!(errors.expect_err("too large")[0].message.contains("exceeds 128 KiB"));
    let many = |item: fn(usize) -> String| (0..1001).map(item).collect::<Vec<_>>().join(", ");
    for keys in [
        format!("image: a, volumes: [{}]", many(|it| format!("/v{it}"))),
        format!("image: a, x-mesolith: {{routes: [{}]}}", many(|it| format!("h{it}.test"))),
    ] {
        let project = Project::from_text(&services(1, &keys), Some("a".into()), "").expect("loads");
        let errors = project.translate(&Target::default()).expect_err("too long");
        assert!(errors[0].message.contains("more than 1000 items"), "{errors:?}");
    }
    let names = |service: usize| (0..700).map(move |volume| format!("v{service}x{volume}"));
    let mounts =
        |service| Vec::from_iter(names(service).map(|name| format!("'{name}:/{name}'"))).join(", ");
    let spread = format!(
        "services: {{{}}}\nvolumes: {{{}}}",
        [0, 1, 2]
            .map(|service| format!("s{service}: {{image: a, volumes: [{}]}}", mounts(service)))
            .join(", "),
        Vec::from_iter((0..3).flat_map(names).map(|name| format!("{name}: {{}}"))).join(", "),
    );
    let errors = Project::from_text(&spread, Some("a".into()), "")
        .expect("it loads")
        .translate(&Target::default());
    assert!(errors.expect_err("too many")[0].message.contains("more than 2000 of its entries"));
    let full = services(1000, "image: a");
    let project = Project::from_text(&full, Some("a".into()), "").expect("it loads");
    let abandoned = Target { client: Some(std::sync::Weak::new()), ..Target::default() };
    assert!(
        project.translate(&abandoned).expect_err("it stops")[0].message.contains("disconnected")
    );
    let merged = Project::from_text(
        &format!("{full}---\nservices: {{b: {{image: a}}}}"),
        Some("a".into()),
        "",
    );
    assert!(merged.expect_err("too many").message.contains("more than 1000 services"));
}
