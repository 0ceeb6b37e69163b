//! `MesosExecutorDriver` and the callbacks of `Executor`.

use std::mem::replace;
use std::sync::Arc;

use anyhow::Result;
use jni::JNIEnv;
use jni::objects::{JByteArray, JObject};
use jni::sys::jobject;
use protocol::v1::executor::event::Type;
use protocol::v1::executor::{Call, Event};

use super::callbacks::Interface;
use super::convert::{Argument, message};
use super::driver::{self, DRIVER};
use crate::executor::{self, Config};
use crate::runtime;
use crate::runtime::lifecycle::{Commands, Driver};

const EXECUTOR: Interface =
    Interface { field: "executor", class: "Executor", driver_class: "ExecutorDriver" };

native!("MesosExecutorDriver_initialize", |env, this| {
    DRIVER.set(env, this, Arc::new(Driver::<Call>::new()))
});

native!("MesosExecutorDriver_finalize", |env, this| { DRIVER.release(env, this) });

native!("MesosExecutorDriver_start", |env, this| -> jobject {
    driver::start(env, this, &EXECUTOR, launch)
});

native!("MesosExecutorDriver_stop", |env, this| -> jobject {
    driver::with::<Call>(env, this, |driver| driver.stop(None))
});

native!("MesosExecutorDriver_abort", |env, this| -> jobject {
    driver::with::<Call>(env, this, Driver::abort)
});

native!("MesosExecutorDriver_join", |env, this| -> jobject {
    driver::with::<Call>(env, this, Driver::join)
});

native!("MesosExecutorDriver_sendStatusUpdate", |env, this, status: JObject<'_>| -> jobject {
    let call = executor::update(message(env, &status)?);
    driver::with(env, this, |driver| driver.send(call))
});

native!("MesosExecutorDriver_sendFrameworkMessage", |env, this, data: JByteArray<'_>| -> jobject {
    let call = executor::message(env.convert_byte_array(data)?);
    driver::with(env, this, |driver| driver.send(call))
});

fn launch(env: &mut JNIEnv<'_>, this: &JObject<'_>, commands: Commands<Call>) -> Result<()> {
    let config = Config::from_env()?;
    let mut is_registered = false;
    let events = driver::spawn_callbacks::<Call, _>(env, this, move |env, this, driver, event| {
        let Some((method, arguments)) = callback(event, &mut is_registered) else { return Ok(()) };
        if method == "error" {
            driver.abort();
        }
        EXECUTOR.invoke(env, this, method, &arguments)
    })?;
    runtime::spawn(executor::run(config, commands, events))
}

/// Returns the method and arguments for an event.
fn callback(event: Event, is_registered: &mut bool) -> Option<(&'static str, Vec<Argument>)> {
    Some(match event.r#type() {
        Type::Subscribed => {
            let subscribed = event.subscribed?;
            let agent = Argument::v0("SlaveInfo", &subscribed.agent_info);
            if replace(is_registered, true) {
                return Some(("reregistered", vec![agent]));
            }
            let executor = Argument::v0("ExecutorInfo", &subscribed.executor_info);
            let framework = Argument::v0("FrameworkInfo", &subscribed.framework_info);
            ("registered", vec![executor, framework, agent])
        }
        Type::Launch => ("launchTask", vec![Argument::v0("TaskInfo", &event.launch?.task)]),
        Type::Kill => ("killTask", vec![Argument::v0("TaskID", &event.kill?.task_id)]),
        Type::Message => ("frameworkMessage", vec![Argument::Bytes(event.message?.data)]),
        Type::Shutdown => ("shutdown", Vec::new()),
        Type::Error => ("error", vec![Argument::Text(event.error?.message)]),
        Type::LaunchGroup => {
            ("error", vec![Argument::Text("MesosExecutorDriver cannot run task groups".into())])
        }
        Type::Acknowledged | Type::Heartbeat | Type::Unknown => return None,
    })
}
