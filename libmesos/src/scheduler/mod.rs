//! The scheduler side: finds the leader and keeps a framework subscribed across leader changes.

pub(crate) mod calls;
mod config;
mod leader;
mod offers;
mod session;

use std::sync::mpsc::Sender;
use std::time::Duration;

use protocol::v1::FrameworkInfo;
use protocol::v1::scheduler::call::{Subscribe, Type};
use protocol::v1::scheduler::{Call, Event};

pub(crate) use config::Config;
use leader::Locator;
use session::{End, Session};

use crate::runtime::lifecycle::{Command, Commands};

/// Keeps a v1 scheduler that resubscribes after every error from spinning.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

/// A callback for the framework.
pub(crate) enum Notice {
    /// A leader is reachable, and a v1 scheduler may subscribe.
    Connected,
    /// The leader has been unreachable for longer than the grace period. All offers are void.
    Disconnected,
    Event(Box<Event>),
}

/// Runs the session of a `MesosSchedulerDriver`.
pub(crate) async fn run_driver(
    config: Config,
    subscribe: Subscribe,
    mut commands: Commands<Call>,
    notices: Sender<Notice>,
) {
    let mut session = Session::new(&config, Locator::new(&config), subscribe, notices.clone());
    while session.run(&mut commands).await == End::Disconnected {
        let _ = notices.send(Notice::Disconnected);
    }
}

/// Runs the sessions of a `V1Mesos`, or of a `V0Mesos`, which always subscribes as `fixed_framework`.
pub(crate) async fn run_v1(
    config: Config,
    mut fixed_framework: Option<FrameworkInfo>,
    mut commands: Commands<Call>,
    notices: Sender<Notice>,
) {
    let locator = Locator::new(&config);
    loop {
        tokio::select! {
            _ = locator.find() => {}
            () = async { while commands.recv().await.is_some() {} } => return,
        }
        let _ = notices.send(Notice::Connected);
        let mut end = End::Stopped;
        if let Some(mut subscribe) = next_subscribe(&mut commands).await {
            if let Some(framework) = &fixed_framework {
                subscribe.framework_info = framework.clone();
            }
            let mut session = Session::new(&config, locator.clone(), subscribe, notices.clone());
            end = session.run(&mut commands).await;
            if let Some(framework) = &mut fixed_framework {
                if end != End::Disconnected {
                    return;
                }
                framework.clone_from(session.framework());
            }
        }
        let _ = notices.send(Notice::Disconnected);
        if end == End::Terminated {
            tokio::time::sleep(RECONNECT_DELAY).await;
        }
    }
}

/// Waits for a SUBSCRIBE call. Returns `None` if the scheduler reconnects or is garbage collected first.
async fn next_subscribe(commands: &mut Commands<Call>) -> Option<Subscribe> {
    loop {
        let Command::Send(call, _) = commands.recv().await? else { return None };
        if call.r#type() == Type::Subscribe && call.subscribe.is_some() {
            return call.subscribe;
        }
        tracing::warn!("dropping {}: the scheduler is not subscribed", call.r#type().as_str_name());
    }
}

#[cfg(test)]
mod tests;
