//! Imports the output of `docker save`, for images that no registry has.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use agent_config::image_reference::Reference;
use agent_model::error_text::error_chain;
use agent_sys::disk_space::SpaceCheckedWriter;
use durable_file::Durability;
use uuid::Uuid;

use super::{IMAGES, ImageError, PARTIAL, StagingDirectory, failed, layer, local, registry};

const LOADED: &str = "loaded";

/// Stores a possibly compressed archive in an agent's work directory, and returns the names of its images. The agent
/// may be running.
pub fn load(work_dir: &Path, archive: impl Read) -> io::Result<Vec<String>> {
    store(work_dir, archive).map_err(io::Error::other)
}

fn store(work_dir: &Path, archive: impl Read) -> Result<Vec<String>, ImageError> {
    let images = work_dir.join(IMAGES);
    let staging =
        StagingDirectory { directory: images.join(PARTIAL).join(Uuid::new_v4().to_string()) };
    fs::create_dir_all(work_dir).map_err(failed("create", work_dir))?;
    for directory in [&staging.directory, &images.join(LOADED)] {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)
            .map_err(failed("create", directory))?;
    }
    let draft = staging.directory.join("archive.tar");
    let copy = || {
        let file = File::create_new(&draft)?;
        let mut writer = io::BufWriter::with_capacity(1 << 20, SpaceCheckedWriter(&file));
        io::copy(&mut layer::decompress(archive)?, &mut writer)?;
        writer.flush()
    };
    copy().map_err(failed("copy the archive to", &images))?;
    let names = local::tags(&draft).map_err(|error| {
        ImageError::Fetch(format!(
            "this is not the output of `docker save`: {}",
            error_chain(&error)
        ))
    })?;
    if names.is_empty() {
        return Err(ImageError::Fetch(
            "the archive has no tagged image; save images by name, not by id".to_owned(),
        ));
    }
    let parse = |name: &String| {
        let reference = Reference::parse(name).ok_or_else(|| ImageError::Name(name.clone()))?;
        local::read_archive(&draft, Some(&reference)).map(|_| canonical(&reference))
    };
    for reference in names.iter().map(parse).collect::<Result<Vec<_>, _>>()? {
        let (link, path) = (staging.directory.join("link"), archive_path(&images, &reference));
        // A rename leaves its source if both names are links to one file.
        let _ = fs::remove_file(&link);
        fs::hard_link(&draft, &link)
            .and_then(|()| durable_file::publish(&link, &path, Durability::Durable))
            .map_err(failed("write", &path))?;
        forget(&images, &reference);
    }
    Ok(names)
}

/// Returns the path of the loaded archive for an image, which need not exist.
pub(super) fn archive_path(images: &Path, reference: &Reference) -> PathBuf {
    images.join(LOADED).join(canonical(reference).file_name())
}

/// Removes Docker Hub's host and `library/`, as `docker save` does.
pub(super) fn canonical(reference: &Reference) -> Reference {
    if !reference.registry.as_deref().is_none_or(registry::is_docker_hub) {
        return reference.clone();
    }
    let repository = reference.repository.strip_prefix("library/").unwrap_or(&reference.repository);
    Reference {
        registry: None,
        repository: repository.to_owned(),
        version: reference.version.clone(),
    }
}

/// Removes the cached resolution of every spelling of a canonical name, so that new containers use the archive.
fn forget(images: &Path, reference: &Reference) {
    let Reference { repository, .. } = reference;
    let hubs = registry::DOCKER_HUB.map(|host| Some(host.to_owned()));
    for registry in hubs.into_iter().chain([reference.registry.clone()]) {
        for repository in [repository.clone(), format!("library/{repository}")] {
            let spelling = Reference {
                registry: registry.clone(),
                repository,
                version: reference.version.clone(),
            };
            if canonical(&spelling) == *reference {
                let _ = fs::remove_file(images.join("names").join(spelling.file_name()));
            }
        }
    }
}
