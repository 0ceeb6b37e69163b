//! Completes an incident of failing requests from the ingress's logs: when it began, and why the proxy responded.

use http::request::Parts;
use query::incidents::Incident;
use task_logs::api::{Entry, Query, Stream};
use task_samples::api::FAILING_ERRORS_MIN;

use super::logs::MARGIN_MS;
use super::usage::INTERVAL_MS;
use crate::frontends::logs::read;
use crate::service::master::Master;

const SHOWN_MAX: usize = 3;
/// A longer pause separates stray errors from an outage.
const STRAY_PAUSE_MS: u64 = 10_000;

/// A line of the ingress's log.
#[derive(Debug, PartialEq, Eq)]
struct Request<'a> {
    /// When it arrived.
    start: u64,
    end: u64,
    /// Why the proxy responded itself. An instance's own 5xx has none.
    cause: Option<&'a str>,
}

impl<'a> Request<'a> {
    fn parse(time_us: u64, line: &'a str) -> Option<Self> {
        let mut fields = line.splitn(6, ' ');
        let duration: u64 = fields.nth(4)?.strip_suffix("ms")?.parse().ok()?;
        let (end, cause) = (time_us / 1000, fields.next().filter(|cause| !cause.is_empty()));
        Some(Self { start: end.saturating_sub(duration), end, cause })
    }

    fn all(entries: &'a [Entry]) -> Vec<Self> {
        let lines = entries.iter().flat_map(|entry| entry.lines().map(|line| (entry.time, line)));
        lines.filter_map(|(time, line)| Self::parse(time, line)).collect()
    }
}

/// Returns the first request of the first series that is long enough to be an outage, or else the first of all.
fn onset<'a, 'b>(requests: &'b [Request<'a>]) -> Option<&'b Request<'a>> {
    let mut series = requests.chunk_by(|one, next| next.start <= one.end + STRAY_PAUSE_MS);
    let outage = series.find(|series| series.len() as u64 >= FAILING_ERRORS_MIN);
    outage.unwrap_or(requests).iter().min_by_key(|request| request.start)
}

pub(super) async fn complete(master: &Master, parts: &Parts, incident: &mut Incident) {
    let query = Query {
        workloads: vec![incident.name.clone()],
        streams: vec![Stream::Error],
        since: Some(incident.first.saturating_sub(INTERVAL_MS + MARGIN_MS) * 1000),
        until: Some((incident.last + MARGIN_MS) * 1000),
        ..Query::default()
    };
    let latest = Query { tail: Some(SHOWN_MAX as u64), ..query.clone() };
    let (Ok(earliest), Ok(latest)) =
        futures::join!(read(master, parts, query), read(master, parts, latest))
    else {
        return;
    };
    let Some(newest) = latest.entries.last() else { return };
    let (first_requests, last_requests) =
        (Request::all(&earliest.entries), Request::all(&latest.entries));
    let first = onset(&first_requests);
    incident.cause = last_requests.iter().rev().find_map(|own| own.cause).map(str::to_owned);
    incident.task_id = Some(newest.task.clone()).filter(|it| !it.is_empty());
    incident.last = newest.time / 1000;
    incident.first = first.map_or(incident.first, |first| first.start).min(incident.last);
    let lines: Vec<&str> = latest.entries.iter().flat_map(Entry::lines).collect();
    let shown = &lines[lines.len().saturating_sub(SHOWN_MAX)..];
    incident.add("requests", shown.iter().map(|line| (*line).to_owned()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_begins_with_the_arrival_of_its_first_request() {
        let at = |second: u64, line| Request::parse(second * 1_000_000, line).expect(line);
        let held = "10.0.0.1 GET shop.test/cart 503 4000ms The service has no healthy instance";
        let mut requests = vec![at(10, "10.0.0.1 GET shop.test/a 500 1ms")];
        assert_eq!(onset(&requests).map(|first| (first.start, first.cause)), Some((9999, None)));
        requests.extend((60..65).map(|second| at(second, held)));
        let first = onset(&requests).expect("a request");
        assert_eq!(first.start, 56_000);
        assert_eq!(first.cause, Some("The service has no healthy instance"));
        assert_eq!(Request::parse(0, "mesolith: 7 further requests are not logged"), None);
    }
}
