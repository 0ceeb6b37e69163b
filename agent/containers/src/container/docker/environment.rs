//! Reads the files of the `env-file` parameter. A file may be one of the task's URIs.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use agent_model::environment::set;
use agent_shim::container::spec::Spec;

use super::parameter_error;
use crate::container::Container;

const FILE_BYTES_MAX: u64 = 256 << 10;

/// Adds the files' variables. They override the image's, but not the task's.
pub(crate) fn load_files(container: &Container, spec: &mut Spec) -> Result<(), String> {
    for file in &container.settings.process.env_files {
        let text = read(&container.sandbox.join(file)).map_err(|error| {
            parameter_error("env-file", format!("cannot read {}: {error}", file.display()))
        })?;
        let lines = text.lines().map(str::trim_start);
        for (name, value) in
            lines.filter(|it| !it.starts_with('#')).filter_map(|it| it.split_once('='))
        {
            let mut of_task = container.command.environment.iter().flat_map(|it| &it.variables);
            if !of_task.any(|variable| variable.name == name) {
                set(&mut spec.environment, name.into(), value.into());
            }
        }
    }
    Ok(())
}

fn read(path: &Path) -> io::Result<String> {
    let metadata = path.metadata()?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "not a regular file of at most {FILE_BYTES_MAX} bytes"
        )));
    }
    let file = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
    protocol::text_file::decode(&bytes)
}
