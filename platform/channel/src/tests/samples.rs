//! Pins the encoding. Each sample in `samples.json` has the fields of a message, and the message in hexadecimal, which
//! was encoded by Google's protobuf library.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use task_orders::{Notice, Order};

use crate::{FromLeader, Reports, ToLeader, Update, codec};

#[derive(Deserialize)]
struct Sample {
    kind: String,
    fields: Map<String, Value>,
    encoded: String,
}

impl Sample {
    fn bytes(&self) -> Bytes {
        let byte =
            |at: usize| u8::from_str_radix(&self.encoded[at..at + 2], 16).expect("hexadecimal");
        (0..self.encoded.len()).step_by(2).map(byte).collect()
    }

    /// Decodes the message, and returns its fields and its new encoding.
    fn transcode(&self) -> (Value, Vec<u8>) {
        match self.kind.as_str() {
            "order" => match codec::decode_from_leader(self.bytes()) {
                Ok(FromLeader::Order(order)) => (order_fields(&order), codec::encode_order(order)),
                other => panic!("{other:?} is no order"),
            },
            "notice" => match codec::decode_to_leader(self.bytes()) {
                Ok(ToLeader::Notice(notice)) => {
                    (notice_fields(&notice), codec::encode_to_leader(ToLeader::Notice(notice)))
                }
                other => panic!("{other:?} is no notice"),
            },
            "update" => {
                let update = codec::decode_update(self.bytes()).expect("valid").expect("known");
                (update_fields(&update), codec::encode_update(update))
            }
            _ => {
                let reports = codec::decode_reports(self.bytes()).expect("valid");
                (report_fields(&reports), codec::encode_reports(reports))
            }
        }
    }
}

fn order_fields(order: &Order) -> Value {
    match order {
        Order::AssignSlots { framework, assignments } => {
            json!({"framework": framework, "assignments": assignments})
        }
        Order::RemoveJob { framework, removal } => {
            json!({"framework": framework, "removal": removal})
        }
        Order::Prepare { launch } => json!({"launch": launch.to_vec()}),
        Order::Replica(order) => json!({"replica": order}),
        Order::AdvanceVolume { advance } => json!({"advance": advance}),
        Order::AwaitMembers { count } => json!({"count": count}),
        Order::Observe { framework, task, inquiry } => {
            json!({"framework": framework, "task": task, "inquiry": inquiry})
        }
    }
}

fn notice_fields(notice: &Notice) -> Value {
    match notice {
        Notice::SlotsProgressed { framework, reports } => {
            json!({"framework": framework, "reports": reports})
        }
        Notice::Prepared { framework, verdict } => {
            json!({"framework": framework, "verdict": verdict})
        }
        Notice::DataUnclaimed { framework, data } => json!({"framework": framework, "data": data}),
        Notice::Observed { framework, task, observation } => {
            json!({"framework": framework, "task": task, "observation": observation})
        }
        Notice::Visited { visits } => json!({"visits": visits}),
        Notice::VolumesListed { volumes } => json!({"volumes": volumes}),
        Notice::HostStopping => json!({}),
    }
}

fn update_fields(Update { change, volume_orders, .. }: &Update) -> Value {
    json!({
        "index": change.index, "snapshot_for": change.snapshot_for, "set": change.set, "removed": change.removed,
        "started_probes": change.started_probes, "ended_probes": change.ended_probes, "volume_orders": volume_orders,
    })
}

fn report_fields(all: &Reports) -> Value {
    json!({
        "network": all.network, "findings": all.findings, "links": all.links, "ingress": all.ingress,
        "volumes": all.volumes, "memory": all.memory, "disk": all.disk, "log_shipping": all.log_shipping,
    })
}

#[test]
fn each_sample_decodes_to_its_fields_and_encodes_to_its_bytes() {
    let samples: Vec<Sample> = serde_json::from_str(include_str!("samples.json")).expect("samples");
    for sample in samples {
        let (mut fields, bytes) = sample.transcode();
        let fields = fields.as_object_mut().expect("an object");
        fields.retain(|_, value| !value.is_null());
        assert_eq!(*fields, sample.fields);
        assert_eq!(bytes, sample.bytes());
    }
}
