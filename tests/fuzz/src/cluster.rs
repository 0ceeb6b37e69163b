//! Validates definitions and tasks as the master does, against a cluster that never changes.

use platform_state::namespaces;
use protocol::access::Rights;
use scheduler_admission::frameworks::Admission;
use scheduler_admission::{Context, HeldPorts, NetworkMode, Options, Reader, Source};
use scheduler_core::model::Scale;
use scheduler_core::testing::{Harness, job_spec, spec};
use scheduler_core::{Host, services};

const AGENT: &str = "cpus:8;mem:8192;disk:4096;ports:[31000-31099]";
const NAMESPACE: &str = "shop";

thread_local! {
    static CLUSTER: Harness = {
        let mut cluster = Harness::new(&[AGENT]);
        cluster.deploy("/existing", spec(0), Scale::Count(1));
        cluster.define_job("existing", job_spec());
        cluster
    };
    static WITH_TENANT: Harness = with_tenant();
}

/// Creates a cluster with a namespace's framework, and one agent that confines containers.
fn with_tenant() -> Harness {
    let mut cluster = Harness::new(&[]);
    let mut register = cluster.host.world.hello(None, AGENT);
    let capabilities = &mut register.description.capabilities;
    *capabilities = capabilities.with(task_launch::CAPABILITY);
    cluster.call(register);
    cluster.join_network();
    let create =
        namespaces::Command::CreateNamespace { name: NAMESPACE.into(), members: Vec::new() };
    cluster.request(&services::Command::Platform(create.into())).expect("a namespace");
    let mut subscribe = cluster.host.world.subscription(None, &[NAMESPACE]);
    subscribe.description.tenant = cluster.state().platform.namespaces.tenant(NAMESPACE);
    cluster.call(subscribe);
    cluster
}

fn with_context<T>(cluster: &Harness, read: impl FnOnce(Context<'_>) -> T) -> T {
    let options = Options { network: NetworkMode::OnDemand, ..Options::default() };
    let (state, view, permissions) = (cluster.state(), cluster.host.view(), Rights::ALL);
    read(Context {
        state,
        view,
        permissions: &permissions,
        options: &options,
        failing_requests: None,
        progress: None,
    })
}

/// Reads one request. Returns `None` if it is invalid.
pub(crate) fn admit<T>(read: impl FnOnce(&mut Reader<'_>) -> Option<T>) -> Option<T> {
    CLUSTER.with(|cluster| {
        with_context(cluster, |context| {
            let mut reader = Reader::new(context, &HeldPorts::default());
            let result = read(&mut reader);
            reader.finish().ok().and(result)
        })
    })
}

/// Reads an operation of the namespace's framework.
pub(crate) fn admit_launch<T>(read: impl FnOnce(Admission<'_>) -> T) -> T {
    WITH_TENANT.with(|cluster| {
        let mut frameworks = cluster.cluster().frameworks.values();
        let (framework, tenant) =
            frameworks.find_map(|it| Some((&**it, it.tenant()?))).expect("a tenant's framework");
        let agent = cluster.cluster().agents.values().next().map(AsRef::as_ref);
        with_context(cluster, |context| read(Admission { context, framework, tenant, agent }))
    })
}

/// Returns the source of a definition of the typed API.
pub(crate) fn typed_source() -> Source<'static> {
    Source { document: Vec::new(), locate: &str::to_owned }
}
