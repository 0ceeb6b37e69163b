//! What `MesosSchedulerDriver` and `MesosExecutorDriver` share: starting, errors and `Protos.Status`.

use std::sync::Arc;
use std::sync::mpsc::Sender;

use anyhow::Result;
use jni::JNIEnv;
use jni::objects::JObject;
use jni::sys::jobject;

use super::callbacks::{self, Interface};
use super::convert::Argument;
use super::exception::catch_panic;
use super::handles::Field;
use crate::runtime::lifecycle::{Commands, Driver, Status};

pub(super) const DRIVER: Field = Field("__driver");

/// Applies `action` to the native driver of `this`, and converts the resulting status.
pub(super) fn with<C: Send + 'static>(
    env: &mut JNIEnv<'_>,
    this: &JObject<'_>,
    action: impl FnOnce(&Driver<C>) -> Status,
) -> Result<jobject> {
    let name = match action(&*DRIVER.get(env, this)?) {
        Status::NotStarted => "DRIVER_NOT_STARTED",
        Status::Running => "DRIVER_RUNNING",
        Status::Aborted => "DRIVER_ABORTED",
        Status::Stopped => "DRIVER_STOPPED",
    };
    let class = "org/apache/mesos/Protos$Status";
    Ok(env.get_static_field(class, name, format!("L{class};"))?.l()?.into_raw())
}

/// Implements `start()`. As in Mesos, invalid configuration aborts the driver and is passed to the `error` callback.
pub(super) fn start<C: Send + 'static>(
    env: &mut JNIEnv<'_>,
    this: &JObject<'_>,
    interface: &Interface,
    launch: fn(&mut JNIEnv<'_>, &JObject<'_>, Commands<C>) -> Result<()>,
) -> Result<jobject> {
    let driver: Arc<Driver<C>> = DRIVER.get(env, this)?;
    let status = match driver.start().map(|commands| launch(env, this, commands)) {
        None => driver.status(),
        Some(Ok(())) => Status::Running,
        Some(Err(error)) => {
            driver.abort();
            if env.exception_check()? {
                return Err(error);
            }
            tracing::error!("cannot start the driver: {error:#}");
            interface.invoke(env, this, "error", &[Argument::Text(format!("{error:#}"))])?;
            Status::Aborted
        }
    };
    with::<C>(env, this, |_| status)
}

/// Starts the callback thread. The driver aborts if a callback throws or the session ends, so `join()` always returns.
pub(super) fn spawn_callbacks<C: Send + 'static, T: Send + 'static>(
    env: &mut JNIEnv<'_>,
    this: &JObject<'_>,
    mut handle: impl FnMut(&mut JNIEnv<'_>, &JObject<'_>, &Driver<C>, T) -> Result<()> + Send + 'static,
) -> Result<Sender<T>> {
    let driver: Arc<Driver<C>> = DRIVER.get(env, this)?;
    let (this, exited) = (env.new_global_ref(this)?, driver.clone());
    let handle = move |env: &mut JNIEnv<'_>, item| {
        if driver.status() != Status::Running {
            return Ok(());
        }
        catch_panic(|| handle(env, &this, &driver, item)).inspect_err(|_| {
            driver.abort();
        })
    };
    callbacks::spawn(env, handle, move || {
        exited.abort();
    })
}
