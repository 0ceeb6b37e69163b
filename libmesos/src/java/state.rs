//! `ZooKeeperState`, `AbstractState` with its futures, and `Variable`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use jni::JNIEnv;
use jni::objects::{JByteArray, JObject};
use jni::sys::{jboolean, jlong, jobject};
use zookeeper::{Auth, Ensemble};

use super::convert::{Argument, duration, string};
use super::exception::exception;
use super::handles::{self, Field};
use crate::state::{Entry, Operation, Outcome, Promise, State, Value};

const STATE: Field = Field("__state");
const VARIABLE: Field = Field("__variable");
const FUTURE: Field = Field("future");
/// How often a waiting thread checks whether it was interrupted.
const INTERRUPT_INTERVAL: Duration = Duration::from_millis(500);

native!(
    "state_ZooKeeperState_initialize__Ljava_lang_String_2JLjava_util_concurrent_TimeUnit_2Ljava_lang_String_2",
    |env, this, servers: JObject<'_>, timeout: jlong, unit: JObject<'_>, znode: JObject<'_>| {
        let ensemble = Ensemble { servers: string(env, &servers)?, auth: None };
        let state = State::open(ensemble, duration(env, timeout, &unit)?, &string(env, &znode)?)?;
        STATE.set(env, this, Arc::new(state))
    }
);

native!(
    "state_ZooKeeperState_initialize__Ljava_lang_String_2JLjava_util_concurrent_TimeUnit_2Ljava_lang_String_2Ljava_lang_String_2_3B",
    |env,
     this,
     servers: JObject<'_>,
     timeout: jlong,
     unit: JObject<'_>,
     znode: JObject<'_>,
     scheme: JObject<'_>,
     credentials: JByteArray<'_>| {
        let mut ensemble = Ensemble { servers: string(env, &servers)?, auth: None };
        if !scheme.is_null() && !credentials.is_null() {
            let credentials = env.convert_byte_array(credentials)?;
            ensemble.auth = Some(Auth { scheme: string(env, &scheme)?, credentials });
        }
        let state = State::open(ensemble, duration(env, timeout, &unit)?, &string(env, &znode)?)?;
        STATE.set(env, this, Arc::new(state))
    }
);

native!("state_AbstractState_finalize", |env, this| { STATE.release(env, this) });

native!("state_AbstractState__1_1fetch", |env, this, name: JObject<'_>| -> jlong {
    submit(Operation::Fetch(string(env, &name)?), env, this)
});

native!("state_AbstractState__1_1store", |env, this, variable: JObject<'_>| -> jlong {
    submit(Operation::Store(VARIABLE.get(env, &variable)?), env, this)
});

native!("state_AbstractState__1_1expunge", |env, this, variable: JObject<'_>| -> jlong {
    submit(Operation::Expunge(VARIABLE.get(env, &variable)?), env, this)
});

native!("state_AbstractState__1_1names", |env, this| -> jlong {
    submit(Operation::Names, env, this)
});

fn submit(operation: Operation, env: &mut JNIEnv<'_>, this: &JObject<'_>) -> Result<jlong> {
    Ok(handles::insert(STATE.get::<State>(env, this)?.submit(operation)))
}

/// Exports the methods of an inner class of `AbstractState` that implements `Future`.
macro_rules! future_class {
    ($prefix:literal) => {
        native!(concat!($prefix, "_cancel"), |env, this, interrupt: jboolean| -> jboolean {
            let promise = FUTURE.get::<Promise>(env, this)?;
            Ok((interrupt != 0 && promise.complete(Outcome::Cancelled)).into())
        });
        native!(concat!($prefix, "_isCancelled"), |env, this| -> jboolean {
            Ok(FUTURE.get::<Promise>(env, this)?.is_cancelled().into())
        });
        native!(concat!($prefix, "_isDone"), |env, this| -> jboolean {
            Ok(FUTURE.get::<Promise>(env, this)?.is_done().into())
        });
        native!(concat!($prefix, "_get__"), |env, this| -> jobject {
            wait(&*FUTURE.get(env, this)?, Duration::MAX, env)
        });
        native!(concat!($prefix, "_get__JLjava_util_concurrent_TimeUnit_2"), |env,
                                                                              this,
                                                                              timeout: jlong,
                                                                              unit: JObject<
            '_,
        >|
         -> jobject {
            wait(&*FUTURE.get(env, this)?, duration(env, timeout, &unit)?, env)
        });
        native!(concat!($prefix, "_finalize"), |env, this| { FUTURE.release(env, this) });
    };
}

