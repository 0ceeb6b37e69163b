//! Invokes a scheduler's callbacks, acknowledges its updates and reconciles its tasks.

#[cfg(test)]
mod tests;
mod unlisted;

use std::mem::take;
use std::time::Duration;

use anyhow::{Result, bail};
use protocol::v1::framework_info::capability::Type as Capability;
use protocol::v1::scheduler::call::{self, Type, reconcile};
use protocol::v1::scheduler::{Call, event};
use protocol::v1::{FrameworkInfo, InverseOffer, Offer, TaskStatus};

use crate::calls;
use crate::config::Config;
use crate::driver::{Connection, Driver};
use crate::session::Notice;

/// The ID of a task and an agent that do not exist. The master reconciles that task at once, after the real ones.
const MARKER: &str = "mesolith-end-of-reconciliation";

/// The decisions of a framework. One callback runs at a time, and an error ends [`run`].
pub trait Scheduler {
    /// Uses offers. Those that are unused on return are declined for five seconds.
    ///
    /// After each subscription, [`Self::update`] first receives the state of the existing tasks.
    fn offers(
        &mut self,
        driver: &Driver,
        offers: Vec<Offer>,
    ) -> impl Future<Output = Result<()>> + Send;

    /// Records the state of a task. The update is acknowledged on success, and can arrive more than once.
    fn update(
        &mut self,
        driver: &Driver,
        status: &TaskStatus,
    ) -> impl Future<Output = Result<()>> + Send;

    /// Returns whether the tasks on the agent of an inverse offer may be stopped. After `false`, the master asks again.
    fn may_stop(&mut self, _driver: &Driver, _offer: &InverseOffer) -> bool {
        true
    }
}

/// Describes a framework of the current user, with checkpointing and the default role.
pub fn framework(name: &str) -> FrameworkInfo {
    calls::with_defaults(FrameworkInfo {
        name: name.to_owned(),
        roles: vec!["*".to_owned()],
        checkpoint: Some(true),
        capabilities: calls::capabilities([
            Capability::MultiRole,
            Capability::PartitionAware,
            Capability::ReservationRefinement,
        ]),
        ..FrameworkInfo::default()
    })
}

/// Keeps `framework` subscribed until [`Driver::stop`] or [`Driver::teardown`], however long the masters are unreachable.
/// Fails if a callback fails, or if the master rejects or removes the framework.
pub async fn run(
    config: Config,
    framework: FrameworkInfo,
    scheduler: &mut impl Scheduler,
) -> Result<()> {
    // Without an end of the grace period, no call is dropped.
    let config = Config { grace_period: Duration::MAX, ..config };
    let mut connection = Connection::open(&config, framework);
    let driver = &connection.driver.clone();
    let mut is_stopping = driver.is_stopping.subscribe();
    let (mut offers, mut is_reconciled) = (Vec::<Offer>::new(), false);
    let (mut id, mut is_first) = (None, true);
    loop {
        let notice = tokio::select! {
            biased;
            _ = is_stopping.wait_for(|it| *it) => None,
            notice = connection.notices.recv() => notice,
        };
        let event = match notice {
            None => break,
            Some(Notice::Event(event)) => *event,
            Some(Notice::Resubscribed) => calls::event(event::Type::Subscribed),
            Some(Notice::Disconnected) => continue,
        };
        if event.r#type() == event::Type::Subscribed {
            id = id.or(event.subscribed.map(|it| it.framework_id));
            is_reconciled = false;
            driver.reconcile(reconcile::Task {
                task_id: MARKER.into(),
                agent_id: Some(MARKER.into()),
            });
        } else if let Some(event::Update { status }) = event.update {
            if status.task_id.value == MARKER {
                is_reconciled = true;
                if let Some(id) = id.as_ref().filter(|_| take(&mut is_first)) {
                    let mut statuses = unlisted::read(&config, id).await;
                    // An active task may have the ID of a completed one.
                    statuses.retain(|it| !driver.is_active(&it.task_id));
                    for status in statuses {
                        driver.note_update(&status);
                        scheduler.update(driver, &status).await?;
                    }
                }
            } else {
                driver.note_update(&status);
                scheduler.update(driver, &status).await?;
                if let Some(acknowledgement) = calls::acknowledge(status) {
                    driver.send(acknowledgement);
                }
            }
        } else if let Some(received) = event.offers {
            offers.extend(received.offers);
        } else if let Some(rescind) = event.rescind {
            offers.retain(|offer| offer.id != rescind.offer_id);
        } else if let Some(received) = event.inverse_offers {
            for offer in received.inverse_offers {
                driver.send(response(scheduler.may_stop(driver, &offer), offer));
            }
        } else if let Some(event::Error { message }) = event.error {
            bail!("the master closed the subscription: {message}");
        }
        // A scheduler that has just stopped gets no more offers.
        if is_reconciled && !offers.is_empty() && !*driver.is_stopping.borrow() {
            driver.note_offers(&offers);
            scheduler.offers(driver, take(&mut offers)).await?;
            driver.decline_unused_offers();
        }
    }
    connection.close().await;
    Ok(())
}

fn response(is_accepted: bool, offer: InverseOffer) -> Call {
    let inverse_offer_ids = vec![offer.id];
    if is_accepted {
        let accept = call::AcceptInverseOffers { inverse_offer_ids, filters: None };
        Call { accept_inverse_offers: Some(accept), ..calls::of(Type::AcceptInverseOffers) }
    } else {
        let decline = call::DeclineInverseOffers { inverse_offer_ids, filters: None };
        Call { decline_inverse_offers: Some(decline), ..calls::of(Type::DeclineInverseOffers) }
    }
}
