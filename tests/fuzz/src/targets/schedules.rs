//! Cron expressions, ISO 8601 intervals and time zones, and the slots that they produce.

use scheduler_core::jobs::{self, Calendar};
use scheduler_core::model::{Recurrence, Schedule};
use statemachine::Time;

use crate::seeds::{self, Seeds};

/// 2026-03-29T00:00:00Z, an hour before daylight saving time starts in Europe.
const NOW: Time = Time(1_774_742_400_000);

pub(super) fn run(input: &[u8]) -> bool {
    let Ok(calendar) = parse(&String::from_utf8_lossy(input)) else { return false };
    if let Some(slot) = calendar.after(NOW) {
        assert!(slot > NOW, "the next slot is in the future");
        let _ = (calendar.format(slot), calendar.remaining(slot), calendar.until(slot));
    }
    true
}

fn parse(text: &str) -> Result<Calendar, String> {
    let (zone, text) = jobs::split_zone(text);
    let mut schedule = if text.starts_with('R') {
        jobs::parse_interval(text, zone, NOW)?
    } else {
        let _ = jobs::cron_warnings(text);
        let rule = Recurrence::Cron(jobs::normalize_cron(text)?.into());
        Schedule { zone: zone.unwrap_or("UTC").into(), rule }
    };
    jobs::count_from_latest_slot(&mut schedule, NOW, Time(0));
    Calendar::new(&schedule)
}

pub(super) fn seeds() -> Seeds {
    seeds::inline(&[
        "@daily",
        "CRON_TZ=Europe/Berlin 30 2 * * *",
        "5,10/20 /2 1/10 FEB/3 MON/2",
        "0/30 0/5 14 * * ? 2030/2",
        "0 15 10 ? * 6L",
        "0 0 15W * FRI#2",
        "0 3 1-7 * +*/7",
        "R//PT10M",
        "R1/2008-061/P",
        "R5/2026-01-31T00:00:00,5+02:00/P1Y2M3DT4H5M6.5S",
        "TZ=GMT-5:30 R3/2008-W09-6T2:3:4Z/P1W",
        "TZ=PST R/2026-03/P1D",
    ])
}
