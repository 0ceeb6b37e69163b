//! Event filter flags shared by `mesolith events` and `mesolith replay log`.

use clap::Args;
use clap::builder::PossibleValuesParser;
use event_log::{Field, Filter};

/// The help heading of these flags and of `--event`, whose values differ between the two commands.
pub const HEADING: &str = "Filters (all must match; repeat a flag to match any of its values)";

/// Different flags must all match; a repeated flag matches any of its values.
#[derive(Debug, Args)]
#[command(next_help_heading = HEADING)]
pub struct EventFilters {
    /// Only events of this framework, by id or name
    #[arg(long, value_name = "ID")]
    framework: Vec<String>,

    /// Only events of this task, by id or name
    #[arg(long, value_name = "ID")]
    task: Vec<String>,

    /// Only events of this agent, by id, id suffix such as S0, or hostname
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
    #[arg(long, value_name = "COMMAND,...", value_delimiter = ',', value_parser = PossibleValuesParser::new(event_log::cause_names()))]
    cause: Vec<String>,
}

impl EventFilters {
    /// Builds the filter from these flags and the requested event kinds.
    pub fn filter(&self, events: &[String]) -> Filter {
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
