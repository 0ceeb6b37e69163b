//! Records the hosts on which a removed service of a project has written to host paths, so that its next `up` returns there.

use platform_state::projects::{Command, Home, Record};

use crate::event::Event;
use crate::host::View;
use crate::model::{Scale, Service, State};

/// Returns the events that an event causes if it removes such a service. `state` does not include it yet.
pub(crate) fn home_records(state: &State, view: View<'_>, event: &Event) -> Vec<Event> {
    let Event::ServiceDeleted { service: id, .. } = event else { return Vec::new() };
    let events = || {
        let service = state.service(id).filter(|it| state.is_releasable(it))?;
        let (name, home) = (id.segments().next_back()?.to_owned(), home(view, service)?);
        let project = id.parent().filter(|it| !it.is_root())?.as_str().into();
        let records = vec![Record::Home { service: name, home: Some(home) }];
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
