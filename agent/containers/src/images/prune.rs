//! Removes unused images.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::PoisonError;

use agent_config::image_reference::Reference;
use agent_shim::runtime_directory::RuntimeDirectory;

use super::{Image, ImageError, Images, failed};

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
    pub(super) fn mark_used(&self, container_id: &str, layers: &[String]) {
        let mut used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        used.entry(container_id.to_owned()).or_default().extend_from_slice(layers);
    }

    pub fn release(&self, container_id: &str) {
        self.used.lock().unwrap_or_else(PoisonError::into_inner).remove(container_id);
    }

    /// Removes all images except `kept`, those excluded by `--image-gc-config`, and those in use.
    pub(crate) async fn prune(&self, kept: &[String]) -> Result<(), ImageError> {
        let excluded = self.flags.image_gc_config.iter().flat_map(|gc| &gc.excluded);
        let kept: BTreeSet<String> = kept
            .iter()
            .chain(excluded)
            .map(|name| Reference::parse(name).ok_or_else(|| ImageError::Name(name.clone())))
            .map(|reference| reference.map(|it| it.file_name()))
            .collect::<Result<_, _>>()?;
        let trash = self.partial();
        self.move_unused(&kept, &trash.directory)?;
        let removed = tokio::task::spawn_blocking(move || drop(trash));
        removed.await.map_err(|error| ImageError::Fetch(error.to_string()))
    }

    /// Moves unused layers to `trash`, under the lock that containers take to use them.
    fn move_unused(&self, kept: &BTreeSet<String>, trash: &Path) -> Result<(), ImageError> {
        let used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        let in_use: BTreeSet<String> = used.values().flatten().cloned().collect();
        let mut needed = in_use.clone();
        fs::create_dir_all(trash).map_err(failed("make", trash))?;
        let names = self.directory.join("names");
        for entry in fs::read_dir(&names).into_iter().flatten().flatten() {
            let image = fs::read(entry.path()).ok();
            let image = image.and_then(|text| serde_json::from_slice::<Image>(&text).ok());
            match image {
                Some(image) if kept.contains(&*entry.file_name().to_string_lossy()) => {
                    needed.extend(image.layers);
                }
                // Keeps the name: all its layers stay, and removing it would only force another pull.
                Some(image) if image.layers.iter().all(|layer| in_use.contains(layer)) => {}
                _ => fs::remove_file(entry.path()).map_err(failed("remove", &entry.path()))?,
            }
        }
        for entry in fs::read_dir(self.layers()).into_iter().flatten().flatten() {
            if !needed.contains(&*entry.file_name().to_string_lossy()) {
                let destination = trash.join(entry.file_name());
                fs::rename(entry.path(), &destination).map_err(failed("remove", &entry.path()))?;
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
        let request = |name| ImageRequest { name, may_be_cached: true, logins: None };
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
}
