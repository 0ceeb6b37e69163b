//! The JNI entry points, one file per Java class. Every entry point is defined by `native!`, so no panic reaches the JVM.

/// Exports a closure as the native method `Java_org_apache_mesos_<name>`. An error or a panic becomes a Java exception.
///
/// Names use JNI's escapes: `_1` for `_`, `_2` for `;`, `_00024` for `$`, and `__` before the parameters of an overload.
macro_rules! native {
    ($name:expr, |$env:ident, $this:ident $(, $argument:ident: $type:ty)*| $(-> $result:ty)? $body:block) => {
        const _: () = {
            #[allow(unsafe_code, reason = "the JVM finds native methods by symbol name")]
            #[unsafe(export_name = concat!("Java_org_apache_mesos_", $name))]
            extern "system" fn method(
                mut env: jni::JNIEnv<'_>,
                this: jni::objects::JObject<'_>,
                $($argument: $type),*
            ) $(-> $result)? {
                let $this = &this;
                $crate::java::exception::guard(&mut env, |$env| $body)
            }
        };
    };
}

mod callbacks;
mod convert;
mod driver;
mod exception;
mod executor_driver;
mod handles;
mod library;
mod scheduler_callbacks;
mod scheduler_driver;
mod state;
mod unsupported;
mod v1_mesos;
