//! A framework's session: resubscribes when the leader changes, and hides a short outage by queueing calls.

mod leader;
mod offers;
#[cfg(test)]
mod tests;

use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

use http::StatusCode;
use prost::Message;
use protocol::v1::scheduler::call::{Subscribe, Type};
use protocol::v1::scheduler::{Call, Event, event};
use protocol::v1::task_status::Reason;
use protocol::v1::{Filters, FrameworkInfo, OfferId};
use tokio::time::{Instant, sleep};

pub use self::leader::Locator;
use self::offers::OfferTracker;
use crate::calls;
use crate::config::Config;
use crate::transport::client::{Endpoint, Rejection};
use crate::transport::outbox::{CALLS_MAX, Command, Commands, Outbox};
use crate::transport::stream::{self, Progress, Subscription};
use crate::transport::{Backoff, expiry};

/// Five missed heartbeats.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// How long a new leader may take to resend an offer before the library rescinds it.
const RESEND_TIMEOUT: Duration = Duration::from_secs(3);

/// What a session reports to the framework.
pub enum Notice {
    /// The leader has been unreachable for longer than the grace period. All offers are void.
    Disconnected,
    /// A lost subscription was restored within the grace period. Updates may be missing, but offers stay valid.
    Resubscribed,
    Event(Box<Event>),
}

/// Why [`Session::run`] returned.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The grace period has expired. Running the session again continues to resubscribe.
    Disconnected,
    Stopped,
    /// The framework was torn down or has received an error.
    Terminated,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The framework knows that it is not subscribed.
    Disconnected,
    Subscribed,
    /// The subscription is lost, but the framework has not been notified.
    Resubscribing,
}

pub struct Session {
    locator: Locator,
    grace_period: Duration,
    notices: Box<dyn Fn(Notice) + Send>,
    subscribe: Subscribe,
    subscription: Subscription<Event>,
    backoff: Backoff,
    /// Set between the response headers and the SUBSCRIBED event.
    endpoint: Option<Box<Endpoint>>,
    phase: Phase,
    /// The end of the grace period while resubscribing, and of the resend timeout once subscribed.
    deadline: Option<Instant>,
    outbox: Outbox<Call>,
    offers: OfferTracker,
    is_aborted: bool,
    stopping: Option<Box<dyn Send>>,
}

impl Session {
    pub fn new(
        config: &Config,
        locator: Locator,
        mut subscribe: Subscribe,
        notices: impl Fn(Notice) + Send + 'static,
    ) -> Box<Self> {
        let framework = &mut subscribe.framework_info;
        framework.id.take_if(|id| id.value.is_empty());
        framework.principal = framework.principal.take().or_else(|| config.principal.clone());
        Box::new(Self {
            subscription: connect(locator.clone(), &subscribe, Duration::ZERO),
            locator,
            grace_period: config.grace_period,
            notices: Box::new(notices),
            subscribe,
            backoff: Backoff::default(),
            endpoint: None,
            phase: Phase::Disconnected,
            deadline: None,
            outbox: Outbox::default(),
            offers: OfferTracker::default(),
            is_aborted: false,
            stopping: None,
        })
    }

    pub fn framework(&self) -> &FrameworkInfo {
        &self.subscribe.framework_info
    }

    /// Runs until the session is stopped or terminated, however long the masters are unreachable.
    pub async fn persist(&mut self, commands: &mut Commands<Call>) {
        while self.run(commands).await == End::Disconnected {
            (self.notices)(Notice::Disconnected);
        }
    }

    pub async fn run(&mut self, commands: &mut Commands<Call>) -> End {
        loop {
            let is_flushed = self.outbox.is_empty() || self.phase == Phase::Disconnected;
            if self.stopping.is_some() && is_flushed {
                return End::Stopped;
            }
            let framework = &self.subscribe.framework_info;
            let flow = tokio::select! {
                command = commands.recv(), if self.stopping.is_none() => self.on_command(command),
                progress = self.subscription.next() => self.on_progress(progress),
                (call, outcome) = self.outbox.deliver(|call| identify(call, framework)) => self.on_response(call, outcome),
                () = expiry(self.deadline) => self.on_deadline(),
            };
            if let Break(end) = flow {
                return end;
            }
        }
    }

