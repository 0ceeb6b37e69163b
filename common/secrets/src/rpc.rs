//! The gRPC service, which an agent calls on the connection of its session.

use bytes::Bytes;
use protocol::rpc::{Channel, MAX_AGENT_MESSAGE_BYTES};
use tonic::codegen::{Body, StdError, http};
use tonic::server::UnaryService;
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

/// The path of the service's only method.
pub const PATH: &str = "/mesolith.agents.Secrets/Fetch";
/// The maximum size of a request, which can list the digests of a directory.
const REQUEST_BYTES_MAX: usize = 256 << 10;

/// Requests one reference of a task.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Fetch {
    /// The token of the agent's session, which identifies the agent.
    #[prost(string, tag = "1")]
    pub token: String,
    #[prost(string, tag = "2")]
    pub framework_id: String,
    #[prost(string, tag = "3")]
    pub task_id: String,
    /// The name of a [`Reference`](task_launch::Reference).
    #[prost(string, tag = "4")]
    pub reference: String,
    /// The digests of the mount's files whose content the agent lacks.
    #[prost(string, repeated, tag = "5")]
    pub wanted: Vec<String>,
    /// Reports that the agent has a `--secret-resolver`, instead of requesting anything.
    #[prost(bool, tag = "6")]
    pub announces_resolver: bool,
    /// Always set: a leader of the previous release sends [`Fetched::layout`] only if it is.
    #[prost(bool, tag = "7")]
    pub reads_trees: bool,
}

/// What a reference stands for.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct Fetched {
    /// If false, there is exactly one entry.
    #[prost(bool, tag = "1")]
    pub is_directory: bool,
    #[prost(message, repeated, tag = "2")]
    pub entries: Vec<Entry>,
    /// Set if the entries have metadata, or the mount has a subpath.
    #[prost(message, optional, tag = "3")]
    pub layout: Option<Layout>,
}

/// How a tree of files is mounted.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Layout {
    #[prost(bool, tag = "1")]
    pub is_writable: bool,
    /// The part of a group volume that is mounted.
    #[prost(string, optional, tag = "2")]
    pub subpath: Option<String>,
    /// Identifies the client's directory that a group volume's files come from.
    #[prost(string, tag = "3")]
    pub checkout: String,
    /// The patterns of the missing files that the merge deletes, whichever upload had them.
    #[prost(string, repeated, tag = "4")]
    pub prunes: Vec<String>,
}

/// A secret or a file.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct Entry {
    /// Relative to the directory, and empty without one.
    #[prost(string, tag = "1")]
    pub path: String,
    #[prost(uint32, tag = "2")]
    pub mode: u32,
    /// Empty for a secret, a directory and a symlink.
    #[prost(string, tag = "3")]
    pub digest: String,
    /// Unset only for a regular file that was not wanted.
    #[prost(bytes = "bytes", optional, tag = "4")]
    pub content: Option<Bytes>,
    #[prost(uint32, tag = "5")]
    pub uid: u32,
    #[prost(uint32, tag = "6")]
    pub gid: u32,
    /// In seconds since 1970.
    #[prost(uint32, tag = "7")]
    pub mtime: u32,
    /// The target of a symlink.
    #[prost(string, optional, tag = "8")]
    pub link: Option<String>,
}

impl std::fmt::Debug for Fetched {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(&self.entries).finish()
    }
}

impl std::fmt::Debug for Entry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Entry").field("path", &self.path).finish_non_exhaustive()
    }
}

/// Serves one call.
pub async fn serve<B>(
    service: impl UnaryService<Fetch, Response = Fetched>,
    request: http::Request<B>,
) -> http::Response<tonic::body::Body>
where
    B: Body + Send + 'static,
    B::Error: Into<StdError> + Send,
{
    let server = tonic::server::Grpc::new(ProstCodec::<Fetched, Fetch>::default());
    server.max_decoding_message_size(REQUEST_BYTES_MAX).unary(service, request).await
}

pub(crate) async fn call(channel: Channel, request: Fetch) -> Result<Fetched, Status> {
    let mut client =
        tonic::client::Grpc::new(channel).max_decoding_message_size(MAX_AGENT_MESSAGE_BYTES);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let path = http::uri::PathAndQuery::from_static(PATH);
    let codec = ProstCodec::<Fetch, Fetched>::default();
    client.unary(Request::new(request), path, codec).await.map(tonic::Response::into_inner)
}
