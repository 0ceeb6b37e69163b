//! `libmesos.so`: the native methods of the Mesos Java API, implemented on `mesolith-framework`.
//!
//! | module | purpose |
//! |---|---|
//! | `runtime` | the I/O thread, logging and the driver life cycle |
//! | `scheduler`, `executor` | sessions that survive a leader change or an agent restart |
//! | `state` | the storage behind `ZooKeeperState` |
//! | `java` | the JNI entry points and callbacks; no other module uses the JVM |

mod executor;
mod java;
mod runtime;
mod scheduler;
mod state;