    fn on_command(&mut self, command: Option<Command<Call>>) -> ControlFlow<End> {
        match command {
            None => return Break(End::Stopped),
            Some(Command::Stop(guard)) => self.stopping = Some(guard),
            Some(Command::Send(..)) if self.outbox.len() >= CALLS_MAX => {
                return self.fail(format!("{CALLS_MAX} calls are waiting for the master"));
            }
            Some(Command::Send(call, _guard)) => self.enqueue(*call),
            Some(Command::Abort) if self.phase != Phase::Subscribed => return Break(End::Stopped),
            // v1 cannot deactivate a framework. The stream stays open, so that its tasks keep running.
            Some(Command::Abort) => {
                self.is_aborted = true;
                self.enqueue(calls::of(Type::Suppress));
                self.decline_held_offers();
            }
        }
        Continue(())
    }

    fn enqueue(&mut self, call: Call) {
        for id in calls::offer_ids(&call) {
            self.offers.release(&id.value);
        }
        match call.r#type() {
            // v1 schedulers repeat SUBSCRIBE until they receive SUBSCRIBED.
            Type::Subscribe => {}
            Type::Suppress | Type::Revive | Type::UpdateFramework => self.outbox.push(call),
            kind if self.phase == Phase::Disconnected => {
                tracing::debug!("dropping {}: the master is disconnected", kind.as_str_name());
                self.fail_launches(&call, Reason::MasterDisconnected, "Master disconnected");
            }
            _ => {
                if !self.outbox.last_unsent().is_some_and(|it| calls::merge_declines(it, &call)) {
                    self.outbox.push(call);
                }
            }
        }
    }

    fn on_response(&mut self, call: Call, outcome: Result<(), Rejection>) -> ControlFlow<End> {
        match (call.r#type(), outcome) {
            (Type::Teardown, Ok(())) => return Break(End::Terminated),
            (_, Ok(())) => calls::update_subscription(&mut self.subscribe, call),
            (Type::UpdateFramework, Err(rejection)) => return self.fail(rejection.to_string()),
            (kind, Err(rejection)) => {
                tracing::warn!("the master rejected {}: {rejection}", kind.as_str_name());
                if kind == Type::Accept {
                    let offers = calls::offer_ids(&call).to_vec();
                    self.enqueue(calls::decline(offers, Filters::default()));
                    self.fail_launches(&call, Reason::TaskInvalid, &rejection.to_string());
                }
            }
        }
        Continue(())
    }

    fn on_progress(&mut self, progress: Progress<Event>) -> ControlFlow<End> {
        match progress {
            Progress::Opened(endpoint) => self.endpoint = Some(endpoint),
            Progress::Event(event) => return self.on_event(*event),
            Progress::Rejected(rejection) if rejection.status == StatusCode::UNAUTHORIZED => {
                tracing::warn!("cannot subscribe: {rejection}");
                return self.fail("Master refused authentication".to_owned());
            }
            Progress::Rejected(rejection) => return self.fail(rejection.to_string()),
            // Resubscribing could take the framework away from this scheduler's successor.
            Progress::Lost(_) if self.is_aborted => return Break(End::Stopped),
            Progress::Lost(error) => {
                if self.phase == Phase::Subscribed {
                    if !self.is_tearing_down() {
                        tracing::info!("lost the subscription: {error:#}");
                    }
                    self.phase = Phase::Resubscribing;
                    self.deadline = Instant::now().checked_add(self.grace_period);
                    self.backoff = Backoff::default();
                    self.outbox.pause();
                }
                let delay = self.backoff.next(&error);
                self.subscription = connect(self.locator.clone(), &self.subscribe, delay);
            }
        }
        Continue(())
    }

    fn on_event(&mut self, mut event: Event) -> ControlFlow<End> {
        if let Some(error) = event.error {
            // The stream can close before the response to TEARDOWN arrives; the resubscription then fails.
            if self.is_tearing_down() {
                return Break(End::Terminated);
            }
            return self.fail(error.message);
        }
        let mut is_visible = true;
        if let Some(subscribed) = &event.subscribed {
            is_visible = self.phase == Phase::Disconnected;
            self.on_subscribed(subscribed);
            if !is_visible {
                (self.notices)(Notice::Resubscribed);
            }
        } else if let Some(event::Offers { offers }) = &mut event.offers {
            offers.retain(|offer| self.offers.receive(&offer.id.value));
            is_visible = !offers.is_empty();
        } else if let Some(rescind) = &event.rescind {
            self.offers.release(&rescind.offer_id.value);
        }
        if self.is_aborted {
            self.decline_held_offers();
        } else if is_visible {
            self.notify(event);
        }
        Continue(())
    }

    fn on_subscribed(&mut self, subscribed: &event::Subscribed) {
        let Some(endpoint) = self.endpoint.take() else { return };
        let id = &subscribed.framework_id;
        tracing::info!(framework = id.value, master = endpoint.address, "subscribed");
        self.subscribe.framework_info.id = Some(id.clone());
        self.phase = Phase::Subscribed;
        self.deadline = Some(Instant::now() + RESEND_TIMEOUT);
        let queued = self.outbox.iter().flat_map(calls::offer_ids);
        self.offers.resubscribe(queued.map(|id| id.value.clone()));
        self.outbox.resume(*endpoint);
    }

    fn on_deadline(&mut self) -> ControlFlow<End> {
        self.deadline = None;
        if self.phase == Phase::Subscribed {
            for value in self.offers.take_missing() {
                let rescind = Some(event::Rescind { offer_id: OfferId { value } });
                self.notify(Event { rescind, ..calls::event(event::Type::Rescind) });
            }
            return Continue(());
        }
        tracing::warn!("no leader within {:?}; the framework is disconnected", self.grace_period);
        self.phase = Phase::Disconnected;
        self.offers = OfferTracker::default();
        // A call that was already sent stays queued: its tasks may be running, so they must not be reported as lost.
        for call in self.outbox.take_unsent() {
            self.enqueue(call);
        }
        Break(End::Disconnected)
    }

    fn is_tearing_down(&self) -> bool {
        self.outbox.iter().any(|call| call.r#type() == Type::Teardown)
    }

    fn decline_held_offers(&mut self) {
        for value in self.offers.take_held() {
            self.enqueue(calls::decline(vec![OfferId { value }], Filters::default()));
        }
    }

    fn fail_launches(&self, call: &Call, reason: Reason, message: &str) {
        for update in calls::failed_launches(call, self.framework(), reason, message) {
            self.notify(update);
        }
    }

    fn fail(&self, message: String) -> ControlFlow<End> {
        let error = Some(event::Error { message });
        self.notify(Event { error, ..calls::event(event::Type::Error) });
        Break(End::Terminated)
    }

    fn notify(&self, event: Event) {
        (self.notices)(Notice::Event(Box::new(event)));
    }
}

/// Adds the framework's identity, which may have been unknown when the call was queued.
fn identify(call: &mut Call, framework: &FrameworkInfo) {
    call.framework_id.clone_from(&framework.id);
    if let Some(update) = &mut call.update_framework {
        let info = &mut update.framework_info;
        info.id = info.id.take().or_else(|| framework.id.clone());
        info.principal = info.principal.take().or_else(|| framework.principal.clone());
    }
}

fn connect(locator: Locator, subscribe: &Subscribe, delay: Duration) -> Subscription<Event> {
    let mut call = Call { subscribe: Some(subscribe.clone()), ..calls::of(Type::Subscribe) };
    identify(&mut call, &subscribe.framework_info);
    let call = call.encode_to_vec().into();
    Subscription::spawn(|progress| async move {
        sleep(delay).await;
        let leader = locator.find().await;
        tokio::select! {
            result = stream::read(leader.clone(), call, IDLE_TIMEOUT, progress) => result,
            error = locator.replaced(leader) => Err(error),
        }
    })
}
