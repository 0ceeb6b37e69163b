//! `POST /port-forward?container=ID&port=N`: one TCP connection to a container. The request's body is sent to it, and
//! the response's body is what it returns. The end of a body closes that direction.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use agent_containers::checks::connect;
use agent_containers::containerizer::Containerizer;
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

use super::reply::{self, Reply};
use super::request::{Query, pending_body};
use crate::runtime::event_loop::SharedData;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const CHUNK_BYTES: usize = 64 << 10;

/// What a connection needs of the agent.
pub(super) struct Host<'a> {
    pub(super) data: &'a SharedData,
    pub(super) containerizer: &'a dyn Containerizer,
    pub(super) runtime_dir: PathBuf,
    pub(super) ip: IpAddr,
}

/// Forwards a connection, if `authorize` accepts the container's id.
pub(super) async fn handle(
    host: &Host<'_>,
    authorize: impl FnOnce(&str) -> Result<(), Box<Reply>>,
    request: Request<Incoming>,
) -> Reply {
    if request.method() != Method::POST {
        return reply::only_post(request.method());
    }
    let query = Query::of(&request);
    let (Some(id), Some(Ok(port))) =
        (query.get("container"), query.get("port").map(str::parse::<u16>))
    else {
        return reply::bad_request("Expected the parameters 'container' and 'port'");
    };
    if let Err(rejection) = authorize(id) {
        return *rejection;
    }
    let is_running = host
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
        timeout(CONNECT_TIMEOUT, open(host, id, port)).await.unwrap_or_else(|it| Err(it.into()));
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
async fn open(host: &Host<'_>, id: &str, port: u16) -> io::Result<TcpStream> {
    let network =
        block_in_place(|| RuntimeDirectory(host.runtime_dir.join(id)).read_spec())?.network;
    let others = if network.is_some() { addresses(host, id) } else { vec![host.ip] };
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
fn addresses(host: &Host<'_>, id: &str) -> Vec<IpAddr> {
    let networks = [id, container_id::outermost(id)].map(|it| host.containerizer.networks(it));
    let all = networks.iter().flatten().flat_map(|it| &it.ip_addresses);
    all.filter_map(|it| it.ip_address().parse().ok()).collect()
}
