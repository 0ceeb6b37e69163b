//! `POST /api/v1`: the agent's operator API.

use agent_model::error_text::error_chain;
use futures::future::OptionFuture;
use http::header::HeaderValue;
use http::{Request, StatusCode};
use hyper::body::Incoming;
use protocol::access::Action;
use protocol::agents::Draining;
use protocol::files::FILE;
use protocol::media::ContentType;
use protocol::redact::redacted;
use protocol::v1::agent::call::{self, GetContainers};
use protocol::v1::agent::{Call, Response, response};
use protocol::{build_info, v1};
use protocol_server::logging;
use tokio::task::block_in_place;

use super::access::Caller;
use super::reply::{self, Reply};
use super::request::{self, Streams};
use super::views::{self, ContainerFilter};
use super::{Api, VIEWS, attach, containers, files, metrics};

pub(super) async fn handle(api: &Api, caller: &Caller, request: Request<Incoming>) -> Reply {
    match request::record_type(&request) {
        Some(Ok(record_as)) => return attach::input(api, caller, request, record_as).await,
        Some(Err(rejection)) => return *rejection,
        None => {}
    }
    let mut posted = match request::read_call::<Call>(request, Streams::Some).await {
        Ok(posted) => posted,
        Err(rejection) => return *rejection,
    };
    let kind = match validate(&posted.call) {
        Ok(kind) => kind,
        Err(problem) => {
            let message = format!("Failed to validate agent::Call: {problem}");
            return reply::bad_request(message);
        }
    };
    if let Some(reply) = containers::handle(api, caller, kind, &mut posted).await {
        return reply;
    }
    if posted.records_as.is_some() {
        let message = "This call does not support a streaming response";
        return reply::text(StatusCode::NOT_ACCEPTABLE, message);
    }
    // Drop the other fields, since the request may have to wait.
    posted.call = Call {
        get_containers: posted.call.get_containers,
        list_files: posted.call.list_files,
        read_file: posted.call.read_file,
        prune_images: posted.call.prune_images,
        set_logging_level: posted.call.set_logging_level,
        ..Call::default()
    };
    let checked = match kind {
        call::Type::PruneImages => caller.check(Action::PruneImages, None),
        call::Type::GetFlags => caller.check(Action::ViewFlags, None),
        call::Type::SetLoggingLevel => caller.check(Action::SetLogLevel, None),
        _ => caller.rights().map(|_| ()),
    };
    if let Err(rejection) = checked {
        return *rejection;
    }
    if let (call::Type::SetLoggingLevel, Some(set)) = (kind, posted.call.set_logging_level) {
        let result = logging::set_level(set.level, set.duration.nanoseconds);
        return result.map_or_else(reply::bad_request, |()| reply::empty());
    }
    if kind == call::Type::PruneImages {
        return prune_images(api, &posted.call).await;
    }
    if let (call::Type::ReadFile, Some(read)) = (kind, &posted.call.read_file) {
        return read_file(api, caller, read, posted.response_type).await;
    }
    let _permit = OptionFuture::from(is_view(kind).then(|| VIEWS.acquire())).await;
    match build_response(api, caller, kind, &posted.call).await {
        Ok(response) => {
            let encoded = block_in_place(|| posted.response_type.encode(&redacted(response)));
            reply::message(posted.response_type, encoded)
        }
        Err(rejection) => *rejection,
    }
}

/// Returns the call's type if the call has the field that the type requires.
fn validate(call: &Call) -> Result<call::Type, String> {
    use call::Type as T;
    let missing = |name: &str| Err(format!("Expecting '{name}' to be present"));
    let Some(kind) = call.r#type.and_then(|kind| T::try_from(kind).ok()) else {
        return missing("type");
    };
    match kind {
        T::GetMetrics if call.get_metrics.is_none() => missing("get_metrics"),
        T::SetLoggingLevel if call.set_logging_level.is_none() => missing("set_logging_level"),
        T::ListFiles if call.list_files.is_none() => missing("list_files"),
        T::ReadFile if call.read_file.is_none() => missing("read_file"),
        _ => Ok(kind),
    }
}

/// Returns whether the response is built from the agent's entire state.
fn is_view(kind: call::Type) -> bool {
    use call::Type as T;
    matches!(
        kind,
        T::GetState
            | T::GetTasks
            | T::GetExecutors
            | T::GetFrameworks
            | T::GetContainers
            | T::GetAgent
    )
}

