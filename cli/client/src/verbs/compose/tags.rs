//! Finds the pushed image that a name in a Compose file stands for. A project's builds are named after its group.

use std::collections::BTreeSet;

use compose::{Names, Project};
use images::api::Image;
use images::pack::cluster_name;
use platform_state::images::Reference;
use platform_state::namespaces::prefix_of;

use super::inspect::details;
use super::project::Deployed;
use crate::client::Leader;
use crate::say::say;

/// The pushed images, as one project resolves them.
pub(super) struct Tags {
    /// The project's group, without the first slash.
    group: String,
    /// Whether images outside the namespaces count too.
    is_unconfined: bool,
    pushed: Vec<Image>,
    /// The names that the project builds. The namespace's tag of such a name can be another project's build.
    built: BTreeSet<String>,
    /// The images that the project runs, each with the tag and the reference in its definition.
    deployed: Vec<Image>,
}

fn tagged<'a>(images: &'a [Image], name: &str) -> Option<&'a Image> {
    let Reference { repository, tag, .. } = Reference::split(name);
    images.iter().find(|image| image.name == repository && image.tag.as_deref() == Some(tag))
}

impl Tags {
    /// Reads the images. With `builds_nothing`, the user has pushed what the files would build.
    pub(super) async fn read(
        leader: &Leader,
        project: &Project,
        namespace: Option<&str>,
        builds_nothing: bool,
    ) -> anyhow::Result<Self> {
        let names = Names::new(namespace, &project.name);
        let mut tags = Self {
            group: names.group().trim_start_matches('/').into(),
            is_unconfined: namespace.is_none(),
            pushed: leader.call(routes::IMAGES).await?.images,
            built: project
                .builds()
                .0
                .into_iter()
                .filter(|_| !builds_nothing)
                .map(|build| build.image)
                .collect(),
            deployed: Vec::new(),
        };
        if tags.built.iter().any(|local| tags.own(local).is_none() && tags.shared(local).is_some())
        {
            let (services, jobs) =
                details(leader, &Deployed::read(leader, names, None).await?).await?;
            let templates = services
                .iter()
                .map(|service| &service.template)
                .chain(jobs.iter().map(|job| &job.template));
            for image in templates
                .flat_map(|template| &template.containers)
                .flat_map(|container| &container.image)
            {
                tags.add_deployed(&image.name);
            }
        }
        Ok(tags)
    }

    fn add_deployed(&mut self, name: &str) {
        let Some(Reference { repository, tag, id }) = Reference::of_image(name) else { return };
        let found =
            self.pushed.iter().find(|image| image.name == repository && Some(&*image.id) == id);
        self.deployed.extend(found.map(|image| Image {
            tag: Some(tag.into()),
            reference: name.into(),
            ..image.clone()
        }));
    }

    /// Returns the name on the cluster of the project's own build.
    pub(super) fn own_name(&self, local: &str) -> String {
        cluster_name(local, Reference::of_image(local).is_none().then_some(&*self.group))
    }

    fn own(&self, local: &str) -> Option<&Image> {
        tagged(&self.pushed, &self.own_name(local))
    }

    /// Returns the image that all projects of the namespace have under a name. Those of other namespaces replace none.
    fn shared(&self, local: &str) -> Option<&Image> {
        let outside = Some(cluster_name(local, None))
            .filter(|name| self.is_unconfined && !name.contains('/'));
        let mut names =
            [cluster_name(local, Some(prefix_of(&self.group)))].into_iter().chain(outside);
        names
            .find_map(|name| tagged(&self.pushed, &name))
            .filter(|_| Reference::of_image(local).is_none())
    }

    /// Returns the project's own image or else the namespace's. A name that it builds never follows the namespace's tag.
    pub(super) fn find(&self, local: &str) -> Option<&Image> {
        let shared = || {
            let shared = self.shared(local)?;
            if self.is_unconfined || !self.built.contains(local) {
                return Some(shared);
            }
            tagged(&self.deployed, &shared.reference)
                .or(Some(shared).filter(|image| image.used_by.is_empty()))
        };
        self.own(local).or_else(shared).filter(|_| !local.contains('@'))
    }

    /// Warns if the project keeps its image, although the namespace's tag has moved.
    pub(super) fn warn_of_moved(&self, local: &str) {
        if let (None, Some(shared), Some(kept)) =
            (self.own(local), self.shared(local), self.find(local))
            && shared.id != kept.id
        {
            say(&format!(
                "warning: the project keeps its {local}, because the newer {} can be another project's; pass --build to build its own, \
                 or --no-build to deploy that one",
                shared.name
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(name: &str, id: &str, is_tagged: bool, user: Option<&str>) -> Image {
        Image {
            name: name.into(),
            tag: is_tagged.then(|| "latest".into()),
            id: id.into(),
            reference: format!("mesolith.internal/{name}:latest@{id}"),
            layers: 1,
            bytes: 1,
            hosts: 1,
            pushed_at: String::new(),
            used_by: user.into_iter().map(Into::into).collect(),
        }
    }

    #[test]
    fn a_project_never_gets_the_build_of_another() {
        for case in 0..16 {
            let [builds, has_own, is_deployed, is_used] = [1, 2, 4, 8].map(|bit| case & bit != 0);
            let mut pushed = vec![
                image("team/site", "deployed", false, Some("/team/prod/web")),
                image("team/site", "shared", true, is_used.then_some("/team/pr-6/web")),
                image("team/pr-7/site", "preview", true, None),
            ];
            pushed.extend(has_own.then(|| image("team/prod/site", "own", true, None)));
            let built = builds.then(|| "site".to_owned()).into_iter().collect();
            let mut tags = Tags {
                group: "team/prod".into(),
                is_unconfined: false,
                pushed,
                built,
                deployed: Vec::new(),
            };
            if is_deployed {
                tags.add_deployed("mesolith.internal/team/site:latest@deployed");
            }
            let expected = match (has_own, builds, is_deployed, is_used) {
                (true, ..) => Some("own"),
                (_, true, true, _) => Some("deployed"),
                (_, true, _, true) => None,
                _ => Some("shared"),
            };
            assert_eq!(tags.find("site").map(|found| &*found.id), expected, "case {case}");
        }
    }
}
