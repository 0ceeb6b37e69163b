//! Tests of access to other sandboxes under `filesystem/linux`. Requires root.

use protocol::v1;

use crate::support::containers::{can_create_namespaces, sandbox};
use crate::support::outcome::output_of;
use crate::support::{connected, task};

#[tokio::test(flavor = "multi_thread")]
async fn other_sandboxes_are_visible_by_flag_and_spark_avoids_hidden_ones() {
    if !can_create_namespaces() {
        return;
    }
    let hidden = "-Dspark.shuffle.readHostLocalDisk=false -Xss1m\n";
    for (scope, expected) in
        [("own", hidden), ("framework", "block\n-Xss1m\n"), ("all", "block\n-Xss1m\n")]
    {
        let work = tempfile::tempdir().expect("a temporary directory");
        let flag = format!("--visible_sandboxes={scope}");
        let (master, _agent) =
            connected(work.path(), &["--isolation=filesystem/linux", &flag]).await;
        output_of(&master, work.path(), task("writer", "echo block")).await;
        let file = sandbox(work.path(), "writer").join("stdout");
        let script = format!(
            "cat {}; [ ! -e {}/meta ] && echo $SPARK_EXECUTOR_OPTS",
            file.display(),
            work.path().display()
        );
        let mut reader = task("reader", &script);
        let (name, value) = ("SPARK_EXECUTOR_OPTS".to_owned(), Some("-Xss1m".to_owned()));
        let variables = vec![v1::environment::Variable { name, value, ..Default::default() }];
        reader.command.as_mut().expect("a command").environment =
            Some(v1::Environment { variables });
        assert_eq!(output_of(&master, work.path(), reader).await, expected, "{scope}");
    }
}