async fn build_response(
    api: &Api,
    caller: &Caller,
    kind: call::Type,
    call: &Call,
) -> Result<Response, Box<Reply>> {
    use call::Type as T;
    use response::Type as R;
    let mut response = Response::default();
    let response_type = match kind {
        T::GetHealth => {
            response.get_health = Some(response::GetHealth { healthy: true });
            R::GetHealth
        }
        T::GetFlags => {
            let flags = api.config.list().into_iter();
            let flags = flags.map(|(name, value)| v1::Flag { name, value: Some(value) });
            response.get_flags = Some(response::GetFlags { flags: flags.collect() });
            R::GetFlags
        }
        T::GetVersion => {
            response.get_version =
                Some(response::GetVersion { version_info: build_info::version() });
            R::GetVersion
        }
        T::GetMetrics => {
            let metrics = metrics::all(api);
            let metrics = metrics
                .values()
                .map(|(name, value)| v1::Metric { name: name.to_owned(), value: Some(value) });
            response.get_metrics = Some(response::GetMetrics { metrics: metrics.collect() });
            R::GetMetrics
        }
        T::GetLoggingLevel => {
            let level = logging::level();
            response.get_logging_level = Some(response::GetLoggingLevel { level });
            R::GetLoggingLevel
        }
        T::ListFiles => {
            let path = call.list_files.as_ref().map_or("", |call| &call.path);
            let file_infos = files::list(api, caller, path)
                .await
                .map_err(|error| Box::new(files::error_reply(&error)))?;
            response.list_files = Some(response::ListFiles { file_infos });
            R::ListFiles
        }
        T::GetContainers => {
            response.get_containers =
                views::get_containers(api, caller, container_filter(call)).await;
            R::GetContainers
        }
        T::GetState | T::GetTasks | T::GetExecutors | T::GetFrameworks | T::GetAgent => {
            return block_in_place(|| state_response(api, caller, kind));
        }
        T::GetOperations => {
            response.get_operations = Some(response::GetOperations::default());
            R::GetOperations
        }
        T::GetResourceProviders => {
            response.get_resource_providers = Some(response::GetResourceProviders::default());
            R::GetResourceProviders
        }
        T::AttachContainerInput => {
            let message = "Expecting 'Content-Type' to be application/recordio for \
                           ATTACH_CONTAINER_INPUT call";
            return Err(Box::new(reply::text(StatusCode::UNSUPPORTED_MEDIA_TYPE, message)));
        }
        _ => return Err(Box::new(reply::not_implemented())),
    };
    response.r#type = Some(response_type.into());
    Ok(response)
}

async fn prune_images(api: &Api, call: &Call) -> Reply {
    let excluded = call.prune_images.iter().flat_map(|prune| &prune.excluded_images);
    let excluded =
        excluded.filter_map(|image| image.docker.as_ref()).map(|docker| docker.name.clone());
    match api.containerizer.prune_images(excluded.collect()).await {
        Ok(()) => reply::empty(),
        Err(error) => reply::text(StatusCode::INTERNAL_SERVER_ERROR, error_chain(&error)),
    }
}

fn container_filter(call: &Call) -> ContainerFilter {
    let options = call.get_containers.as_ref();
    ContainerFilter {
        nested: options.is_some_and(GetContainers::show_nested),
        standalone: options.is_some_and(GetContainers::show_standalone),
    }
}

/// Builds the responses that come from the agent's state.
fn state_response(api: &Api, caller: &Caller, kind: call::Type) -> Result<Response, Box<Reply>> {
    use call::Type as T;
    use response::Type as R;
    let data = caller.visible_state(api)?;
    let tasks = || Some(views::get_tasks(&data));
    let executors = || Some(views::get_executors(&data));
    let frameworks = || Some(views::get_frameworks(&data));
    let mut response = Response::default();
    let response_type = match kind {
        T::GetTasks => {
            response.get_tasks = tasks();
            R::GetTasks
        }
        T::GetExecutors => {
            response.get_executors = executors();
            R::GetExecutors
        }
        T::GetFrameworks => {
            response.get_frameworks = frameworks();
            R::GetFrameworks
        }
        T::GetAgent => {
            let mut info = data.state.info.as_ref().map_or_default(|info| info.0.clone());
            info.id = data.state.identity.as_ref().map(|it| it.agent_id.as_str().into());
            let Draining { config: drain_config, started } = data.live.draining;
            response.get_agent = Some(response::GetAgent {
                agent_info: Some(info),
                drain_config,
                estimated_drain_start_time: started,
            });
            R::GetAgent
        }
        _ => {
            response.get_state = Some(response::GetState {
                get_tasks: tasks(),
                get_executors: executors(),
                get_frameworks: frameworks(),
            });
            R::GetState
        }
    };
    response.r#type = Some(response_type.into());
    Ok(response)
}

async fn read_file(
    api: &Api,
    caller: &Caller,
    read: &call::ReadFile,
    response_type: ContentType,
) -> Reply {
    let part = match files::read_part(api, caller, &read.path, read.offset, read.length).await {
        Ok(part) => part,
        Err(error) => return files::error_reply(&error),
    };
    let response = Response {
        r#type: Some(response::Type::ReadFile.into()),
        read_file: Some(response::ReadFile { size: part.size, data: part.data }),
        ..Response::default()
    };
    let mut reply = reply::message(response_type, response_type.encode(&response));
    if let Ok(file) = HeaderValue::from_str(&part.file) {
        reply.headers_mut().insert(FILE, file);
    }
    reply
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn empty_arrays_are_shown_where_mesos_shows_them() {
        let response = Response {
            r#type: Some(response::Type::GetState.into()),
            get_state: Some(response::GetState {
                get_tasks: Some(response::GetTasks::default()),
                get_executors: Some(response::GetExecutors::default()),
                get_frameworks: Some(response::GetFrameworks::default()),
            }),
            ..Default::default()
        };
        let text = ContentType::Json.encode(&response);
        let shown: Value = serde_json::from_slice(&text).expect("JSON");
        let golden = include_str!("../../tests/golden/idle-GET_STATE.body");
        assert_eq!(shown, serde_json::from_str::<Value>(golden).expect("JSON"));
    }

    #[test]
    fn calls_require_the_field_of_their_type() {
        let call = |kind: call::Type| Call { r#type: Some(kind.into()), ..Call::default() };
        assert!(validate(&call(call::Type::GetMetrics)).is_err());
        assert!(validate(&call(call::Type::ReadFile)).is_err());
        assert!(validate(&call(call::Type::GetContainers)).is_ok());
        assert!(validate(&Call::default()).is_err());
    }
}
