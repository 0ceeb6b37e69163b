//! An emulated v1 scheduler that uses JSON.

use std::collections::VecDeque;

use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::{Value, json};

use super::DEADLINE;
use super::http::{HttpResponse, open, post, request, send};

/// A subscribed framework.
pub(crate) struct Scheduler {
    pub(crate) address: String,
    pub(crate) stream_id: String,
    pub(crate) framework_id: String,
    /// The `Authorization` header, if any.
    authorization: Option<&'static str>,
    body: Incoming,
    skipped: VecDeque<Value>,
}

/// Builds a `FrameworkInfo` with one role and the usual capabilities.
pub(crate) fn info(name: &str) -> Value {
    json!({"user": "nobody", "name": name, "roles": ["test"], "failover_timeout": 60.0,
        "capabilities": [{"type": "MULTI_ROLE"}, {"type": "PARTITION_AWARE"},
            {"type": "RESERVATION_REFINEMENT"}]})
}

impl Scheduler {
    /// Subscribes, and waits for SUBSCRIBED.
    pub(crate) async fn subscribe(address: &str, info: Value) -> Self {
        Self::try_subscribe(address, info).await.subscribed().await
    }

    /// Waits for SUBSCRIBED.
    pub(crate) async fn subscribed(self) -> Self {
        let mut scheduler = self;
        let event = scheduler.next().await.expect("an event");
        assert_eq!(event["type"], "SUBSCRIBED", "{event}");
        let id = &event["subscribed"]["framework_id"]["value"];
        scheduler.framework_id = id.as_str().expect("an id").to_owned();
        let event = scheduler.next().await.expect("an event");
        assert_eq!(event["type"], "HEARTBEAT", "{event}");
        scheduler
    }

    /// Opens an operator's stream of events.
    pub(crate) async fn watch(address: &str) -> Self {
        Self::watch_with(address, &[]).await
    }

    /// Opens an operator's event stream after a position.
    pub(crate) async fn watch_after(address: &str, position: &str) -> Self {
        let wait = ("mesolith-wait", "30secs");
        Self::watch_with(address, &[("mesolith-after", position), wait]).await
    }

    async fn watch_with(address: &str, headers: &[(&str, &str)]) -> Self {
        let headers = [&[("content-type", "application/json")], headers].concat();
        let request = request("POST", "/api/v1", &headers, r#"{"type":"SUBSCRIBE"}"#);
        let response = open(address, request).await.expect("a response");
        assert_eq!(response.status(), 200);
        Self {
            address: address.to_owned(),
            stream_id: String::new(),
            framework_id: String::new(),
            authorization: None,
            body: response.into_body(),
            skipped: VecDeque::new(),
        }
    }

    /// Sends SUBSCRIBE, and returns the stream without checking its first event.
    pub(crate) async fn try_subscribe(address: &str, info: Value) -> Self {
        Self::subscribe_as(None, address, info).await
    }

    /// Like [`Self::try_subscribe`], with an `Authorization` header.
    pub(crate) async fn subscribe_as(
        authorization: Option<&'static str>,
        address: &str,
        info: Value,
    ) -> Self {
        let mut call = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}});
        if let Some(id) = info.get("id") {
            call["framework_id"] = id.clone();
        }
        let mut headers =
            vec![("content-type", "application/json"), ("accept", "application/json")];
        headers.extend(authorization.map(|it| ("authorization", it)));
        let request = request("POST", "/api/v1/scheduler", &headers, call.to_string());
        let response = open(address, request).await.expect("a response");
        assert_eq!(response.status(), 200);
        let stream_id = response.headers()["mesos-stream-id"].to_str().expect("text").to_owned();
        Self {
            address: address.to_owned(),
            stream_id,
            framework_id: String::new(),
            authorization,
            body: response.into_body(),
            skipped: VecDeque::new(),
        }
    }

    /// Returns the next event, or `None` at the end of the stream. One chunk is exactly one record.
    pub(crate) async fn next(&mut self) -> Option<Value> {
        if let Some(skipped) = self.skipped.pop_front() {
            return Some(skipped);
        }
        self.read().await
    }

    /// A chunk may span several frames, but no frame spans two chunks.
    async fn read(&mut self) -> Option<Value> {
        let mut chunk = Vec::new();
        loop {
            let frame = tokio::time::timeout(DEADLINE, self.body.frame()).await;
            chunk.extend(frame.expect("an event in time")?.ok()?.into_data().expect("data"));
            let Some(end) = chunk.iter().position(|byte| *byte == b'\n') else { continue };
            let length: usize =
                std::str::from_utf8(&chunk[..end]).expect("text").parse().expect("digits");
            let record = &chunk[end + 1..];
            if record.len() >= length {
                assert_eq!(record.len(), length, "a chunk is a record");
                return Some(serde_json::from_slice(record).expect("JSON"));
            }
        }
    }

    /// Returns the next event of this type, and buffers the others.
    pub(crate) async fn expect(&mut self, r#type: &str) -> Value {
        let kept = self.skipped.iter().position(|event| event["type"] == r#type);
        if let Some(event) = kept.and_then(|at| self.skipped.remove(at)) {
            return event;
        }
        loop {
            let event =
                self.read().await.unwrap_or_else(|| panic!("the stream ended before {type}"));
            if event["type"] == r#type {
                return event;
            }
            self.skipped.push_back(event);
        }
    }

    /// Returns the next status update.
    pub(crate) async fn update(&mut self) -> Value {
        self.expect("UPDATE").await["update"]["status"].take()
    }

    /// Returns the next offer.
    pub(crate) async fn offer(&mut self) -> Value {
        self.expect("OFFERS").await["offers"]["offers"][0].take()
    }

    /// Makes a call over this stream.
    pub(crate) async fn call(&self, mut call: Value) -> HttpResponse {
        call["framework_id"] = json!({"value": self.framework_id});
        let mut headers = vec![
            ("content-type", "application/json"),
            ("mesos-stream-id", self.stream_id.as_str()),
        ];
        headers.extend(self.authorization.map(|it| ("authorization", it)));
        send(&self.address, request("POST", "/api/v1/scheduler", &headers, call.to_string())).await
    }

    /// Makes a call that must be accepted.
    pub(crate) async fn accepted(&self, call: Value) {
        let response = self.call(call.clone()).await;
        assert_eq!((response.status, response.text().as_str()), (202, ""), "{call}");
    }

    /// Launches a task on an offer.
    pub(crate) async fn launch(&self, offer: &Value, task: &str) {
        let task = json!({"name": task, "task_id": {"value": task}, "agent_id": offer["agent_id"],
            "command": {"value": "true"}, "resources": [
                {"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}},
                {"name": "mem", "type": "SCALAR", "scalar": {"value": 64}}]});
        let launch = json!({"type": "LAUNCH", "launch": {"task_infos": [task]}});
        self.accepted(json!({"type": "ACCEPT", "accept": {"offer_ids": [offer["id"]],
            "operations": [launch], "filters": {"refuse_seconds": 0.0}}}))
            .await;
    }

    /// Acknowledges an update.
    pub(crate) async fn acknowledge(&self, status: &Value) {
        self.accepted(
            json!({"type": "ACKNOWLEDGE", "acknowledge": {"agent_id": status["agent_id"],
            "task_id": status["task_id"], "uuid": status["uuid"]}}),
        )
        .await;
    }
}

/// Sends an operator API call.
pub(crate) async fn operator(address: &str, call: &Value) -> HttpResponse {
    post(address, "/api/v1", &call.to_string()).await
}
