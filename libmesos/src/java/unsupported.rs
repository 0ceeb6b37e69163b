//! The classes that need the replicated log or `LevelDB`. Their constructors throw.
//!
//! Each export omits the Java parameters, which the C calling convention allows, and so serves every overload.

use anyhow::Result;

use super::exception::exception;

native!("Log_initialize", |_env, _this| { unsupported("Log") });
native!("Log_00024Reader_initialize", |_env, _this| { unsupported("Log.Reader") });
native!("Log_00024Writer_initialize", |_env, _this| { unsupported("Log.Writer") });
native!("state_LogState_initialize", |_env, _this| { unsupported("state.LogState") });
native!("state_LevelDBState_initialize", |_env, _this| { unsupported("state.LevelDBState") });

// The JVM finalizes an object even if its constructor has thrown.
native!("Log_finalize", |_env, _this| { Ok(()) });
native!("Log_00024Reader_finalize", |_env, _this| { Ok(()) });
native!("Log_00024Writer_finalize", |_env, _this| { Ok(()) });
native!("state_LogState_finalize", |_env, _this| { Ok(()) });

fn unsupported(class: &str) -> Result<()> {
    let message = format!(
        "Mesolith's libmesos does not implement org.apache.mesos.{class}. Use ZooKeeperState, or set \
         MESOS_NATIVE_JAVA_LIBRARY to Apache's libmesos, which also works with Mesolith."
    );
    Err(exception("java/lang/UnsupportedOperationException", message))
}
