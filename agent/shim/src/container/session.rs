//! The last step of a session's process: its program, or one of the shim's [tools](crate::tools).

use std::convert::Infallible;
use std::io;

use nix::errno::Errno;

use super::invocation::Invocation;
use super::program::{apply_late_filters, close_all_but, context, execute, exit_now};
use super::spec::Spec;
use crate::tools;

/// The exit statuses of a shell for a program that it cannot execute, and cannot find.
const NOT_EXECUTABLE: i32 = 126;
const NOT_FOUND: i32 = 127;

/// Runs the command in a fork that has entered the container and dropped its privileges.
#[expect(unsafe_code, reason = "closes the descriptors inherited from the helper")]
pub(super) fn run(spec: &Spec) -> Result<Infallible, String> {
    if spec.program.as_deref() == Some(tools::TOOL) {
        apply_late_filters(spec)?;
        // SAFETY: the process uses only its standard streams from here on, and exits without dropping any owner. Closing
        // the failure pipe reports that it has started.
        unsafe { close_all_but(&[]) }?;
        match tools::run(&spec.arguments) {
            Ok(()) => exit_now(0),
            Err(error) => fail(&error.to_string(), 1),
        }
    }
    let Err(failure) = execute_program(spec);
    if spec.docker.is_some() && spec.streams.is_some_and(|it| it.is_session) {
        let is_missing = failure.ends_with(Errno::ENOENT.desc());
        fail(&failure, if is_missing { NOT_FOUND } else { NOT_EXECUTABLE });
    }
    Err(failure)
}

fn execute_program(spec: &Spec) -> Result<Infallible, String> {
    let (Some(tools::CHDIR), [_, directory, command @ ..]) =
        (spec.program.as_deref(), &spec.arguments[..])
    else {
        return execute(spec, &Invocation::of(spec)?);
    };
    nix::unistd::chdir(directory.as_str())
        .map_err(Errno::desc)
        .map_err(context(&format!("cannot enter {directory}")))?;
    let mut spec = Spec { program: None, arguments: command.to_vec(), ..spec.clone() };
    spec.environment.retain(|(name, _)| name != "PWD");
    execute(&spec, &Invocation::of(&spec)?)
}

fn fail(failure: &str, status: i32) -> ! {
    // The shim reads the pipe only after this process has exited, so the message must fit into it.
    let _ = nix::unistd::write(io::stderr(), format!("mesolith: {failure:.1000}\n").as_bytes());
    exit_now(status)
}
