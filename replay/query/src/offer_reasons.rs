//! The `why-not` endpoint: the allocator's verdict for each role and agent, as a table.

use std::collections::BTreeMap;
use std::fmt;

use history::Moment;
use history::explanation::explain_with;
use protocol::explanation::{AgentExplanation, Explanation};
use serde_json::json;
use statemachine::Context;
use statemachine::quota::Amounts;

use crate::request::{Error, Request, encode};
use crate::store::Store;
use crate::tables::{Column, page};
use crate::why_not::origins::Origins;
use crate::{WhyError, WhyNot};

/// What an explanation needs besides the journal.
pub struct AllocatorInputs<'a> {
    pub context: Context,
    /// The resources that an offer must contain.
    pub needs: Amounts,
    /// Changes the verdicts before they are counted and paged.
    pub annotate: &'a dyn Fn(&mut Explanation),
}

impl fmt::Debug for AllocatorInputs<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AllocatorInputs").field("needs", &self.needs).finish_non_exhaustive()
    }
}

pub(crate) fn answer(
    store: &Store,
    request: &Request,
    inputs: &AllocatorInputs<'_>,
) -> Result<String, Error> {
    let (mut context, needs) = (inputs.context.clone(), inputs.needs.clone());
    let at = request.moment("at")?;
    let frame = store.frame(at, u64::MAX)?;
    let (journal, _) = store.journal(Moment::Now)?;
    let mut asked = match request.get("task_id") {
        Some(task) => WhyNot::of_task(&journal, task, request.get("framework_id"))?,
        None => WhyNot {
            framework: request.required("framework_id")?.into(),
            role: request.get("role").map(Into::into),
            agent: None,
            needs,
        },
    };
    asked.agent = request.get("agent").map(Into::into);
    let question = asked
        .question(&frame.state, &format!("at index {}", frame.index))
        .map_err(WhyError::from)?;
    let recorded = frame.time;
    context.now = match at {
        Moment::Index(_) => recorded,
        Moment::Time(time) => recorded.max(time),
        Moment::Now => recorded.max(context.now),
    };
    let mut origins = Origins::new(&journal, Some(question.framework), frame.index, context.now);
    let mut times = BTreeMap::new();
    let exclusions = frame.scheduler.exclusions();
    let mut explanation = explain_with(&frame.state, &exclusions, &context, &question, |setting| {
        let origin = origins.find(setting)?;
        times
            .entry(origin.index)
            .or_insert_with(|| journal.batch(origin.index).ok().flatten().map(|it| it.at));
        Some(origin)
    });
    (inputs.annotate)(&mut explanation);
    let (mut rows, mut counts) = (Vec::new(), BTreeMap::<_, u64>::new());
    for role in &mut explanation.roles {
        for agent in std::mem::take(&mut role.agents) {
            *counts.entry(agent.verdict.clone()).or_default() += 1;
            rows.push((role.role.clone(), agent));
        }
    }
    let columns: &[Column<'_, &(String, AgentExplanation)>] = &[
        ("hostname", |_, it| it.1.hostname.as_str().into()),
        ("role", |_, it| it.0.as_str().into()),
        ("verdict", |_, it| it.1.verdict.as_str().into()),
        ("message", |_, it| it.1.message.as_str().into()),
        ("agent_id", |_, it| it.1.agent_id.as_str().into()),
    ];
    let mut response = page(&frame, request, &mut rows.iter(), columns, &[])?;
    response["names"] = frame.names(rows.iter().flat_map(|it| it.1.message.split(' ')));
    response["index"] = json!(frame.index);
    response["explanation"] = json!(explanation);
    response["counts"] = json!(counts);
    response["entry_times"] = json!(times);
    encode(&response)
}
