//! `POST /port-forward?container=ID&port=N`: one TCP connection to a container. The request's body is sent to it, and
//! the response's body is what it returns. The end of a body closes that direction.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use agent_containers::checks::connect;
use agent_model::container_id;
use agent_shim::runtime_directory::RuntimeDirectory;
use futures::StreamExt;
use http::{Method, Request, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::block_in_place;
use tokio::time::timeout;
use tokio_util::codec::{BytesCodec, FramedRead};

use super::Api;
use super::access::{Caller, ContainerAction};
use super::reply::{self, Reply};
use super::request::{Query, pending_body};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const CHUNK_BYTES: usize = 64 << 10;

/// Forwards a connection. That needs the permissions of a command in the container, which could open it too.
pub(super) async fn handle(api: &Api, caller: &Caller, request: Request<Incoming>) -> Reply {
    if request.method() != Method::POST {
        return reply::only_post(request.method());
    }
    let query = Query::of(&request);
    let (Some(id), Some(Ok(port))) =
        (query.get("container"), query.get("port").map(str::parse::<u16>))
    else {
        return reply::bad_request("Expected the parameters 'container' and 'port'");
    };
    let session = container_id::within(id, "port-forward");
    if let Err(rejection) = caller.check_use(api, &session, ContainerAction::Session(None)) {
        return *rejection;
    }
    let is_running = api
        .data
        .read()
        .state
        .executors
        .values()
        .any(|it| it.running_containers().iter().any(|it| it == id));
    if !is_running {
        return reply::text(StatusCode::CONFLICT, "The container is not running");
    }
    let opened =
        timeout(CONNECT_TIMEOUT, open(api, id, port)).await.unwrap_or_else(|it| Err(it.into()));
    let (received, mut sent) = match opened {
        Ok(stream) => stream.into_split(),
        Err(error) => {
            return reply::text(
                StatusCode::BAD_GATEWAY,
                format!("Cannot connect to port {port} of the task: {error}"),
            );
        }
    };
    pending_body(&request).received();
    let mut body = request.into_body();
    // Dropping the write half shuts it down.
    tokio::spawn(async move {
        while let Some(Ok(frame)) = body.frame().await {
            if sent.write_all(&frame.into_data().unwrap_or_default()).await.is_err() {
                break;
            }
        }
    });
    let chunks = FramedRead::with_capacity(received, BytesCodec::new(), CHUNK_BYTES);
    let frames = chunks.map(|chunk| chunk.map(|it| Frame::data(it.freeze())));
    reply::stream("application/octet-stream", UnsyncBoxBody::new(StreamBody::new(frames)))
}

/// Connects in the container's network namespace: to the loopback interface, or else to the container's own address.
async fn open(api: &Api, id: &str, port: u16) -> io::Result<TcpStream> {
    let network =
        block_in_place(|| RuntimeDirectory(api.config.runtime_dir().join(id)).read_spec())?.network;
    let others = if network.is_some() { addresses(api, id) } else { vec![api.address.ip()] };
    let mut result =
        connect(network.clone(), SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port)).await;
    for address in [Ipv6Addr::LOCALHOST.into()].into_iter().chain(others) {
        if result.is_err() {
            result = connect(network.clone(), SocketAddr::new(address, port)).await.or(result);
        }
    }
    let stream = result?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Returns the addresses of a container, or of the pod that it belongs to.
fn addresses(api: &Api, id: &str) -> Vec<IpAddr> {
    let networks = [id, container_id::outermost(id)].map(|it| api.containerizer.networks(it));
    let all = networks.iter().flatten().flat_map(|it| &it.ip_addresses);
    all.filter_map(|it| it.ip_address().parse().ok()).collect()
}
