//! The scheduler side: runs the sessions of the drivers and of the v1 classes.

use std::sync::mpsc::Sender;
use std::time::Duration;

use anyhow::Result;
use mesolith_framework::Config;
use mesolith_framework::session::{self, End, Locator, Session};
use protocol::v1::FrameworkInfo;
use protocol::v1::scheduler::call::{Subscribe, Type};
use protocol::v1::scheduler::{Call, Event};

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

/// `mesos.Credential`. The secret is bytes, as it was in early jars.
#[derive(prost::Message)]
pub(crate) struct Credential {
    #[prost(string, tag = "1")]
    principal: String,
    #[prost(bytes = "vec", tag = "2")]
    secret: Vec<u8>,
}

pub(crate) fn config(master: &str, credential: Option<Credential>) -> Result<Config> {
    let config = Config::for_masters(master)?;
    match credential {
        Some(it) => config.with_credential(&it.principal, &it.secret),
        None => Ok(config),
    }
}

/// Passes a session's notices to the callback thread, and hides a resubscription.
fn forward(notices: Sender<Notice>) -> impl Fn(session::Notice) + Send + 'static {
    move |notice| {
        let _ = notices.send(match notice {
            session::Notice::Resubscribed => return,
            session::Notice::Disconnected => Notice::Disconnected,
            session::Notice::Event(event) => {
                if let Some(error) = &event.error {
                    tracing::error!(error = error.message, "the scheduler session has failed");
                }
                Notice::Event(event)
            }
        });
    }
}

/// Runs the session of a `MesosSchedulerDriver`.
pub(crate) async fn run_driver(
    config: Config,
    subscribe: Subscribe,
    mut commands: Commands<Call>,
    notices: Sender<Notice>,
) {
    let mut session = Session::new(&config, Locator::new(&config), subscribe, forward(notices));
    session.persist(&mut commands).await;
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
            let mut session =
                Session::new(&config, locator.clone(), subscribe, forward(notices.clone()));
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
