//! `mesolith reference`: generates `docs/reference/flags.md` from the clap definitions.

use std::fmt::{self, Write as _};
use std::io::{self, Write as _};
use std::process::ExitCode;

use clap::{Arg, Args, Command, CommandFactory};
use cli_client::verbs::Masters;

use super::Arguments;

const PREAMBLE: &str = "\
# Command and flag reference

Generated from the code by `cargo mesolith reference > docs/reference/flags.md`; do not edit.
[Configuration](cluster/configuration.md) describes the flag syntax.
";

/// Longer lists of possible values are left to `--help`.
const VALUES_MAX: usize = 10;

pub(super) fn run() -> anyhow::Result<ExitCode> {
    io::stdout().write_all(render()?.as_bytes())?;
    Ok(ExitCode::SUCCESS)
}

fn render() -> Result<String, fmt::Error> {
    let (root, mut page) = (Arguments::command(), PREAMBLE.to_owned());
    writeln!(page, "\n| command | purpose |\n|---|---|")?;
    for command in subcommands(&root) {
        let name = command.get_name();
        writeln!(page, "| [`{name}`](#mesolith-{name}) | {} |", markdown(command.get_about()))?;
    }
    let client = Masters::augment_args(Command::new("client"));
    let client: Vec<_> = client.get_arguments().collect();
    writeln!(page, "\n## Connection flags\n\nEvery command that contacts a cluster takes these.")?;
    write_table(&mut page, &client)?;
    write_command(&mut page, &root, root.get_name(), &client)?;
    Ok(page)
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|command| !command.is_hide_set())
}

fn write_command(page: &mut String, command: &Command, path: &str, shared: &[&Arg]) -> fmt::Result {
    let level = "#".repeat(path.split(' ').count().max(2));
    writeln!(page, "\n{level} {path}\n\n{}.", markdown(command.get_about()))?;
    if let Some(notes) = command.get_after_help() {
        writeln!(page, "\n```text\n{notes}\n```")?;
    }
    let is_shared =
        |arg: &Arg| arg.is_global_set() && shared.iter().any(|it| it.get_id() == arg.get_id());
    let mut args: Vec<_> =
        command.get_arguments().filter(|arg| !arg.is_hide_set() && !is_shared(arg)).collect();
    let headings: Vec<_> = args.iter().map(|arg| arg.get_help_heading()).collect();
    args.sort_by_key(|arg| {
        let group =
            arg.get_help_heading().map(|own| headings.iter().position(|it| *it == Some(own)));
        (group, !arg.is_positional())
    });
    for group in args.chunk_by(|a, b| a.get_help_heading() == b.get_help_heading()) {
        if let Some(heading) = group[0].get_help_heading() {
            writeln!(page, "\n**{heading}**")?;
        }
        write_table(page, group)?;
    }
    subcommands(command)
        .try_for_each(|it| write_command(page, it, &format!("{path} {}", it.get_name()), shared))
}

fn write_table(page: &mut String, args: &[&Arg]) -> fmt::Result {
    writeln!(page, "\n| argument | default | description |\n|---|---|---|")?;
    for arg in args {
        let defaults: Vec<_> =
            arg.get_default_values().iter().map(|it| it.to_string_lossy()).collect();
        let default = match defaults.join(",") {
            _ if arg.is_required_set() => "required".into(),
            text if text.is_empty() => text,
            text => format!("`{text}`"),
        };
        let cells = [format!("`{}`", synopsis(arg)), default, description(arg)];
        writeln!(page, "| {} |", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))?;
    }
    Ok(())
}

fn synopsis(arg: &Arg) -> String {
    let value = arg.get_value_names().and_then(<[_]>::first).map_or("VALUE", |name| name.as_str());
    let Some(long) = arg.get_long() else { return value.to_owned() };
    let short = arg.get_short().map_or_default(|short| format!("-{short}, "));
    match (arg.get_action().takes_values(), arg.is_require_equals_set()) {
        (false, _) => format!("{short}--{long}"),
        (true, true) => format!("{short}--{long}[={value}]"),
        (true, false) => format!("{short}--{long} {value}"),
    }
}

fn description(arg: &Arg) -> String {
    let mut parts = vec![markdown(arg.get_long_help().or(arg.get_help()))];
    let values =
        if arg.get_action().takes_values() { arg.get_possible_values() } else { Vec::new() };
    let values: Vec<_> = values
        .iter()
        .filter(|it| !it.is_hide_set())
        .map(|it| format!("`{}`", it.get_name()))
        .collect();
    if (1..=VALUES_MAX).contains(&values.len()) {
        parts.push(format!("One of {}", values.join(", ")));
    }
    // Underscore spellings are documented once, under the flag syntax.
    let aliases = arg.get_all_aliases().into_iter().flatten().filter(|it| !it.contains('_'));
    parts.extend(aliases.map(|it| format!("Alias `--{it}`")));
    parts.extend(arg.get_env().map(|name| format!("Env `{}`", name.display())));
    parts.join(". ")
}

/// Joins help text into one line, and escapes markup outside code spans.
fn markdown(help: Option<&impl ToString>) -> String {
    let help = help.map_or_default(ToString::to_string);
    let line = help.split_whitespace().collect::<Vec<_>>().join(" ");
    let (mut text, mut in_code) = (String::new(), false);
    for c in line.trim_end_matches('.').chars() {
        in_code ^= c == '`';
        if !in_code && matches!(c, '<' | '*') {
            text.push('\\');
        }
        text.push(c);
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_committed_reference_is_current() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/flags.md");
        let committed = std::fs::read_to_string(path).expect("docs/reference/flags.md");
        let is_current = super::render().is_ok_and(|page| page == committed);
        assert!(is_current, "run: cargo mesolith reference > docs/reference/flags.md");
    }
}
