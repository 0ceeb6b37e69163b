//! The executor side: keeps an executor subscribed across agent restarts.

mod config;
mod session;

use protocol::v1::TaskStatus;
use protocol::v1::executor::Call;
use protocol::v1::executor::call::{self, Type};
use protocol::v1::task_status::Source;

pub(crate) use config::Config;
pub(crate) use session::run;

fn call_of(kind: Type) -> Call {
    Call { r#type: Some(kind.into()), ..Call::default() }
}

/// Builds an UPDATE call, with the fields that v0 executors leave to the driver.
pub(crate) fn update(mut status: TaskStatus) -> Call {
    status.uuid = Some(uuid::Uuid::new_v4().as_bytes().to_vec());
    status.timestamp = Some(mesolith_framework::transport::timestamp());
    status.source = Some(Source::Executor.into());
    Call { update: Some(call::Update { status }), ..call_of(Type::Update) }
}

pub(crate) fn message(data: Vec<u8>) -> Call {
    Call { message: Some(call::Message { data }), ..call_of(Type::Message) }
}
