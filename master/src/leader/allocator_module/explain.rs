//! Adds an allocator module's reasons to an explanation.

use std::collections::BTreeMap;

use modules::api::{Allocator, ExplainRequest, Reason};
use protocol::explanation::Explanation;

use super::AllocatorModule;

/// A reason is repeated for each agent, so its length is limited.
const REASON_CHARS_MAX: usize = 500;

impl AllocatorModule {
    /// Requests the reasons for a framework. Returns `None` during a fallback.
    pub(crate) async fn reasons(&self, framework_id: String) -> Option<Vec<Reason>> {
        if !self.is_active() {
            return None;
        }
        if !self.module.implements(Allocator::EXPLAIN) {
            return Some(Vec::new());
        }
        Some(match self.module.call(Allocator::EXPLAIN, ExplainRequest { framework_id }).await {
            Ok(response) => response.reasons,
            Err(error) => vec![Reason { text: error.to_string(), ..Reason::default() }],
        })
    }

    /// Replaces DRF's predictions with the module's reasons. Other obstacles apply under any allocator.
    pub(crate) fn annotate(&self, explanation: &mut Explanation, reasons: Option<&[Reason]>) {
        let name = self.module.name();
        let texts = reasons.into_iter().flatten();
        let texts: BTreeMap<_, _> =
            texts.map(|it| ((&*it.role, &*it.agent_id), &*it.text)).collect();
        for explained in &mut explanation.roles {
            for agent in &mut explained.agents {
                let (role, id) = (explained.role.as_str(), agent.agent_id.as_str());
                let keys = [(role, id), ("", id), (role, ""), ("", "")];
                let text = keys.iter().find_map(|key| texts.get(key)).unwrap_or(&"no reason given");
                let note = match reasons {
                    Some(_) => format!("module '{name}': {text:.REASON_CHARS_MAX$}"),
                    None => format!("DRF applies, because module '{name}' has failed"),
                };
                let is_prediction =
                    matches!(agent.verdict.as_str(), "NEXT" | "DRAWN" | "OTHERS_FIRST");
                if is_prediction && reasons.is_some() {
                    (agent.verdict, agent.message) = ("MODULE".to_owned(), note);
                } else if is_prediction || matches!(agent.verdict.as_str(), "TAKEN" | "OFFERED") {
                    agent.message = format!("{}; {note}", agent.message);
                }
            }
        }
    }
}
