//! Records the hosts on which a removed service of a project has written to host paths, so that its next `up` returns there.

use platform_state::projects::{Command, Home, Record};

use crate::event::Event;
use crate::host::View;
use crate::model::{Scale, Service, State};

/// Returns the events that record the hosts of such a service when it is removed, and delete them once it runs there again.
/// `state` does not include the event yet.
pub(crate) fn home_records(state: &State, view: View<'_>, event: &Event) -> Vec<Event> {
    let (id, home) = match event {
        Event::ServiceDeleted { service: id, .. } => {
            let service = state.service(id).filter(|it| state.is_releasable(it));
            let Some(home) = service.and_then(|it| home(view, it)) else { return Vec::new() };
            (id, Some(home))
        }
        Event::RolloutFinished { service: id, .. }
            if state.service(id).is_some_and(|it| !it.instances.is_empty()) =>
        {
            (id, None)
        }
        _ => return Vec::new(),
    };
    let events = || {
        let name = id.segments().next_back()?.to_owned();
        let project = id.parent().filter(|it| !it.is_root())?;
        let known = state.platform.projects.projects.get(project.as_str());
        (home.is_some() || known?.homes.contains_key(&name)).then_some(())?;
        let (project, records) =
            (project.as_str().into(), vec![Record::Home { service: name, home }]);
        // The limit of a group's records must not prevent a removal.
        state.platform.decide(view.now, &Command::ChangeProject { project, records }.into()).ok()
    };
    events().into_iter().flatten().map(Event::Platform).collect()
}

/// Describes a service that only its placement rules or its `homes` keep on its hosts. An anchor needs no record.
fn home(view: View<'_>, service: &Service) -> Option<Home> {
    let spec = &service.current.spec;
    let paths: Vec<String> = spec.template.written_host_paths().map(str::to_owned).collect();
    let is_bound = spec.has_homes() || !paths.is_empty() && !spec.needs.constraints.is_empty();
    if !is_bound || spec.template.has_anchor() || service.current.scale == Scale::PerAgent {
        return None;
    }
    let running = service.instances.values().map(|instance| instance.agent);
    let agents = running.chain(service.dormant_replicas().map(|(instance, _)| instance.agent));
    let known = agents.filter_map(|agent| view.cluster.agents.get(&agent));
    let mut hosts: Vec<String> = known.map(|it| it.description.hostname.to_string()).collect();
    let declared = spec.lifecycle.homes.iter().flatten();
    let idle: Vec<String> = declared.filter(|host| !hosts.contains(host)).cloned().collect();
    hosts.extend(idle);
    (!hosts.is_empty()).then_some(Home { paths, hosts })
}
