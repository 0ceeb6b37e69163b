//! Converts committed effects to v1 scheduler events and queues them on the scheduler's stream.

use std::sync::Arc;

use protocol::v1::scheduler::event::Type;
use protocol::v1::scheduler::{Event, call, event};
use statemachine::offer::Offer;
use statemachine::{FrameworkId, FrameworkMessage, Session, State};

use crate::service::effects::HEARTBEAT_SECONDS;
use crate::service::master::Master;
use crate::wire::convert::{maintenance, offer, operation, status};

/// Confirms a committed subscription.
pub(crate) fn subscribed(master: &Master, session: Session, framework: FrameworkId, wire_id: &str) {
    if !master.streams.subscribed(session, framework) {
        // The scheduler disconnected before the subscription was committed.
        master.ended(session, statemachine::framework::Disconnect { framework, session });
        return;
    }
    let subscribed = event::Subscribed {
        framework_id: wire_id.into(),
        heartbeat_interval_seconds: Some(HEARTBEAT_SECONDS),
        master_info: Some(master.info()),
    };
    let subscribed = Event { subscribed: Some(subscribed), ..of_type(Type::Subscribed) };
    send(master, session, &subscribed);
    master.counters.call(framework, call::Type::Subscribe);
    send(master, session, &heartbeat());
}

/// Sends the event for one effect.
pub(crate) fn deliver(
    master: &Master,
    state: &State,
    framework: FrameworkId,
    session: Session,
    message: FrameworkMessage,
) {
    match message {
        FrameworkMessage::Offers(offers) => {
            let event = offers_event(state, framework, &offers);
            send(master, session, &event);
        }
        FrameworkMessage::Failure(text) => fail(master, session, text.to_string()),
        FrameworkMessage::Closed => master.streams.end(session),
        FrameworkMessage::Rescinded(offer) => {
            let rescind = event::Rescind { offer_id: state.offer_text(offer).into() };
            let event = Event { rescind: Some(rescind), ..of_type(Type::Rescind) };
            send(master, session, &event);
        }
        FrameworkMessage::InverseOffers(offers) => {
            let offers = offers.iter().filter_map(|it| maintenance::inverse_offer(state, it));
            let inverse_offers = Some(event::InverseOffers { inverse_offers: offers.collect() });
            send(master, session, &Event { inverse_offers, ..of_type(Type::InverseOffers) });
        }
        FrameworkMessage::InverseRescinded(offer) => {
            let inverse_offer_id = state.offer_text(offer).into();
            let rescinded = Some(event::RescindInverseOffer { inverse_offer_id });
            let of_type = of_type(Type::RescindInverseOffer);
            send(master, session, &Event { rescind_inverse_offer: rescinded, ..of_type });
        }
        FrameworkMessage::Updated(update) => {
            let subject = status::Subject::of_update(&update);
            let status = status::write(state, &subject, &update.status);
            let update = Some(event::Update { status });
            send(master, session, &Event { update, ..of_type(Type::Update) });
        }
        FrameworkMessage::OperationUpdated(update) => {
            let status = operation::write_status(state, &update);
            let update_operation_status = Some(event::UpdateOperationStatus { status });
            let of_type = of_type(Type::UpdateOperationStatus);
            send(master, session, &Event { update_operation_status, ..of_type });
        }
        FrameworkMessage::Failed { agent, executor } => {
            let failure = event::Failure {
                agent_id: Some(state.agent_text(agent).into()),
                executor_id: executor.as_ref().map(|(executor, _)| (**executor).into()),
                status: executor.map(|(_, status)| status),
            };
            send(master, session, &Event { failure: Some(failure), ..of_type(Type::Failure) });
        }
        FrameworkMessage::Message { agent, executor, data } => {
            let message = event::Message {
                agent_id: state.agent_text(agent).into(),
                executor_id: (*executor).into(),
                data: data.to_vec(),
            };
            send(master, session, &Event { message: Some(message), ..of_type(Type::Message) });
        }
    }
}

fn offers_event(state: &State, framework: FrameworkId, offers: &[Arc<Offer>]) -> Event {
    let capabilities = state
        .frameworks
        .get(&framework)
        .map_or_default(|framework| framework.description.capabilities);
    let offers = offers.iter().filter_map(|offer| offer::write(state, offer, capabilities));
    let offers = event::Offers { offers: offers.collect() };
    Event { offers: Some(offers), ..of_type(Type::Offers) }
}

fn of_type(r#type: Type) -> Event {
    Event { r#type: Some(r#type as i32), ..Event::default() }
}

/// Sends ERROR and closes the stream.
pub(crate) fn fail(master: &Master, session: Session, message: String) {
    let error = Some(event::Error { message });
    send(master, session, &Event { error, ..of_type(Type::Error) });
    master.streams.end(session);
}

pub(crate) fn heartbeat() -> Event {
    of_type(Type::Heartbeat)
}

fn send(master: &Master, session: Session, event: &Event) {
    if let Some(framework) = master.streams.send_event(session, event) {
        master.counters.event(framework, event.r#type.unwrap_or_default());
    }
}
