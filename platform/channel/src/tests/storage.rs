//! Tests the file of the view: what it holds, what it costs, and that no order or former secret stays there.

use std::path::Path;
use std::time::Duration;

use backup::orders::Order;
use durable_file::ChangeLog;
use ingress::config::{Certificate, Entry, Route, Service};
use network::feed::{FILE, View};

use super::deliver;
use crate::view_file::StoredView;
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
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join(FILE);
    let (feed, saving) = Feed::open(path.clone());
    let view: View = serde_json::from_str(CONFIGURATION).expect("a view");
    let order = Order::Serve { volumes: Vec::new(), ticket: "secret".into() };
    let volume_orders = Some([("a".into(), order)].into());
    feed.receive(deliver(Update {
        change: view.change_since(None),
        volume_orders,
        lease_orders: None,
    }));
    assert!(feed.volume_orders().borrow().is_some());
    assert_eq!(saved(&path, "", saving).await, CONFIGURATION);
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

fn service(host: &str) -> Entry {
    let routes = vec![Route { host: host.into(), ..Route::default() }];
    Entry::Service(Service { id: "/web".into(), routes })
}

#[test]
fn changes_are_appended() -> std::io::Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join(FILE);
    std::fs::write(&path, CONFIGURATION)?;
    let (mut view, mut file) = (View::load(&path)?, ChangeLog::new(path.clone()));
    assert_eq!(serde_json::to_string(&view)?, CONFIGURATION);
    (0..200).for_each(|it| view.table.set(&format!("ingress/service/{it}"), &service("a")));
    file.store(StoredView(view.clone()))?;
    for number in 0..20 {
        let (before, earlier) = (std::fs::read(&path)?, view.clone());
        view.index += 1;
        view.table.set(&format!("ingress/service/{number}"), &service("b"));
        view.table.remove(&format!("network/{number}"));
        view.table.set(&format!("network/{}", number + 1), &number);
        file.store(StoredView(view.clone()))?;
        let after = std::fs::read(&path)?;
        assert!(after.starts_with(&before) && after.len() < before.len() + 1000);
        assert_eq!(View::load(&path)?, view);
        let torn = directory.path().join("torn");
        std::fs::write(&torn, &after[..after.len() - 1 - number])?;
        assert_eq!(View::load(&torn)?, earlier);
    }
    Ok(())
}

#[test]
fn a_replaced_or_removed_secret_leaves_the_file() -> std::io::Result<()> {
    let directory = tempfile::tempdir()?;
    let path = directory.path().join(FILE);
    let has_secret =
        || std::fs::read(&path).map(|it| String::from_utf8_lossy(&it).contains("s3cret"));
    let certificate = Certificate { host: "a".into(), chain: "c".into(), key: "s3cret".into() };
    let mut guarded = serde_json::to_value(service("a"))?;
    let password = serde_json::json!({"salt": "", "digests": ["s3cret"]});
    guarded["Service"]["routes"][0]["guard"] =
        serde_json::json!({"allowed": [], "denied": [], "password": password});
    let secrets = [
        ("ingress/certificate/a", serde_json::to_value(Entry::Certificate(certificate))?),
        ("ingress/service/web", guarded),
        ("log-shipping", serde_json::json!({"headers": "s3cret"})),
    ];
    let (mut view, mut file) = (View::default(), ChangeLog::new(path.clone()));
    for (key, secret) in secrets {
        assert!(key == "log-shipping" || serde_json::from_value::<Entry>(secret.clone()).is_ok());
        for is_removed in [false, true] {
            view.table.set(key, &secret);
            file.store(StoredView(view.clone()))?;
            assert!(has_secret()?);
            if is_removed {
                view.table.remove(key);
            } else {
                view.table.set(key, &service("a"));
            }
            file.store(StoredView(view.clone()))?;
            assert!(!has_secret()?, "{key}");
        }
    }
    Ok(())
}
