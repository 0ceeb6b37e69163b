//! `MesosNativeLibrary`: initialization, the version, and class lookup from native threads.

use std::ffi::c_void;
use std::sync::OnceLock;

use anyhow::Result;
use jni::objects::{GlobalRef, JClass, JValue};
use jni::sys::{JNI_VERSION_1_6, jint, jobject};
use jni::{JNIEnv, JavaVM};

use super::exception::catch_panic;
use crate::runtime;

/// The class loader of the Mesos jar. The reference also keeps the JVM from unloading the library under its threads.
static CLASS_LOADER: OnceLock<GlobalRef> = OnceLock::new();

#[expect(unsafe_code, reason = "the JVM finds this function by symbol name")]
#[unsafe(export_name = "JNI_OnLoad")]
extern "system" fn on_load(vm: JavaVM, _reserved: *mut c_void) -> jint {
    let loaded = catch_panic(|| {
        runtime::init_logging();
        let mut env = vm.get_env()?;
        let result = mark_loaded(&mut env);
        env.exception_clear()?;
        result
    });
    if let Err(error) = loaded {
        tracing::warn!("cannot initialize org.apache.mesos.MesosNativeLibrary: {error:#}");
    }
    JNI_VERSION_1_6
}

fn mark_loaded(env: &mut JNIEnv<'_>) -> Result<()> {
    let class = env.find_class("org/apache/mesos/MesosNativeLibrary")?;
    let loader =
        env.call_method(&class, "getClassLoader", "()Ljava/lang/ClassLoader;", &[])?.l()?;
    if !loader.is_null() {
        let _ = CLASS_LOADER.set(env.new_global_ref(loader)?);
    }
    let field = env.get_static_field_id(&class, "loaded", "Z")?;
    Ok(env.set_static_field(&class, field, true.into())?)
}

/// Finds a class of the Mesos jar. On a native thread, JNI's `FindClass` would search only the system class path.
pub(super) fn find_class<'a>(env: &mut JNIEnv<'a>, name: &str) -> Result<JClass<'a>> {
    let Some(loader) = CLASS_LOADER.get() else { return Ok(env.find_class(name)?) };
    let name = env.new_string(name.replace('/', "."))?;
    let signature = "(Ljava/lang/String;)Ljava/lang/Class;";
    Ok(env.call_method(loader, "loadClass", signature, &[(&name).into()])?.l()?.into())
}

/// Gives a newly attached thread a context class loader, which many Java libraries require.
pub(super) fn set_context_class_loader(env: &mut JNIEnv<'_>) -> Result<()> {
    let Some(loader) = CLASS_LOADER.get() else { return Ok(()) };
    let thread =
        env.call_static_method("java/lang/Thread", "currentThread", "()Ljava/lang/Thread;", &[])?;
    let signature = "(Ljava/lang/ClassLoader;)V";
    env.call_method(thread.l()?, "setContextClassLoader", signature, &[loader.into()])?;
    Ok(())
}

native!("MesosNativeLibrary__1version", |env, _class| -> jobject {
    let parts = protocol::API_VERSION.split('.').map(|part| part.parse().map(JValue::Long));
    let parts: Vec<_> = parts.collect::<Result<_, _>>()?;
    Ok(env.new_object("org/apache/mesos/MesosNativeLibrary$Version", "(JJJ)V", &parts)?.into_raw())
});
