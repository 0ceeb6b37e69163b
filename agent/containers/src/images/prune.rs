//! Removes unused images.

use std::collections::BTreeSet;
use std::fs;
use std::fs::DirEntry;
use std::path::Path;
use std::sync::PoisonError;
use std::time::Duration;

use agent_config::image_reference::Reference;
use agent_model::error_text::error_chain;
use agent_shim::runtime_directory::RuntimeDirectory;
use nix::sys::statvfs::statvfs;
use uuid::Uuid;

use super::{Image, ImageError, Images, failed};
use super::{OLD, StagingDirectory};

/// Unused images are removed while less than this is free, or less than the percentage of a small disk.
const LOW_SPACE_BYTES: u64 = 1 << 30;
const LOW_SPACE_PERCENT: u64 = 15;
const WATCH_INTERVAL: Duration = Duration::from_secs(5);

impl Images {
    /// Records the layers of recovered containers.
    pub fn recover(&self, runtime_dir: &Path, containers: &BTreeSet<String>) {
        for id in containers {
            let spec = RuntimeDirectory(runtime_dir.join(id)).read_spec();
            if let Some(file_system) = spec.ok().and_then(|spec| spec.file_system) {
                file_system.images().for_each(|image| self.mark_used(id, &image.layers));
            }
        }
    }

    /// Marks layers as used by a container until it is released.
    pub(crate) fn mark_used(&self, container_id: &str, layers: &[String]) {
        let mut used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        used.entry(container_id.to_owned()).or_default().extend_from_slice(layers);
    }

    pub fn release(&self, container_id: &str) {
        self.used.lock().unwrap_or_else(PoisonError::into_inner).remove(container_id);
    }

    /// Removes all images except `kept`, those excluded by `--image-gc-config`, and those in use.
    pub(crate) async fn prune(&self, kept: &[String]) -> Result<(), ImageError> {
        self.remove_all_but(self.name_files(kept)?).await.map(drop)
    }

    /// Removes unused images whenever disk space is low, and well before it falls to `reserved_bytes`.
    pub(crate) async fn watch_disk(self, reserved_bytes: u64) {
        let has_space = || {
            let Ok(disk) = statvfs(&self.directory) else { return true };
            let [free, all] =
                [disk.blocks_available(), disk.blocks()].map(|it| it * disk.fragment_size());
            free >= LOW_SPACE_BYTES
                .min(all / 100 * LOW_SPACE_PERCENT)
                .max(reserved_bytes.saturating_add(reserved_bytes / 4))
                && disk.files_available() >= disk.files() / 20
        };
        loop {
            tokio::time::sleep(WATCH_INTERVAL).await;
            self.reclaim(has_space).await;
        }
    }

    /// Removes unused images, least recently used first, until `has_space`. Returns whether any layer was removed.
    pub(super) async fn reclaim(&self, has_space: impl Fn() -> bool) -> bool {
        if has_space() {
            return false;
        }
        let Ok(excluded) = self.name_files(&[]) else { return false };
        let mut names: Vec<_> = self
            .stored()
            .into_iter()
            .map(|(entry, image)| {
                (entry.metadata().and_then(|it| it.modified()).ok(), entry.file_name(), image)
            })
            .collect();
        {
            let used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
            let in_use: BTreeSet<_> = used.values().flatten().collect();
            names.retain(|(.., image)| {
                !image.as_ref().is_some_and(|it| it.layers.iter().all(|it| in_use.contains(it)))
            });
        }
        names.sort_by_key(|(used_at, ..)| *used_at);
        let mut removed = 0;
        for oldest in 0..names.len() {
            let newer =
                names[oldest + 1..].iter().map(|(_, name, _)| name.to_string_lossy().into_owned());
            let kept = newer.chain(excluded.iter().cloned()).collect();
            match self.remove_all_but(kept).await {
                Ok(count) => removed += count,
                Err(error) => {
                    tracing::warn!(error = error_chain(&error), "cannot remove unused images");
                }
            }
            if has_space() {
                break;
            }
        }
        if removed > 0 {
            tracing::info!(layers = removed, "removed unused images to free disk space");
        }
        removed > 0
    }

    /// Returns the file names of `kept` and of the images that `--image-gc-config` excludes.
    fn name_files(&self, kept: &[String]) -> Result<BTreeSet<String>, ImageError> {
        let excluded = self.flags.image_gc_config.iter().flat_map(|gc| &gc.excluded);
        let file_name = |name: &String| {
            Reference::parse(name)
                .map(|it| it.file_name())
                .ok_or_else(|| ImageError::Name(name.clone()))
        };
        kept.iter().chain(excluded).map(file_name).collect()
    }

    fn stored(&self) -> Vec<(DirEntry, Option<Image>)> {
        let entries = fs::read_dir(self.directory.join("names")).into_iter().flatten().flatten();
        let read = |entry: &DirEntry| serde_json::from_slice(&fs::read(entry.path()).ok()?).ok();
        entries
            .map(|entry| {
                let image = read(&entry);
                (entry, image)
            })
            .collect()
    }

