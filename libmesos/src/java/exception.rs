//! Turns Rust errors and panics into Java exceptions.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use anyhow::{Result, anyhow};
use jni::JNIEnv;
use jni::errors::Error as JniError;

/// An error that is thrown as a specific class.
#[derive(Debug)]
struct Exception {
    class: &'static str,
    message: String,
}

impl fmt::Display for Exception {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

pub(super) fn exception(class: &'static str, message: impl Into<String>) -> anyhow::Error {
    anyhow::Error::msg(Exception { class, message: message.into() })
}

/// Runs `body`, and returns a panic as an error.
pub(super) fn catch_panic<T>(body: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        Err(anyhow!("internal error in libmesos: {}", text.unwrap_or("panic")))
    })
}

/// Runs the body of a native method. On failure an exception is pending, and the JVM ignores the returned value.
pub(super) fn guard<T: Default>(
    env: &mut JNIEnv<'_>,
    body: impl FnOnce(&mut JNIEnv<'_>) -> Result<T>,
) -> T {
    catch_panic(|| body(env)).unwrap_or_else(|error| {
        let class = match (error.downcast_ref::<Exception>(), error.downcast_ref()) {
            (Some(exception), _) => exception.class,
            (_, Some(JniError::NullPtr(_))) => "java/lang/NullPointerException",
            _ => "java/lang/IllegalStateException",
        };
        if !env.exception_check().unwrap_or(true) {
            // If this fails, the JVM has raised an error of its own.
            let _ = env.throw_new(class, format!("{error:#}"));
        }
        T::default()
    })
}

/// Prints and clears the pending exception on a thread that has no Java caller.
pub(super) fn report(env: &JNIEnv<'_>, error: &anyhow::Error) {
    let _ = env.exception_describe().and_then(|()| env.exception_clear());
    tracing::error!("a callback has failed: {error:#}");
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_panic_becomes_an_error() {
        let error = super::catch_panic::<()>(|| panic!("broken")).expect_err("a panic");
        assert_eq!(error.to_string(), "internal error in libmesos: broken");
    }
}
