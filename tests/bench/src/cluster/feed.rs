//! What an emulated agent serves besides its session: a feed with the reports of an idle host, and empty logs and samples.

use std::sync::LazyLock;

use agent_channel::rpc::{Encoded, TOKEN_HEADER, open_feed};
use agent_channel::{Clock, Reports, codec};
use axum::Router;
use futures::{StreamExt, stream};
use host_record::{DataPath, Record};
use protocol::rpc;
use tonic::Request;
use tonic::metadata::MetadataMap;

/// Opens the feed of a session. The result receives its updates.
pub(crate) async fn open(
    channel: rpc::Channel,
    session: &MetadataMap,
) -> impl Future<Output = ()> + use<> {
    let readings = stream::repeat(()).then(|()| async {
        tokio::time::sleep(Clock::INTERVAL).await;
        reading()
    });
    let reports = stream::iter([idle_host()]).chain(readings).map(codec::encode_reports);
    let mut request = Request::<Encoded>::new(Box::pin(reports));
    request
        .metadata_mut()
        .insert(TOKEN_HEADER, session.get(TOKEN_HEADER).expect("a token").clone());
    // A leader that is killed meanwhile ends the session too.
    let updates = open_feed(channel, request).await.map(tonic::Response::into_inner);
    async move {
        let Ok(mut updates) = updates else { return };
        while let Ok(Some(_)) = updates.message().await {}
    }
}

fn reading() -> Reports {
    Reports { clock: Some(Clock::read()), ..Reports::default() }
}

#[expect(
    clippy::default_trait_access,
    reason = "the types are in other crates that nothing else here needs"
)]
fn idle_host() -> Reports {
    let tools =
        ["ip", "nft", "restic", "rsync", "wg"].map(|it| (it.to_owned(), "1.0.0".to_owned()));
    let disk = DataPath {
        path: "/var/lib/mesolith".into(),
        size_mb: 500_000,
        free_mb: 400_000,
        ..DataPath::default()
    };
    let record = Record {
        architecture: "amd64".into(),
        kernel: "6.12.0-amd64".into(),
        tools: tools.into(),
        memory_mb: 65_536,
        ports: vec![22, 5051],
        data_paths: vec![disk],
        ..Record::default()
    };
    Reports {
        host: Some(record),
        network: Some(Default::default()),
        volumes: Some(Default::default()),
        leases: Some(Default::default()),
        kept: Some(Default::default()),
        memory: Some(Default::default()),
        disk: Some(Default::default()),
        load: Some(Default::default()),
        excesses: Some(Default::default()),
        memory_shortage: Some(Default::default()),
        disk_shortage: Some(Default::default()),
        ..reading()
    }
}

/// Returns the port of the HTTP server that all emulated agents share.
pub(crate) fn http_port() -> u16 {
    static PORT: LazyLock<u16> = LazyLock::new(|| {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("bound").port();
        listener.set_nonblocking(true).expect("a socket");
        let listener = tokio::net::TcpListener::from_std(listener).expect("a runtime");
        let routes = Router::new().fallback(async || "{}");
        tokio::spawn(axum::serve(listener, routes).into_future());
        port
    });
    *PORT
}
