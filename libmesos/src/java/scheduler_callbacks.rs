//! Translates v1 events into the callbacks of `org.apache.mesos.Scheduler`.

use std::mem::replace;
use std::sync::mpsc::Sender;

use anyhow::Result;
use jni::JNIEnv;
use jni::objects::JObject;
use mesolith_framework::calls;
use protocol::v1::scheduler::Event;
use protocol::v1::scheduler::event::Type;

use super::callbacks::Interface;
use super::convert::{Argument, optional_field};
use super::driver;
use crate::scheduler::Notice;

pub(super) const SCHEDULER: Interface =
    Interface { field: "scheduler", class: "Scheduler", driver_class: "SchedulerDriver" };

pub(super) fn acknowledges_implicitly(env: &mut JNIEnv<'_>, driver: &JObject<'_>) -> Result<bool> {
    match optional_field(env, driver, "implicitAcknowledgements", "Z")? {
        Some(value) => Ok(value.z()?),
        None => Ok(true),
    }
}

pub(super) fn spawn(env: &mut JNIEnv<'_>, this: &JObject<'_>) -> Result<Sender<Notice>> {
    let is_implicit = acknowledges_implicitly(env, this)?;
    let mut is_registered = false;
    driver::spawn_callbacks(env, this, move |env, this, driver, notice| {
        let event = match notice {
            Notice::Connected => return Ok(()),
            Notice::Disconnected => return SCHEDULER.invoke(env, this, "disconnected", &[]),
            Notice::Event(event) => event,
        };
        if event.r#type() == Type::Error {
            driver.abort();
        }
        if let Some((method, arguments)) = callback(&event, &mut is_registered) {
            SCHEDULER.invoke(env, this, method, &arguments)?;
        }
        if is_implicit && let Some(call) = event.update.and_then(|it| calls::acknowledge(it.status))
        {
            driver.send(call);
        }
        Ok(())
    })
}

/// Returns the method and arguments for an event, or `None` if the v0 API has no equivalent.
fn callback(event: &Event, is_registered: &mut bool) -> Option<(&'static str, Vec<Argument>)> {
    Some(match event.r#type() {
        Type::Subscribed => {
            let subscribed = event.subscribed.as_ref()?;
            let master =
                Argument::v0("MasterInfo", &subscribed.master_info.clone().unwrap_or_default());
            if replace(is_registered, true) {
                ("reregistered", vec![master])
            } else {
                ("registered", vec![Argument::v0("FrameworkID", &subscribed.framework_id), master])
            }
        }
        Type::Offers => {
            let offers = event.offers.as_ref()?.offers.iter().map(|it| Argument::v0("Offer", it));
            ("resourceOffers", vec![Argument::List(offers.collect())])
        }
        Type::Rescind => {
            ("offerRescinded", vec![Argument::v0("OfferID", &event.rescind.as_ref()?.offer_id)])
        }
        Type::Update => {
            ("statusUpdate", vec![Argument::v0("TaskStatus", &event.update.as_ref()?.status)])
        }
        Type::Message => {
            let message = event.message.as_ref()?;
            let executor = Argument::v0("ExecutorID", &message.executor_id);
            let agent = Argument::v0("SlaveID", &message.agent_id);
            ("frameworkMessage", vec![executor, agent, Argument::Bytes(message.data.clone())])
        }
        Type::Failure => {
            let failure = event.failure.as_ref()?;
            let agent = Argument::v0("SlaveID", failure.agent_id.as_ref()?);
            let status = Argument::Int(failure.status.unwrap_or(-1));
            match &failure.executor_id {
                Some(id) => ("executorLost", vec![Argument::v0("ExecutorID", id), agent, status]),
                None => ("slaveLost", vec![agent]),
            }
        }
        Type::Error => ("error", vec![Argument::Text(event.error.as_ref()?.message.clone())]),
        Type::InverseOffers
        | Type::RescindInverseOffer
        | Type::UpdateOperationStatus
        | Type::Heartbeat
        | Type::Unknown => return None,
    })
}
