//! `mesolith replay why-not`: explains missing offers at a past point.

use clap::Args;
use cli_client::verbs::framework_explain;
use master::config::{AllocationFlags, quantities};
use protocol::explanation::{AgentExplanation, Explanation};
use replay::{Amounts, Journal, Moment, WhyNot, why_not};
use serde::Deserialize;

use super::remote::{PAGE, Remote, moment};
use super::source::Source;

const EXAMPLES: &str = "\
Runs the allocator on the state at that point. Master flags are not journaled: pass any allocator
flags that differed from the defaults.

Examples:
  mesolith replay why-not DIR --framework 0002 --at 2026-11-20T14:02:03Z
  mesolith replay why-not DIR --framework 0002 --role eng --needs 'cpus:4;mem:1024' --at 1200
  mesolith replay why-not DIR --task web-1 --at 1200   # why it had not launched yet";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Question {
    #[command(flatten)]
    pub(super) source: Source,

    /// Framework id or name [default: the framework of --task]
    #[arg(long, value_name = "ID", required_unless_present = "task")]
    framework: Option<String>,

    /// Only this role
    #[arg(long)]
    role: Option<String>,

    /// Only this agent, by id or hostname
    #[arg(long, value_name = "ID")]
    agent: Option<String>,

    /// Resources that an offer must contain, such as 'cpus:4;mem:1024'
    #[arg(long, value_name = "QUANTITIES", value_parser = quantities)]
    needs: Option<Amounts>,

    /// Take the role and resources from this task, whenever it was launched
    #[arg(long, value_name = "ID", conflicts_with_all = ["needs", "role"])]
    task: Option<String>,

    /// Index or UTC time
    #[arg(long, value_name = "MOMENT", default_value = "now")]
    at: Moment,

    /// Print the full explanation as JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    allocation: AllocationFlags,
}

#[derive(Deserialize)]
struct Page {
    index: u64,
    total: usize,
    explanation: Explanation,
    items: Vec<Row>,
}

#[derive(Deserialize)]
struct Row {
    role: String,
    #[serde(flatten)]
    agent: AgentExplanation,
}

impl Question {
    pub(super) fn print_remote(&self, remote: &Remote) -> anyhow::Result<()> {
        let needs: Vec<_> =
            self.needs.iter().flatten().map(|(name, it)| format!("{name}:{it}")).collect();
        let page = |at, offset: usize| {
            let names = [
                ("framework_id", &self.framework),
                ("task_id", &self.task),
                ("role", &self.role),
                ("agent", &self.agent),
            ];
            let names = names.map(|(name, value)| (name, value.clone().unwrap_or_default()));
            let others = [
                ("needs", needs.join(";")),
                ("at", moment(at)),
                ("offset", offset.to_string()),
                ("limit", PAGE.to_string()),
            ];
            remote.get::<Page>("why-not", &[names, others].concat())
        };
        let Page { index, total, mut explanation, mut items } = page(self.at, 0)?;
        let at = if self.at == Moment::Now { Moment::Index(index) } else { self.at };
        for offset in (PAGE..total).step_by(PAGE) {
            items.extend(page(at, offset)?.items);
        }
        for role in &mut explanation.roles {
            role.agents.extend(items.extract_if(.., |it| it.role == role.role).map(|it| it.agent));
        }
        Ok(framework_explain::print(&explanation, self.json)?)
    }

    pub(super) fn print(&self, journal: &Journal) -> anyhow::Result<()> {
        let mut asked = match &self.task {
            Some(task) => WhyNot::of_task(journal, task, self.framework.as_deref())?,
            None => WhyNot {
                framework: self.framework.clone().unwrap_or_default(),
                role: self.role.clone(),
                needs: self.needs.clone().unwrap_or_default(),
                agent: None,
            },
        };
        asked.agent.clone_from(&self.agent);
        let explanation = why_not(journal, &asked, self.at, self.allocation.settings())?;
        Ok(framework_explain::print(&explanation, self.json)?)
    }
}
