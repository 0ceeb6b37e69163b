//! One journal member as a process. It takes appends over gRPC, in the format of etcd's `Put`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::PathBuf;

use clap::Args;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use journal::testing::Counter;
use journal::{BoxFuture, Config, Journal, Leadership, Member, Outcome};
use master::testing::open_journal;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tonic::server::{Grpc, UnaryService};
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;

use super::etcd::{Empty, PutRequest};

#[derive(Debug, Args)]
pub(crate) struct JournalMember {
    node: u64,
    dir: PathBuf,
}

impl JournalMember {
    /// Prints its addresses, reads the founders from standard input, and serves until that closes.
    pub(crate) async fn run(self) {
        let ((peers, address), (clients, client_address)) = (listen().await, listen().await);
        let opened =
            open_journal(peers, Config::new(self.dir, self.node), Box::new(Counter::default()));
        let journal = Box::pin(opened).await.expect("a new journal opens");
        let member = Member { address, incarnation: journal.identity().incarnation };
        println!("{}", serde_json::json!([member, client_address]));
        let mut input = BufReader::new(tokio::io::stdin()).lines();
        let Ok(Some(founders)) = input.next_line().await else { return };
        let founders: BTreeMap<u64, Member> =
            serde_json::from_str(&founders).expect("the founders");
        journal.form(founders, "bench").await.expect("the quorum forms");
        tokio::spawn(serve(clients, journal));
        let _ = input.next_line().await;
    }
}

async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    (listener, address)
}

async fn serve(listener: TcpListener, journal: Journal) {
    while let Ok((stream, _)) = listener.accept().await {
        stream.set_nodelay(true).expect("a TCP socket");
        let journal = journal.clone();
        let service = service_fn(move |request: http::Request<Incoming>| {
            let put = Put(journal.clone());
            async move {
                Ok::<_, Infallible>(
                    Grpc::new(ProstCodec::<Empty, PutRequest>::default()).unary(put, request).await,
                )
            }
        });
        tokio::spawn(
            http2::Builder::new(TokioExecutor::new())
                .serve_connection(TokioIo::new(stream), service),
        );
    }
}

struct Put(Journal);

impl UnaryService<PutRequest> for Put {
    type Response = Empty;
    type Future = BoxFuture<'static, Result<Response<Empty>, Status>>;

    fn call(&mut self, request: Request<PutRequest>) -> Self::Future {
        let (sender, outcome) = oneshot::channel();
        if let Leadership::Leader { term } = *self.0.leadership().borrow() {
            self.0.propose(term, request.into_inner().value.into(), |outcome| {
                let _ = sender.send(outcome);
            });
        }
        Box::pin(async {
            match outcome.await {
                Ok(Outcome::Committed { .. }) => Ok(Response::new(Empty {})),
                other => Err(Status::unavailable(format!("not committed: {other:?}"))),
            }
        })
    }
}
