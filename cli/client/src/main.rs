//! The client-only binary, which releases install as `mesolith`.

use std::process::ExitCode;

fn main() -> ExitCode {
    cli_client::standalone::run(std::env::args_os().collect())
        .unwrap_or_else(|error| cli_client::report(&error))
}
