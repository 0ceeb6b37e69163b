//! `V1Mesos` and `V0Mesos`, which expose v1 calls and events. Both use the v1 HTTP API.

use std::sync::Arc;

use anyhow::{Context, Result};
use jni::JNIEnv;
use jni::objects::JObject;
use mesolith_framework::calls;
use prost::Message;
use protocol::v1::FrameworkInfo;
use protocol::v1::scheduler::Call;

use super::callbacks::{self, Interface};
use super::convert::{Argument, message, message_field, string_field};
use super::exception::exception;
use super::handles::Field;
use crate::runtime;
use crate::runtime::lifecycle::{Command, Driver};
use crate::scheduler::{self, Notice};

const MESOS: Field = Field("__mesos");
const SCHEDULER: Interface = Interface {
    field: "scheduler",
    class: "v1/scheduler/Scheduler",
    driver_class: "v1/scheduler/Mesos",
};

native!("v1_scheduler_V1Mesos_initialize", |env, this| { initialize(env, this, None) });

native!("v1_scheduler_V1Mesos_finalize", |env, this| { MESOS.release(env, this) });

native!("v1_scheduler_V1Mesos_send", |env, this, call: JObject<'_>| { send(env, this, &call) });

native!("v1_scheduler_V1Mesos_reconnect", |env, this| {
    // This ends the current session without waiting for it; the next one follows automatically.
    MESOS.get::<Driver<Call>>(env, this)?.command(Command::Stop(Box::new(())));
    Ok(())
});

native!("v1_scheduler_V0Mesos_initialize", |env, this| {
    let framework = message_field(env, this, "framework", "v1/Protos$FrameworkInfo")?;
    initialize(env, this, framework.map(calls::with_defaults))
});

native!("v1_scheduler_V0Mesos_finalize", |env, this| { MESOS.release(env, this) });

native!("v1_scheduler_V0Mesos_send", |env, this, call: JObject<'_>| { send(env, this, &call) });

fn initialize(
    env: &mut JNIEnv<'_>,
    this: &JObject<'_>,
    framework: Option<FrameworkInfo>,
) -> Result<()> {
    let credential = message_field(env, this, "credential", "v1/Protos$Credential")?;
    let config = scheduler::config(&string_field(env, this, "master")?, credential)
        .map_err(|error| exception("java/lang/IllegalArgumentException", format!("{error:#}")))?;
    let driver = Arc::new(Driver::<Call>::new());
    let commands = driver.start().context("the driver has already started")?;
    MESOS.set(env, this, driver)?;
    // These classes have no stop method: garbage collection closes the connection.
    let this = env.new_weak_ref(this)?.context("the object is null")?;
    let handle = move |env: &mut JNIEnv<'_>, notice| {
        let Some(this) = this.upgrade_local(env)? else { return Ok(()) };
        match notice {
            Notice::Connected => SCHEDULER.invoke(env, &this, "connected", &[]),
            Notice::Disconnected => SCHEDULER.invoke(env, &this, "disconnected", &[]),
            Notice::Event(event) => {
                let class = "org/apache/mesos/v1/scheduler/Protos$Event".to_owned();
                let event = Argument::Message { class, encoded: event.encode_to_vec() };
                SCHEDULER.invoke(env, &this, "received", &[event])
            }
        }
    };
    let notices = callbacks::spawn(env, handle, || ())?;
    runtime::spawn(scheduler::run_v1(config, framework, commands, notices))
}

fn send(env: &mut JNIEnv<'_>, this: &JObject<'_>, call: &JObject<'_>) -> Result<()> {
    MESOS.get::<Driver<Call>>(env, this)?.send(message(env, call)?);
    Ok(())
}
