//! Gathers and samples the reports that conditions are derived from.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use controllers::Adapter;
use controllers::conditions::{ClusterReports, Findings, Recorder};
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use scheduler_core::{State, View};

use crate::service::builtin::Snapshot;
use crate::service::ingress::overview::request_reports;
use crate::service::master::Master;
use crate::service::{host_reports, images, takeover};

/// The interval at which the reports are compared. Some, such as a member's silence, change without a signal.
const SAMPLING_INTERVAL: Duration = Duration::from_secs(2);

/// The adapter of the [`Recorder`].
pub(crate) struct Reporter(pub(crate) Arc<Master>);

impl Adapter<Recorder> for Reporter {
    fn reports(&self, state: &State, view: View<'_>) -> Findings {
        collect(&self.0, state, view)
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        let master = self.0.clone();
        futures::stream::unfold(Findings::default(), move |known| {
            next_change(master.clone(), known)
        })
        .boxed()
    }

    fn perform(&self, _: u64, order: Infallible) -> BoxFuture<'static, Infallible> {
        match order {}
    }
}

async fn next_change(master: Arc<Master>, known: Findings) -> Option<((), Findings)> {
    loop {
        tokio::time::sleep(SAMPLING_INTERVAL).await;
        let (snapshot, master) = (Snapshot::latest(&master), master.clone());
        let sample = move || collect(&master, &snapshot.machines.scheduler, snapshot.view());
        let findings = tokio::task::spawn_blocking(sample).await.ok()?;
        if findings != known {
            return Some(((), findings));
        }
    }
}

/// Returns the leader's reports.
pub(crate) fn collect(master: &Master, state: &State, view: View<'_>) -> Findings {
    let mut findings = host_reports::findings(master, state, view);
    crate::quorum::problems::check(&master.journal, &mut findings);
    let takeover = takeover::status(master);
    let logins = master.ingress.lock().invalid_logins.clone();
    let stalled_backups = master.feed.assignments().stalled.clone();
    let reports = ClusterReports {
        invalid_logins: logins
            .into_iter()
            .map(|(id, cause)| (id.as_str().to_owned(), cause))
            .collect(),
        conflicting_masters: takeover.has_conflict.then_some(takeover.other_masters),
        incomplete_images: incomplete_images(master, state),
        stalled_backups,
        ..request_reports(master)
    };
    reports.check(state, view, &mut findings);
    findings
}

fn incomplete_images(master: &Master, state: &State) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (name, repository) in &state.platform.images.repositories {
        for (tag, id) in &repository.tags {
            let Some(image) = repository.images.get(id) else { continue };
            let (_, hosts) = master.images.status(&images::blobs(name, id, &image.layers));
            found.extend((hosts == 0).then(|| (name.to_string(), tag.to_string())));
        }
    }
    found
}
