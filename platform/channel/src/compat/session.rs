//! The legacy session, in which orders and notices are framework messages of executors that do not exist.

use bytes::Bytes;
use prost::Message;
use protocol::agents::{
    ExecutorMessage, FrameworkMessage, FromAgent, ToAgent, from_agent, to_agent,
};
use task_orders::{Notice, Order};

use super::{json, parse};
use crate::message::{DecodeError, FromLeader, ToLeader};

pub(crate) const PATH: &str = "/mesolith.agents.Agents/Session";

const SLOTS: &str = "mesolith.slots";
const REMOVAL: &str = "mesolith.removal";
/// This is also the framework id of its orders. No framework can have an id with a slash, so none can send such an order.
const PREPARATION: &str = "mesolith/preparation";

pub(crate) fn encode_order(order: Order) -> Vec<u8> {
    let (framework_id, executor, data): (String, &str, Bytes) = match order {
        Order::AssignSlots { framework, assignments } => {
            (framework, SLOTS, json(&assignments).into())
        }
        Order::RemoveJob { framework, removal } => (framework, REMOVAL, json(&[removal]).into()),
        Order::Prepare { launch } => (PREPARATION.into(), PREPARATION, launch),
        Order::Replica(order) => (PREPARATION.into(), PREPARATION, json(&order).into()),
    };
    let message = FrameworkMessage { framework_id, executor_id: executor.into(), data };
    ToAgent { message: Some(to_agent::Message::FrameworkMessage(message)) }.encode_to_vec()
}

pub(crate) fn decode_from_leader(message: Bytes) -> Result<Option<FromLeader>, DecodeError> {
    let base = ToAgent::decode(message)?.message;
    Ok(base.map(|base| order_in(&base).map_or(FromLeader::Base(base), FromLeader::Order)))
}

fn order_in(message: &to_agent::Message) -> Option<Order> {
    let to_agent::Message::FrameworkMessage(message) = message else { return None };
    let (framework, data) = (message.framework_id.clone(), &message.data);
    Some(match message.executor_id.as_str() {
        SLOTS => Order::AssignSlots { framework, assignments: parse(data)? },
        REMOVAL => Order::RemoveJob { framework, removal: parse::<Vec<_>>(data)?.pop()? },
        PREPARATION if framework == PREPARATION => {
            parse(data).map_or_else(|| Order::Prepare { launch: data.clone() }, Order::Replica)
        }
        _ => return None,
    })
}

pub(crate) fn encode_to_leader(message: ToLeader) -> Vec<u8> {
    let message = match message {
        ToLeader::Base(base) => Some(base),
        ToLeader::Notice(notice) => {
            Some(from_agent::Message::ExecutorMessage(executor_message(notice)))
        }
        ToLeader::Unknown => None,
    };
    FromAgent { message }.encode_to_vec()
}

fn executor_message(notice: Notice) -> ExecutorMessage {
    let (framework_id, executor, data) = match notice {
        Notice::SlotsProgressed { framework, reports } => (framework, SLOTS, json(&reports)),
        Notice::Prepared { framework, verdict } => (framework, PREPARATION, json(&verdict)),
        Notice::DataUnclaimed { framework, data } => (framework, PREPARATION, json(&data)),
    };
    ExecutorMessage { framework_id, executor_id: executor.into(), data: data.into() }
}

pub(crate) fn decode_to_leader(message: Bytes) -> Result<Option<ToLeader>, DecodeError> {
    let base = FromAgent::decode(message)?.message;
    Ok(base.map(|base| notice_in(&base).map_or(ToLeader::Base(base), ToLeader::Notice)))
}

fn notice_in(message: &from_agent::Message) -> Option<Notice> {
    let from_agent::Message::ExecutorMessage(message) = message else { return None };
    let (framework, data) = (message.framework_id.clone(), &message.data);
    Some(match message.executor_id.as_str() {
        SLOTS => Notice::SlotsProgressed { framework, reports: parse(data)? },
        PREPARATION => match parse(data) {
            Some(verdict) => Notice::Prepared { framework, verdict },
            None => Notice::DataUnclaimed { framework, data: parse(data)? },
        },
        _ => return None,
    })
}
