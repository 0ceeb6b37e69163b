//! Validates definitions as the master does, against a cluster that never changes.

use protocol::access::Rights;
use scheduler_admission::{Context, HeldPorts, NetworkMode, Options, Reader, Source};
use scheduler_core::Host;
use scheduler_core::model::Scale;
use scheduler_core::testing::{Harness, job_spec, spec};

thread_local! {
    static CLUSTER: Harness = {
        let mut cluster = Harness::new(&["cpus:8;mem:8192;disk:4096;ports:[31000-31099]"]);
        cluster.deploy("/existing", spec(0), Scale::Count(1));
        cluster.define_job("existing", job_spec());
        cluster
    };
}

/// Reads one request. Returns `None` if it is invalid.
pub(crate) fn admit<T>(read: impl FnOnce(&mut Reader<'_>) -> Option<T>) -> Option<T> {
    CLUSTER.with(|cluster| {
        let options = Options { network: NetworkMode::OnDemand, ..Options::default() };
        let (state, view, permissions) = (cluster.state(), cluster.host.view(), Rights::ALL);
        let context = Context {
            state,
            view,
            permissions: &permissions,
            options: &options,
            failing_requests: None,
            progress: None,
        };
        let mut reader = Reader::new(context, &HeldPorts::default());
        let result = read(&mut reader);
        reader.finish().ok().and(result)
    })
}

/// Returns the source of a definition of the typed API.
pub(crate) fn typed_source() -> Source<'static> {
    Source { document: Vec::new(), locate: &str::to_owned }
}
