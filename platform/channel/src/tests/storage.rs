//! Tests that no order reaches the agent's disk or stays there.

use std::path::Path;
use std::time::Duration;

use backup::orders::Order;
use network::feed::{FILE, View};

use super::{DIALECTS, deliver};
use crate::{Feed, Update};

const CONFIGURATION: &str = r#"{"index":3,"agent":"7","table":{"key":1}}"#;

/// Runs `saving` until the file differs from `before`, and returns its content.
async fn saved(
    path: &Path,
    before: &str,
    saving: impl Future<Output = ()> + Send + 'static,
) -> String {
    tokio::spawn(saving);
    let read = || std::fs::read_to_string(path).unwrap_or_default();
    let changed = async {
        while read() == before {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), changed).await.expect("the file is written");
    read()
}

#[tokio::test]
async fn the_file_has_only_the_configuration() {
    for dialect in DIALECTS {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join(FILE);
        let (feed, saving) = Feed::open(path.clone());
        let view: View = serde_json::from_str(CONFIGURATION).expect("a view");
        let order = Order::Serve { volumes: Vec::new(), ticket: "secret".into() };
        let volume_orders = Some([("a".into(), order)].into());
        feed.receive(deliver(
            dialect,
            Update { change: view.change_since(None), volume_orders, lease_orders: None },
        ));
        assert!(feed.volume_orders().borrow().is_some());
        assert_eq!(saved(&path, "", saving).await, CONFIGURATION);
    }
}

#[tokio::test]
async fn orders_that_an_older_agent_stored_are_deleted_without_a_leader() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join(FILE);
    let stored = r#"{"index":3,"agent":"7","table":{"key":1,"volume-orders":{"a":{"Serve":{"volumes":[],"ticket":"secret"}}}}}"#;
    std::fs::write(&path, stored).expect("it is written");
    let (feed, saving) = Feed::open(path.clone());
    assert_eq!(saved(&path, stored, saving).await, CONFIGURATION);
    assert_eq!(*feed.volume_orders().borrow(), None);
}
