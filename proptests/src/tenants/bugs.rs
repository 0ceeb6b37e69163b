//! The planted bugs, which alter the state machine's events.

use statemachine::Event;
use statemachine::agent::Resolution;
use statemachine::mutation::Mutation;
use statemachine::offer::OffersMade;

use super::{ASKED, ENDS, EXPIRY, QUOTA, REFUSED};

/// Each planted bug, and the invariant that detects it.
pub const BUGS: [(&str, &str); 5] = [
    ("DrainAsksNobody", ASKED),
    ("RefusalAccepts", REFUSED),
    ("SilenceBlocks", ENDS),
    ("OffersNeverExpire", EXPIRY),
    ("QuotaDropped", QUOTA),
];

pub(super) fn mutation(bug: &str) -> Mutation {
    let record: fn(&statemachine::State, Event) -> Vec<Event> = match bug {
        "DrainAsksNobody" => |_, event| match event {
            Event::DrainConsentRequested(_) => Vec::new(),
            event => vec![event],
        },
        "RefusalAccepts" => |_, mut event| {
            if let Event::InverseOffersAnswered(answer) = &mut event {
                answer.accepts = true;
            }
            vec![event]
        },
        "SilenceBlocks" => |_, event| match event {
            Event::DrainConsentResolved(it) if it.resolution == Resolution::Unanswered => {
                Vec::new()
            }
            event => vec![event],
        },
        "OffersNeverExpire" => |_, event| match event {
            Event::OffersMade(made) => vec![OffersMade { until: None, ..made }.into()],
            event => vec![event],
        },
        _ => |_, event| match event {
            Event::QuotasUpdated(_) => Vec::new(),
            event => vec![event],
        },
    };
    Mutation { record, ..Mutation::default() }
}
