//! Invokes a framework's callbacks, one at a time, on a thread of their own.

use std::iter::once;
use std::sync::mpsc::{Sender, channel};
use std::thread;

use anyhow::Result;
use jni::JNIEnv;
use jni::objects::{JObject, JValue};

use super::convert::{Argument, FRAME};
use super::exception::{catch_panic, report};
use super::library::set_context_class_loader;

/// Framework code runs on this stack; the size is that of a libprocess thread.
const STACK_BYTES: usize = 8 << 20;

/// A callback interface. Class names are relative to `org/apache/mesos`.
pub(super) struct Interface {
    /// The driver's field that holds the implementation.
    pub(super) field: &'static str,
    pub(super) class: &'static str,
    /// The type of every callback's first parameter.
    pub(super) driver_class: &'static str,
}

impl Interface {
    pub(super) fn invoke(
        &self,
        env: &mut JNIEnv<'_>,
        driver: &JObject<'_>,
        method: &str,
        arguments: &[Argument],
    ) -> Result<()> {
        let target =
            env.get_field(driver, self.field, format!("Lorg/apache/mesos/{};", self.class))?;
        let parameters: String = arguments.iter().map(Argument::signature).collect();
        let signature = format!("(Lorg/apache/mesos/{};{parameters})V", self.driver_class);
        let owned = arguments.iter().map(|it| it.to_java(env)).collect::<Result<Vec<_>>>()?;
        let values: Vec<JValue<'_, '_>> =
            once(driver.into()).chain(owned.iter().map(Into::into)).collect();
        env.call_method(target.l()?, method, signature, &values)?;
        Ok(())
    }
}

/// Starts a thread that passes each item to `handle`, and calls `on_exit` when the sender is dropped.
///
/// The thread is attached to the JVM only while it has work. It cannot be a daemon, because threads started in a callback
/// would inherit that, and it must not keep an idle JVM alive.
pub(super) fn spawn<T: Send + 'static>(
    env: &JNIEnv<'_>,
    mut handle: impl FnMut(&mut JNIEnv<'_>, T) -> Result<()> + Send + 'static,
    on_exit: impl FnOnce() + Send + 'static,
) -> Result<Sender<T>> {
    let (vm, (sender, receiver)) = (env.get_java_vm()?, channel());
    thread::Builder::new().name("mesos-callbacks".into()).stack_size(STACK_BYTES).spawn(
        move || {
            while let Ok(first) = receiver.recv() {
                let Ok(mut env) = vm.attach_current_thread() else { break };
                if let Err(error) = set_context_class_loader(&mut env) {
                    report(&env, &error);
                }
                for item in once(first).chain(receiver.try_iter()) {
                    let handled =
                        env.with_local_frame(FRAME, |env| catch_panic(|| handle(env, item)));
                    if let Err(error) = handled {
                        report(&env, &error);
                    }
                }
            }
            on_exit();
        },
    )?;
    Ok(sender)
}
