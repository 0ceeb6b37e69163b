//! Formats a task's history as text.

use std::fmt;

use history::line::{escape, word};

use super::{Before, Lack, Step, TaskHistory, duration_text};

impl fmt::Display for TaskHistory {
    /// Writes the task, the earlier offers, one line per step, and the outcome.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("task ")?;
        word(f, &self.task_id)?;
        write!(f, " of framework {}", escape(&self.framework_id))?;
        if let (Some(role), Some(resources)) = (&self.role, &self.resources) {
            write!(f, ", {} for role {}", escape(resources), escape(role))?;
        }
        if let Some(agent) = &self.agent_id {
            write!(f, ", on agent {agent}")?;
        }
        if let Some(hostname) = &self.hostname {
            f.write_str(" (")?;
            word(f, hostname)?;
            f.write_str(")")?;
        }
        if self.launches > 1 {
            write!(f, "\nlaunched {} times under this id; this is the last", self.launches)?;
        }
        match &self.before {
            Some(before) => write!(f, "\n{before}\n")?,
            None => f.write_str(
                "\nthe launch is not in the history; earlier steps come from a snapshot\n\n",
            )?,
        }
        self.steps.iter().try_for_each(|step| writeln!(f, "{step}"))?;
        write!(f, "\n{}", escape(&self.ending))
    }
}

impl fmt::Display for Before {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { offers, declined, from, declined_lately, declined_with_room, .. } = self;
        write!(
            f,
            "before the launch, its framework received {offers} offers and declined {declined}"
        )?;
        if *declined_lately > 0 {
            if declined_lately < declined {
                write!(f, ", {declined_lately} of them from entry {from} on")?;
            }
            write!(f, "; {declined_with_room} of these fit the task:")?;
        }
        for declined_offer in &self.last {
            let fit = match declined_offer.lacks {
                Some(Lack::Volume) => "lacks the task's volume",
                Some(Lack::Reservation) => "lacks the task's reservation",
                None if declined_offer.had_room => "fits",
                None => "too small",
            };
            let (offer, agent) = (&declined_offer.offer_id, &declined_offer.agent_id);
            write!(
                f,
                "\n{:>8}  {offer} of {agent}: {} ({fit})",
                declined_offer.index,
                escape(&declined_offer.resources)
            )?;
        }
        writeln!(f)
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let after = self.after_ms.map_or_default(|ms| format!("+{}", duration_text(ms)));
        let index = self.index.map_or_default(|index| index.to_string());
        write!(f, "{index:>8}  {}  {after:<10}  {}", self.time, escape(&self.what))?;
        // Only operator calls have an origin. Other steps come from the framework or agent that the line names.
        let Some(origin) = &self.origin else { return Ok(()) };
        f.write_str(" [operator")?;
        if let Some(principal) = &self.principal {
            f.write_str(", ")?;
            word(f, principal)?;
        }
        write!(f, ", from {origin}]")
    }
}
