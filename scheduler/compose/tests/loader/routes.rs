//! The guards and error pages of routes.

use compose::{Application, Diagnostic, Project, Target};

use crate::project;

fn file(port: &str, route: &str, path: &str) -> String {
    format!(
        "services:\n  web:\n    image: a\n    ports: ['{port}']\n    x-mesolith: {{ingress: {{host: a.test, {route}}}}}\n\
         configs: {{page: {{file: {path}}}}}\nsecrets: {{staff: {{file: {path}}}}}"
    )
}

fn translate(port: &str, route: &str, content: &str) -> Result<Application, Vec<Diagnostic>> {
    let (_root, options) =
        project(&[("compose.yaml", &file(port, route, "own")), ("own", content)]);
    Project::load(&options).expect("it loads").translate(&Target::default())
}

#[test]
fn unusable_logins_and_pages_are_rejected_with_their_line() {
    for (route, content, cause) in [
        ("password: staff", "# staff\nann:$2y$05$abc", "line 2 has a password hash"),
        ("password: staff", "#ann:a", "no login"),
        ("error_page: page", &"a".repeat(33 << 10), "exceeds 32 KiB"),
        ("error_page: ./page.html", "", "an entry of `configs`"),
    ] {
        let errors = translate("80", route, content).expect_err(cause);
        assert!(errors[0].line == 5 && errors[0].message.contains(cause), "{errors:?}");
    }
}

#[test]
fn an_error_page_is_read_from_a_local_file_but_never_from_the_masters() {
    let application = translate("80", "error_page: page, hold: 5s", "<p>Soon").expect("valid");
    let route = &application.workloads[0].template().routes[0];
    assert_eq!(
        (route.error_page.as_deref(), route.hold.map(|hold| hold.ms)),
        (Some("<p>Soon"), Some(5000))
    );
    let (_root, options) = project(&[("own", "<p>Soon")]);
    let text = file("80", "error_page: page", &format!("{}/own", options.current_directory));
    let errors = Project::from_text(&text, Some("a".into()), "")
        .expect("it loads")
        .translate(&Target::default());
    assert!(
        errors
            .expect_err("no files")
            .iter()
            .any(|error| error.message.contains("an existing `file`"))
    );
}
