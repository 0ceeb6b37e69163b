//! What an operator asks for, and the work that it means in the current state, as the API derives it.

use std::sync::Arc;

use platform_state::backups::{Phase, Transfer};
use scheduler_core::Host as _;
use scheduler_core::model::operations::{
    Backup, CopyStage, Discarded, Drain, DrainOptions, ProjectCopy, Restore, RestoreStage,
    RetiredHost, Retirement, Work,
};
use scheduler_core::model::{Job, Service, Spec};
use scheduler_core::operations::removal::{Scope, Selection, Visibility, Volumes, select};
use scheduler_core::services::Definition;
use scheduler_core::template::MountSource;
use scheduler_core::testing::{definition, path};
use scheduler_core::volumes::Listed;
use scheduler_core::volumes::transfers::plan_restore;
use statemachine::{AgentId, Time};

use crate::volumes::site::Site;
use crate::volumes::workloads::GROUP;

/// The project into which [`GROUP`] is copied.
pub(super) const COPY: &str = "/copy";
const SERVICES: [&str; 4] = ["db", "etcd1", "etcd2", "web"];

#[derive(Clone, Debug)]
pub(super) enum Request {
    Drain(AgentId, DrainOptions),
    /// Marks an agent gone, and gives up the data with these names.
    Retirement(AgentId, Discarded),
    Removal(&'static str, Selection),
    Restore(String),
    /// Restores those volumes of a project that no connected agent has.
    RestoreLost(&'static str),
    Copy,
    Backup(String),
}

struct Administrator;

impl Visibility for Administrator {
    fn service(&self, _: &Service) -> bool {
        true
    }

    fn job(&self, _: &Job) -> bool {
        true
    }

    fn volume(&self, _: &Listed) -> bool {
        true
    }

    fn image(&self, _: &str) -> bool {
        true
    }
}

impl Request {
    pub(super) fn purge(project: &'static str) -> Self {
        Self::Removal(project, Selection { scope: Scope::Project, ..Selection::default() })
    }

    pub(super) fn generate(site: &mut Site) -> Option<Self> {
        // Only a backup brings a volume back that was given up.
        let may_lose = super::surroundings::is_saved(site);
        let rng = &mut site.rng;
        let service = rng.pick(&SERVICES).copied().filter(|_| rng.chance(600));
        let target = service.map_or_else(|| GROUP.to_owned(), |name| format!("{GROUP}/{name}"));
        Some(match rng.below(22) {
            0..=6 => {
                let agent = rng.pick(&site.hosts)?.agent?;
                let (stops_services, leaves_no_volume) = (rng.chance(250), rng.chance(500));
                Self::Drain(
                    agent,
                    DrainOptions {
                        stops_services,
                        leaves_no_volume,
                        mark_gone: rng.chance(200),
                        ..DrainOptions::default()
                    },
                )
            }
            7..=8 => {
                let volumes = if rng.chance(500) { Volumes::Own(None) } else { Volumes::None };
                let names = service.map(str::to_owned).into_iter().collect();
                Self::Removal(GROUP, Selection { names, volumes, ..Selection::default() })
            }
            9..=10 => Self::purge(if rng.chance(150) { GROUP } else { COPY }),
            11..=13 => Self::Restore(target),
            14..=15 => Self::RestoreLost(GROUP),
            16..=17 => Self::Copy,
            18..=19 if may_lose => {
                let discarded =
                    if rng.chance(500) { Discarded::everything() } else { Discarded::default() };
                Self::Retirement(rng.pick(&site.hosts)?.agent?, discarded)
            }
            _ => Self::Backup(if rng.chance(300) { String::new() } else { target }),
        })
    }

    /// Returns `None` if the API would reject the request before it submits anything.
    pub(super) fn work(&self, site: &Site) -> Option<Work> {
        let (state, view) = (site.harness.state(), site.harness.host.view());
        let restore = |target: &str, transfers: Vec<Transfer>| {
            let transfers = Some(transfers).filter(|it| !it.is_empty())?;
            let path = Some(path(target));
            Some(Work::Restore(Restore {
                path,
                skipped: Vec::new(),
                stage: RestoreStage::Planned(transfers),
            }))
        };
        match self {
            Self::Drain(agent, options) => Some(Work::Drain(Drain::new(*agent, *options))),
            Self::Retirement(agent, discarded) => Some(Work::Retirement(Retirement::new(
                RetiredHost::Agent(*agent),
                true,
                discarded.clone(),
            ))),
            Self::Removal(project, selection) => {
                let (removal, _) =
                    select((state, view), &path(project), selection, &Administrator).ok()?;
                Some(Work::Removal(Box::new(removal)))
            }
            Self::Restore(target) => restore(target, restores(site, target)),
            Self::RestoreLost(project) => {
                let all = restores(site, project).into_iter();
                restore(project, all.filter(|it| it.phase == Phase::Waiting).collect())
            }
            Self::Copy => {
                let from = path(GROUP);
                let services = state.project_services(&from).map(|it| isolate(it)).collect();
                Some(Work::Copy(Box::new(ProjectCopy {
                    from,
                    to: path(COPY),
                    services,
                    restores: restores(site, GROUP),
                    skipped: Vec::new(),
                    stage: CopyStage::Starting,
                })))
            }
            Self::Backup(target) => Some(Work::Backup(Backup::new(target.as_str().into()))),
        }
    }
}

/// Plans the restores of the volumes that exist under a path.
fn restores(site: &Site, target: &str) -> Vec<Transfer> {
    let (all, harness) = (site.units(), &site.harness);
    if !all.iter().flat_map(|unit| &unit.parts).any(|part| part.is_under(target)) {
        return Vec::new();
    }
    plan_restore(harness.state(), harness.cluster(), &all, (target, Time(0)..=Time(u64::MAX))).0
}

fn isolate(service: &Service) -> Definition {
    let mut spec = Spec::clone(&service.current.spec);
    for mount in
        Arc::make_mut(&mut spec.template).containers.iter_mut().flat_map(|it| &mut it.mounts)
    {
        if let MountSource::Group(volume) = &mut mount.source {
            COPY.clone_into(&mut volume.group);
        }
    }
    definition(&service.id.as_str().replace(GROUP, COPY), spec, service.current.scale)
}
