//! What a client requests of a session beyond its command, and how Mesos's call carries that.
//!
//! `LAUNCH_NESTED_CONTAINER_SESSION` cannot grow, and masters relay only its command. The request therefore travels as a
//! reserved program name, which an agent that lacks the feature fails to run. No other code knows these names.

use serde::{Deserialize, Serialize};

use crate::Tool;

/// Its argument is the tool as JSON.
const TOOL: &str = "mesolith:tool";
/// Its arguments are the directory and the command.
const CHDIR: &str = "mesolith:chdir";

/// A step that the shim performs in a session's process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Builtin {
    /// Runs a tool instead of a command.
    Tool(Tool),
    /// Enters a directory before the command runs.
    Enter(String),
}

impl Builtin {
    /// Returns the words that precede the command in the call.
    pub fn words(&self) -> Result<[String; 2], serde_json::Error> {
        Ok(match self {
            Self::Tool(tool) => [TOOL.into(), serde_json::to_string(tool)?],
            Self::Enter(directory) => [CHDIR.into(), directory.clone()],
        })
    }

    /// Reads the request in a call's program and argv, and leaves the command that follows it.
    pub fn take(program: &mut String, arguments: &mut Vec<String>) -> Result<Option<Self>, String> {
        match (program.as_str(), &arguments[..]) {
            (TOOL, [_, tool, ..]) => {
                let tool =
                    serde_json::from_str(tool).map_err(|error| format!("invalid tool: {error}"))?;
                Ok(Some(Self::Tool(tool)))
            }
            (CHDIR, [_, directory, command, ..]) => {
                let builtin = Self::Enter(directory.clone());
                program.clone_from(command);
                arguments.drain(..2);
                Ok(Some(builtin))
            }
            _ => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients and agents are upgraded separately.
    #[test]
    fn requests_keep_their_encoding() {
        for (line, expected, remaining) in [
            ("mesolith:chdir /srv ls -l", Some(Builtin::Enter("/srv".into())), "ls"),
            (r#"mesolith:tool "processes""#, Some(Builtin::Tool(Tool::Processes)), TOOL),
            ("mesolith:chdir /srv", None, CHDIR),
            ("ls mesolith:tool", None, "ls"),
        ] {
            let mut arguments: Vec<_> = line.split(' ').map(str::to_owned).collect();
            let mut program = arguments[0].clone();
            assert!(
                expected.iter().all(|builtin| builtin.words().expect("JSON") == arguments[..2])
            );
            assert_eq!(Builtin::take(&mut program, &mut arguments), Ok(expected));
            assert_eq!([&program, &arguments[0]], [remaining; 2]);
        }
    }
}
