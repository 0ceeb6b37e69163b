//! The last step of a session's process: its program, or one of the shim's [tools](crate::tools).

use std::convert::Infallible;
use std::io;

use super::invocation::{ExecFailure, Invocation};
use super::program::{apply_late_filters, close_all_but, execute, exit_now};
use super::spec::Spec;
use crate::tools::Builtin;

/// The exit statuses of a shell for a program that it cannot execute, and cannot find.
const NOT_EXECUTABLE: i32 = 126;
const NOT_FOUND: i32 = 127;

/// Runs the command in a fork that has entered the container and dropped its privileges.
#[expect(unsafe_code, reason = "closes the descriptors inherited from the helper")]
pub(super) fn run(spec: &Spec) -> Result<Infallible, String> {
    if let Some(Builtin::Tool(tool)) = &spec.builtin {
        apply_late_filters(spec)?;
        // SAFETY: the process uses only its standard streams from here on, and exits without dropping any owner. Closing
        // the failure pipe reports that it has started.
        unsafe { close_all_but(&[]) }?;
        match tool.clone().run() {
            Ok(()) => exit_now(0),
            Err(error) => fail(&error.to_string(), 1),
        }
    }
    let Err(ExecFailure { message, is_missing }) = execute_program(spec);
    if spec.docker.is_some() && spec.streams.is_some_and(|it| it.is_session) {
        fail(&message, if is_missing { NOT_FOUND } else { NOT_EXECUTABLE });
    }
    Err(message)
}

fn execute_program(spec: &Spec) -> Result<Infallible, ExecFailure> {
    let Some(Builtin::Enter(directory)) = &spec.builtin else {
        return execute(spec, &Invocation::of(spec)?);
    };
    nix::unistd::chdir(directory.as_str())
        .map_err(|error| ExecFailure::of(&format!("cannot enter {directory}"), error))?;
    let mut spec = spec.clone();
    spec.environment.retain(|(name, _)| name != "PWD");
    execute(&spec, &Invocation::of(&spec)?)
}

fn fail(failure: &str, status: i32) -> ! {
    // The shim reads the pipe only after this process has exited, so the message must fit into it.
    let _ = nix::unistd::write(io::stderr(), format!("mesolith: {failure:.1000}\n").as_bytes());
    exit_now(status)
}
