//! `mesolith completions`: completion scripts for shells.

use std::io::{self, Write};
use std::process::ExitCode;

use clap::{Args, Command, Id};
use clap_complete::Shell;

const EXAMPLES: &str = "\
Example:
  mesolith completions bash > /etc/bash_completion.d/mesolith";

/// Extends clap's function with the names of services and jobs.
const BASH_NAMES: &str = r#"
_mesolith_with_names() {
    local kinds kind name
    case "${COMP_WORDS[*]:1:COMP_CWORD-1}" in
        *" "*" "* | *" apply" | *" import" | *" adopt" | *" list" | *" ls") ;;
        "service "* | port-forward) kinds=service ;;
        "job "*) kinds=job ;;
        ps | top | logs | why) kinds="service job" ;;
    esac
    if [[ -z $kinds || $2 == -* ]]; then
        _mesolith "$@"
        return
    fi
    COMPREPLY=()
    for kind in $kinds; do
        while read -r name _; do
            [[ $2 == /* ]] || name=${name#/}
            [[ $name == "$2"* ]] && COMPREPLY+=("$name")
        done < <(timeout 2 "$1" "$kind" list 2>/dev/null | sed '1d; /^$/,$d')
    done
    return 0
}
complete -F _mesolith_with_names -o bashdefault -o default mesolith
"#;

/// Print a completion script for a shell
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Completions {
    /// Shell to generate the script for
    shell: Shell,
}

/// Copies a command without its hidden parts, which clap would otherwise complete.
pub fn visible(command: &Command) -> Command {
    // The process exits after printing, so leaking a few names is harmless.
    let name: &'static str = command.get_name().to_owned().leak();
    let about = command.get_about().cloned().unwrap_or_default();
    let arguments = command.get_arguments().filter(|argument| !argument.is_hide_set());
    let verbs = command.get_subcommands().filter(|verb| !verb.is_hide_set());
    let named = Command::new(name).about(about).args(arguments.cloned());
    // An argument can require a group.
    let is_kept = |id: &Id| named.get_arguments().any(|argument| argument.get_id() == id);
    let groups = command.get_groups().filter(|group| group.get_args().all(is_kept));
    let groups: Vec<_> = groups.cloned().collect();
    let named = named.groups(groups);
    let version =
        command.get_version().map(|version| -> &'static str { version.to_owned().leak() });
    let named = if let Some(version) = version { named.version(version) } else { named };
    named.subcommands(verbs.map(visible))
}

impl Completions {
    pub(super) fn run(self, root: &Command) -> anyhow::Result<ExitCode> {
        // clap_complete panics on a write error, such as a closed pipe, so write to a buffer.
        let mut script = Vec::new();
        let mut command = visible(root);
        clap_complete::generate(self.shell, &mut command, "mesolith", &mut script);
        if self.shell == Shell::Bash {
            script.extend(BASH_NAMES.bytes());
        }
        io::stdout().write_all(&script)?;
        Ok(ExitCode::SUCCESS)
    }
}
