//! Runs three commands as tasks, and removes its framework. The argument is their image, which a namespace requires.

use std::collections::BTreeSet;

use mesolith_framework::v1::container_info::{DockerInfo, Type};
use mesolith_framework::v1::{
    CommandInfo, ContainerInfo, Offer, Resource, TaskInfo, TaskState, TaskStatus,
};
use mesolith_framework::{Config, Driver, Result, Scheduler, framework, run, take};

pub(crate) struct Batch {
    image: Option<String>,
    waiting: BTreeSet<String>,
    unfinished: BTreeSet<String>,
}

impl Batch {
    pub(crate) fn new(image: Option<String>) -> Self {
        let ids: BTreeSet<_> = (1..=3).map(|number| format!("hello-{number}")).collect();
        Self { image, waiting: ids.clone(), unfinished: ids }
    }

    fn task(&self, id: String, resources: Vec<Resource>) -> TaskInfo {
        let container = self.image.clone().map(|image| ContainerInfo {
            r#type: Type::Docker.into(),
            docker: Some(DockerInfo { image, ..DockerInfo::default() }),
            ..ContainerInfo::default()
        });
        let command =
            Some(CommandInfo { value: Some(format!("echo {id}")), ..CommandInfo::default() });
        TaskInfo {
            name: id.clone(),
            task_id: id.into(),
            resources,
            command,
            container,
            ..TaskInfo::default()
        }
    }
}

impl Scheduler for Batch {
    async fn offers(&mut self, driver: &Driver, offers: Vec<Offer>) -> Result<()> {
        let needed = [Resource::scalar("cpus", 0.1), Resource::scalar("mem", 32.0)];
        for mut offer in offers {
            let mut tasks = Vec::new();
            while let Ok(resources) = take(&mut offer.resources, &needed)
                && let Some(id) = self.waiting.pop_first()
            {
                tasks.push(self.task(id, resources));
            }
            driver.launch(&offer, tasks);
        }
        if self.waiting.is_empty() {
            driver.suppress();
        }
        Ok(())
    }

    async fn update(&mut self, driver: &Driver, status: &TaskStatus) -> Result<()> {
        let (id, state) = (&status.task_id.value, status.state());
        // After a restart, this keeps a running task from being launched again.
        self.waiting.remove(id);
        if state.is_terminal() && self.unfinished.remove(id) {
            tracing::info!("{id}: {} {}", state.as_str_name(), status.message());
            anyhow::ensure!(state == TaskState::TaskFinished, "task {id} has failed");
        }
        if self.unfinished.is_empty() {
            driver.teardown();
        }
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().init();
    let mut batch = Batch::new(std::env::args().nth(1));
    run(Config::from_env()?, framework("batch"), &mut batch).await
}