future_class!("state_AbstractState_00024FetchFuture");
future_class!("state_AbstractState_00024StoreFuture");
future_class!("state_AbstractState_00024ExpungeFuture");
future_class!("state_AbstractState_00024NamesFuture");

/// Exports the methods of `AbstractState` that jar 0.22.0 uses instead of the inner classes.
macro_rules! future_methods {
    ($prefix:literal) => {
        native!(concat!($prefix, "_1cancel"), |_env, _this, key: jlong| -> jboolean {
            Ok(handles::get::<Promise>(key)?.complete(Outcome::Cancelled).into())
        });
        native!(concat!($prefix, "_1is_1cancelled"), |_env, _this, key: jlong| -> jboolean {
            Ok(handles::get::<Promise>(key)?.is_cancelled().into())
        });
        native!(concat!($prefix, "_1is_1done"), |_env, _this, key: jlong| -> jboolean {
            Ok(handles::get::<Promise>(key)?.is_done().into())
        });
        native!(concat!($prefix, "_1get"), |env, _this, key: jlong| -> jobject {
            wait(&*handles::get(key)?, Duration::MAX, env)
        });
        native!(concat!($prefix, "_1get_1timeout"), |env,
                                                     _this,
                                                     key: jlong,
                                                     timeout: jlong,
                                                     unit: JObject<'_>|
         -> jobject {
            wait(&*handles::get(key)?, duration(env, timeout, &unit)?, env)
        });
        native!(concat!($prefix, "_1finalize"), |_env, _this, key: jlong| {
            handles::remove(key);
            Ok(())
        });
    };
}

future_methods!("state_AbstractState__1_1fetch");
future_methods!("state_AbstractState__1_1store");
future_methods!("state_AbstractState__1_1expunge");
future_methods!("state_AbstractState__1_1names");

/// Implements `Future.get`.
fn wait(promise: &Promise, timeout: Duration, env: &mut JNIEnv<'_>) -> Result<jobject> {
    let start = Instant::now();
    let (class, message) = loop {
        break match promise.wait(timeout.saturating_sub(start.elapsed()).min(INTERRUPT_INTERVAL)) {
            Some(Outcome::Ready(value)) => return to_java(env, value),
            Some(Outcome::Failed(message)) => ("java/util/concurrent/ExecutionException", message),
            Some(Outcome::Cancelled) => {
                ("java/util/concurrent/CancellationException", "the operation was cancelled".into())
            }
            None if start.elapsed() >= timeout => {
                ("java/util/concurrent/TimeoutException", "no response from ZooKeeper".into())
            }
            None if env
                .call_static_method("java/lang/Thread", "interrupted", "()Z", &[])?
                .z()? =>
            {
                ("java/lang/InterruptedException", "interrupted while waiting for ZooKeeper".into())
            }
            None => continue,
        };
    };
    Err(exception(class, message))
}

fn to_java(env: &mut JNIEnv<'_>, value: Value) -> Result<jobject> {
    let object = match value {
        Value::Variable(entry) => {
            let variable = env.new_object("org/apache/mesos/state/Variable", "()V", &[])?;
            VARIABLE.set(env, &variable, entry)?;
            variable
        }
        Value::Conflict => JObject::null(),
        Value::Expunged(expunged) => {
            let name = if expunged { "TRUE" } else { "FALSE" };
            env.get_static_field("java/lang/Boolean", name, "Ljava/lang/Boolean;")?.l()?
        }
        Value::Names(names) => {
            let list =
                Argument::List(names.into_iter().map(Argument::Text).collect()).to_java(env)?;
            env.call_method(list.l()?, "iterator", "()Ljava/util/Iterator;", &[])?.l()?
        }
    };
    Ok(object.into_raw())
}

native!("state_Variable_value", |env, this| -> jobject {
    let entry = VARIABLE.get::<Entry>(env, this)?;
    Ok(env.byte_array_from_slice(&entry.value)?.into_raw())
});

native!("state_Variable_mutate", |env, this, value: JByteArray<'_>| -> jobject {
    let (old, value) = (VARIABLE.get::<Entry>(env, this)?, env.convert_byte_array(value)?);
    let entry = Entry { name: old.name.clone(), uuid: old.uuid.clone(), value };
    to_java(env, Value::Variable(Arc::new(entry)))
});

native!("state_Variable_finalize", |env, this| { VARIABLE.release(env, this) });
