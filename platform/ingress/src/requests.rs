//! The access and error logs. A proxy has no privileges, so it buffers their lines, and its agent stores them.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use task_logs::api::Stream;
use task_logs::layout::Log;
use task_logs::write::{Target, Writer};

/// How many lines of one log, and of all, a thread buffers between two reports.
const LINES_MAX: usize = 1000;
const TOTAL_LINES_MAX: usize = 5000;
const STREAMS: [Stream; 2] = [Stream::Access, Stream::Error];

/// The requests since the last report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requests {
    /// By service id and [`STREAMS`].
    services: BTreeMap<String, [Lines; 2]>,
    #[serde(skip)]
    totals: [usize; 2],
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Lines {
    /// The time, instance and text of each.
    kept: Vec<(u64, String, String)>,
    omitted: u64,
}

impl Requests {
    /// Adds the instance and the line that `describe` returns, or only counts the request if a limit is reached.
    pub(crate) fn add(
        &mut self,
        service: &str,
        has_failed: bool,
        describe: impl FnOnce() -> (String, String),
    ) {
        let both = match self.services.get_mut(service) {
            Some(both) => both,
            None => self.services.entry(service.to_owned()).or_default(),
        };
        let index = usize::from(has_failed);
        let (lines, total) = (&mut both[index], &mut self.totals[index]);
        // Busy services must not silence a quiet one.
        if lines.kept.is_empty() || lines.kept.len() < LINES_MAX && *total < TOTAL_LINES_MAX {
            let (instance, text) = describe();
            lines.kept.push((task_logs::now(), instance, text));
            *total += 1;
        } else {
            lines.omitted += 1;
        }
    }

    pub(crate) fn merge(&mut self, other: Self) {
        for (service, both) in other.services {
            for (own, other) in self.services.entry(service).or_default().iter_mut().zip(both) {
                own.kept.extend(other.kept);
                own.omitted += other.omitted;
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.services.is_empty()
    }

    /// Appends the lines to the logs below `root`.
    pub(crate) fn store(self, root: &Path, bytes_max: u64) {
        for (service, both) in self.services {
            let prefix = format!("{}.instance-", service.trim_start_matches('/').replace('/', "_"));
            for (stream, Lines { mut kept, omitted }) in STREAMS.into_iter().zip(both) {
                kept.sort_by_key(|(time, ..)| *time);
                let Some(&(last, ..)) = kept.last() else { continue };
                for (_, instance, _) in kept.iter_mut().filter(|line| !line.1.is_empty()) {
                    instance.insert_str(0, &prefix);
                }
                if omitted > 0 {
                    kept.push((
                        last,
                        String::new(),
                        format!("mesolith: {omitted} further requests are not logged\n"),
                    ));
                }
                let entries: Vec<_> = kept
                    .iter()
                    .map(|(time, task, text)| (*time, task.as_str(), text.as_bytes()))
                    .collect();
                let directory = Log::of(root, "", &service, stream).directory;
                if let Err(error) =
                    Writer::new(Target { directory, bytes_max }).append(stream, &entries)
                {
                    tracing::warn!(service, %error, "cannot store the log of requests");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_hides_neither_errors_nor_other_services() {
        let mut requests = Requests::default();
        for service in ["/a", "/b", "/c", "/d", "/e"] {
            (0..LINES_MAX + 7).for_each(|_| requests.add(service, false, Default::default));
        }
        requests.add("/a", true, Default::default);
        requests.add("/quiet", false, Default::default);
        let counts =
            |id: &str| requests.services[id].each_ref().map(|it| (it.kept.len(), it.omitted));
        assert_eq!([counts("/a"), counts("/quiet")], [[(LINES_MAX, 7), (1, 0)], [(1, 0), (0, 0)]]);
    }
}
