//! Pins both encodings. Each sample in `samples.json` has a message in the form of release 0.4.0, and its typed form in
//! hexadecimal, which was encoded by Google's protobuf library.

use bytes::Bytes;
use prost::Message;
use protocol::agents::{
    ExecutorMessage, FrameworkMessage, FromAgent, ToAgent, from_agent, to_agent,
};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::{Dialect, FromLeader};

#[derive(Deserialize)]
struct Sample {
    kind: String,
    #[serde(default)]
    framework: String,
    #[serde(default)]
    executor: String,
    legacy: Box<RawValue>,
    typed: String,
}

impl Sample {
    fn legacy(&self) -> Bytes {
        let (framework_id, executor_id) = (self.framework.clone(), self.executor.clone());
        let data = Bytes::from(self.legacy.get().to_owned());
        Bytes::from(match self.kind.as_str() {
            "order" => {
                let message = FrameworkMessage { framework_id, executor_id, data };
                ToAgent { message: Some(to_agent::Message::FrameworkMessage(message)) }
                    .encode_to_vec()
            }
            "notice" => {
                let message = ExecutorMessage { framework_id, executor_id, data };
                FromAgent { message: Some(from_agent::Message::ExecutorMessage(message)) }
                    .encode_to_vec()
            }
            _ => data.encode_to_vec(),
        })
    }

    fn typed(&self) -> Bytes {
        let byte =
            |at: usize| u8::from_str_radix(&self.typed[at..at + 2], 16).expect("hexadecimal");
        (0..self.typed.len()).step_by(2).map(byte).collect()
    }

    fn translate(&self, message: Bytes, from: Dialect, to: Dialect) -> Bytes {
        Bytes::from(match self.kind.as_str() {
            "order" => match from.decode_from_leader(message) {
                Ok(FromLeader::Order(order)) => to.encode_order(order),
                other => panic!("{other:?} is no order"),
            },
            "notice" => to.encode_to_leader(from.decode_to_leader(message).expect("valid")),
            "update" => {
                to.encode_update(from.decode_update(message).expect("valid").expect("known"))
            }
            _ => to.encode_reports(from.decode_reports(message).expect("valid")),
        })
    }
}

#[test]
fn each_sample_translates_to_its_other_form() {
    let samples: Vec<Sample> = serde_json::from_str(include_str!("samples.json")).expect("samples");
    for sample in samples {
        assert_eq!(
            sample.translate(sample.typed(), Dialect::Typed, Dialect::Legacy),
            sample.legacy()
        );
        assert_eq!(
            sample.translate(sample.legacy(), Dialect::Legacy, Dialect::Typed),
            sample.typed()
        );
    }
}