    /// Returns the number of removed layers.
    async fn remove_all_but(&self, kept: BTreeSet<String>) -> Result<usize, ImageError> {
        let this = self.clone();
        let removed = tokio::task::spawn_blocking(move || {
            let mut trash = Vec::new();
            this.move_unused(&kept, &mut trash).map(|()| trash.len())
        });
        removed.await.map_err(|error| ImageError::Fetch(error.to_string()))?
    }

    /// Renames unused layers, under the lock that containers take to use them. It creates nothing, because the disk may
    /// be full.
    fn move_unused(
        &self,
        kept: &BTreeSet<String>,
        trash: &mut Vec<StagingDirectory>,
    ) -> Result<(), ImageError> {
        let used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        let stored = self.stored();
        let listed =
            stored.iter().filter(|(entry, _)| kept.contains(&*entry.file_name().to_string_lossy()));
        let listed = listed.flat_map(|(_, image)| image).flat_map(|image| &image.layers);
        let needed: BTreeSet<String> = used.values().flatten().chain(listed).cloned().collect();
        for (entry, image) in stored {
            // A name stays if all its layers do, because removing it would only force another pull.
            if !image.is_some_and(|it| it.layers.iter().all(|layer| needed.contains(layer))) {
                fs::remove_file(entry.path()).map_err(failed("remove", &entry.path()))?;
            }
        }
        for entry in fs::read_dir(self.layers()).into_iter().flatten().flatten() {
            if !needed.contains(&*entry.file_name().to_string_lossy()) {
                let directory = self.directory.join(format!("{OLD}{}", Uuid::new_v4()));
                fs::rename(entry.path(), &directory).map_err(failed("remove", &entry.path()))?;
                trash.push(StagingDirectory { directory });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use agent_config::images::parse_gc;

    use super::*;
    use crate::images::{ImageRequest, layers};

    #[tokio::test]
    async fn pruning_keeps_excluded_and_used_images() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let mut images = crate::images::tests::images(work.path());
        let request = |name| ImageRequest {
            name,
            may_be_cached: true,
            logins: None,
            is_for_docker: false,
            owner: None,
        };
        let names = images.directory.join("names");
        fs::create_dir_all(&names).expect("created");
        for (name, layers) in [("a", ["1", "2"]), ("b", ["1", "3"]), ("c", ["1", "4"])] {
            let image = Image { layers: layers.map(str::to_owned).to_vec(), ..Image::default() };
            let file = names.join(Reference::parse(name).expect("a name").file_name());
            fs::write(file, serde_json::to_vec(&image).expect("JSON")).expect("written");
            for layer in layers {
                fs::create_dir_all(images.layers().join(layer)).expect("created");
            }
        }
        images.get(request("c"), "container").await.expect("it is here");
        let left = || {
            let entries = fs::read_dir(layers(work.path())).expect("layers").flatten();
            let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
            names.collect::<BTreeSet<_>>()
        };
        images.prune(&["a".to_owned()]).await.expect("pruned");
        assert_eq!(left(), ["1", "2", "4"].map(str::to_owned).into());
        images.get(request("c"), "container").await.expect("it is still known");
        images.release("container");
        let excluded = r#"{"excluded_images":[{"type":"DOCKER","docker":{"name":"a"}}]}"#;
        images.flags.image_gc_config = Some(parse_gc(excluded).expect("valid"));
        images.prune(&[]).await.expect("pruned");
        assert_eq!(left(), ["1", "2"].map(str::to_owned).into());
        images.get(request("b"), "container").await.expect_err("it has gone");
        assert!(images.prune(&["a b".to_owned()]).await.is_err());
    }

    #[tokio::test]
    async fn the_least_recently_used_image_is_reclaimed_first() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let images = crate::images::tests::images(work.path());
        fs::create_dir_all(images.directory.join("names")).expect("created");
        let names = ["running", "old", "recent"];
        for (name, seconds) in names.into_iter().zip(1..) {
            let image = Image { layers: vec![name.to_owned()], ..Image::default() };
            let file = images.directory.join("names").join(name);
            fs::write(&file, serde_json::to_vec(&image).expect("JSON")).expect("written");
            let used_at = std::time::UNIX_EPOCH + Duration::from_secs(seconds);
            fs::File::open(file).and_then(|it| it.set_modified(used_at)).expect("set");
            fs::create_dir_all(images.layers().join(name)).expect("created");
        }
        images.mark_used("container", &["running".to_owned()]);
        let left = || names.map(|name| images.layers().join(name).exists());
        assert!(images.reclaim(|| left() != [true; 3]).await);
        assert_eq!(left(), [true, false, true]);
        assert!(images.reclaim(|| false).await && !images.reclaim(|| false).await);
        assert_eq!(left(), [true, false, false]);
    }
}
