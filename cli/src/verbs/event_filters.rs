//! Event filter flags shared by `mesolith events` and `mesolith replay log`.

use clap::Args;
use clap::builder::PossibleValuesParser;
use replay::{Field, Filter};

/// What help calls these, and `--event`, of which there are more in a journal than masters tell.
pub(super) const HEADING: &str =
    "Filters (all must match; repeat a flag to match any of its values)";

/// Several flags narrow what is shown; a flag that is given several times widens it.
#[derive(Debug, Args)]
#[command(next_help_heading = HEADING)]
pub(super) struct EventFilters {
    /// Only events of this framework
    #[arg(long, value_name = "ID")]
    framework: Vec<String>,

    /// Only events of this task
    #[arg(long, value_name = "ID")]
    task: Vec<String>,

    /// Only events of this agent; an id suffix such as S0 is enough
    #[arg(long, value_name = "ID")]
    agent: Vec<String>,

    /// Only events of this role or its descendants
    #[arg(long)]
    role: Vec<String>,

    /// Only events of this offer; an id suffix such as O12 is enough
    #[arg(long, value_name = "ID")]
    offer: Vec<String>,

    /// Only events caused by this principal
    #[arg(long)]
    principal: Vec<String>,

    /// Only events caused by these commands, such as Accept
    #[arg(long, value_name = "COMMAND,...", value_delimiter = ',', value_parser = PossibleValuesParser::new(replay::cause_names()))]
    cause: Vec<String>,
}

impl EventFilters {
    /// Together with the names of events that are wanted.
    pub(super) fn filter(&self, events: &[String]) -> Filter {
        let all = [
            (Field::Framework, &self.framework),
            (Field::Task, &self.task),
            (Field::Agent, &self.agent),
            (Field::Role, &self.role),
            (Field::Offer, &self.offer),
            (Field::Principal, &self.principal),
            (Field::Cause, &self.cause),
        ];
        let with = |filter: Filter, (field, names): (_, &Vec<String>)| {
            filter.with(field, names.iter().cloned())
        };
        let events = Filter::default().with(Field::Event, events.iter().cloned());
        all.into_iter().fold(events, with)
    }
}
