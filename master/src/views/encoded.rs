//! Assembles the large operator API responses from cached elements. The result equals the encoding
//! of the messages in [`super::response`].

use std::any::Any;
use std::sync::Arc;

use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, message};
use protocol::media::ContentType;
use protocol::redact::redacted;
use protocol::v1::master::response::Type;
use protocol::v1::master::{Response, event};
use serde::Serialize;
use statemachine::framework::Framework;
use statemachine::task::Task;
use statemachine::{FrameworkId, State};

use super::cache::{Format, Renderer};
use super::document::Document;
use super::selection::TaskFilter;
use super::{
    active_executors, json, operator, partition_tasks, recovered_agents, registered_agents,
    response,
};
use crate::wire::convert::task;

/// A field's protobuf number and JSON name.
type Field = (u32, &'static str);

const TASKS: Field = (2, "tasks");
const COMPLETED_TASKS: Field = (3, "completed_tasks");
const UNREACHABLE_TASKS: Field = (5, "unreachable_tasks");
const EXECUTORS: Field = (1, "executors");
const AGENTS: Field = (1, "agents");
const RECOVERED_AGENTS: Field = (2, "recovered_agents");

/// Encodes responses for one state.
#[derive(Debug)]
pub(crate) struct ResponseEncoder<'a> {
    pub(crate) state: &'a State,
    pub(crate) renderer: &'a Renderer<'a>,
    pub(crate) encoding: ContentType,
}

impl ResponseEncoder<'_> {
    pub(crate) fn get_state(&self) -> Document {
        self.response(Type::GetState, (9, "get_state"), self.state())
    }

    pub(crate) fn get_agents(&self) -> Document {
        self.response(Type::GetAgents, (10, "get_agents"), self.agents())
    }

    pub(crate) fn get_frameworks(&self) -> Document {
        self.response(Type::GetFrameworks, (11, "get_frameworks"), self.frameworks())
    }

    pub(crate) fn get_executors(&self) -> Document {
        self.response(Type::GetExecutors, (12, "get_executors"), self.executors())
    }

    /// Encodes the selected tasks. A filter bypasses the cache, whose lists the selection would replace.
    pub(crate) fn get_tasks(&self, filter: &TaskFilter, has_completed: bool) -> Document {
        let selected = if *filter == TaskFilter::default() {
            self.tasks(has_completed)
        } else {
            self.encoding.encode(&response::tasks(self.state, filter, has_completed)).into()
        };
        self.response(Type::GetTasks, (13, "get_tasks"), selected)
    }

    /// Encodes the agents of a narrowed state, bypassing the cache.
    pub(crate) fn get_selected_agents(&self) -> Document {
        let selected = self.encoding.encode(&response::agents(self.state));
        self.response(Type::GetAgents, (10, "get_agents"), selected.into())
    }

    /// Encodes the frameworks without their offers and resources.
    pub(crate) fn get_brief_frameworks(&self) -> Document {
        let brief =
            self.encoding.encode(&response::frameworks_with(self.state, response::framework_alone));
        self.response(Type::GetFrameworks, (11, "get_frameworks"), brief.into())
    }

    /// Encodes the first event of an operator's stream.
    pub(crate) fn subscribed(&self, heartbeat_seconds: f64) -> Document {
        let body = event::Subscribed {
            get_state: None,
            heartbeat_interval_seconds: Some(heartbeat_seconds),
        };
        let body = self.nest(self.encoding.encode(&body).into(), (1, "get_state"), self.state());
        let event = self.encoding.encode(&operator::of_type(event::Type::Subscribed));
        self.nest(event.into(), (2, "subscribed"), body)
    }

    fn response(&self, r#type: Type, field: Field, body: Document) -> Document {
        let response = Response { r#type: Some(r#type as i32), ..Response::default() };
        self.nest(self.encoding.encode(&response).into(), field, body)
    }

    fn state(&self) -> Document {
        let state = self.nest(self.lists([]), (1, "get_tasks"), self.tasks(true));
        let state = self.nest(state, (2, "get_executors"), self.executors());
        let state = self.nest(state, (3, "get_frameworks"), self.frameworks());
        self.nest(state, (4, "get_agents"), self.agents())
    }

    fn tasks(&self, has_completed: bool) -> Document {
        let state = self.state;
        let list = |field, framework: &Framework, tasks: Vec<&Arc<Task>>| {
            self.elements(field, Some(framework.id), tasks, |it| {
                redacted(task::write(state, framework, it))
            })
        };
        let (active, unreachable) = state
            .frameworks
            .values()
            .map(|framework| {
                let (active, unreachable) = partition_tasks(state, framework);
                (list(TASKS, framework, active), list(UNREACHABLE_TASKS, framework, unreachable))
            })
            .unzip();
        let all = state
            .frameworks
            .values()
            .chain(state.completed_frameworks.iter().map(|it| &it.framework));
        let completed = all
            .filter(|_| has_completed)
            .map(|it| list(COMPLETED_TASKS, it, it.completed.iter().collect()))
            .collect();
        self.lists([
            (TASKS, active),
            (UNREACHABLE_TASKS, unreachable),
            (COMPLETED_TASKS, completed),
        ])
    }

    fn executors(&self) -> Document {
        let state = self.state;
        let executors = self
            .elements(EXECUTORS, None, active_executors(state), |it| response::executor(state, it));
        self.lists([(EXECUTORS, vec![executors])])
    }

    fn frameworks(&self) -> Document {
        self.encoding.encode(&response::frameworks(self.state)).into()
    }

    fn agents(&self) -> Document {
        let state = self.state;
        let registered =
            self.elements(AGENTS, None, registered_agents(state), |it| response::agent(state, it));
        let recovered = self.elements(RECOVERED_AGENTS, None, recovered_agents(state), |it| {
            response::agent_info(state, it)
        });
        self.lists([(AGENTS, vec![registered]), (RECOVERED_AGENTS, vec![recovered])])
    }

    /// Renders elements of a repeated field.
    fn elements<'a, T: Any + Send + Sync, M: Message + Serialize>(
        &self,
        (number, name): Field,
        framework: Option<FrameworkId>,
        objects: impl IntoIterator<Item = &'a Arc<T>>,
        convert: impl Fn(&T) -> M,
    ) -> Document {
        let id = (Format::V1(self.encoding), name, framework);
        self.renderer.list(id, objects, |object, output| match self.encoding {
            ContentType::Json => json::append(output, &convert(object)),
            ContentType::Protobuf => message::encode(number, &convert(object), output),
        })
    }

    /// Builds a message that has only repeated fields.
    fn lists<const N: usize>(&self, fields: [(Field, Vec<Document>); N]) -> Document {
        let fields = fields.into_iter();
        match self.encoding {
            ContentType::Json => fields
                .fold(Document::empty_object(), |object, ((_, name), parts)| {
                    object.with(name, Document::array(parts))
                }),
            ContentType::Protobuf => Document::join(b"", fields.flat_map(|(_, parts)| parts)),
        }
    }

    /// Adds a message as a field of another.
    fn nest(&self, mut parent: Document, (number, name): Field, child: Document) -> Document {
        if self.encoding == ContentType::Json {
            return parent.with(name, child);
        }
        let mut header = Vec::new();
        encode_key(number, WireType::LengthDelimited, &mut header);
        encode_varint(child.size() as u64, &mut header);
        parent.append(child.enclose(&header, b""));
        parent
    }
}
