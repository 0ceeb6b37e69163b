//! Decides which changes of a view are appended to its file. A secret that leaves the view must leave the file with it.

use std::io;

use durable_file::Content;
use ingress::config::{AGENTS_KEY, Entry, KEY_PREFIX};
use network::feed::{Table, View};

/// The keys with these prefixes have no secrets. Any other key outside the ingress's entries may have one.
const PUBLIC_PREFIXES: [&str; 4] =
    [network::model::PREFIX, network::links::PREFIX, task_usage::KEY, AGENTS_KEY];

pub(crate) struct StoredView(pub(crate) View);

impl Content for StoredView {
    fn snapshot(&self) -> io::Result<Vec<u8>> {
        Ok(serde_json::to_vec(&self.0)?)
    }

    fn change_since(&self, stored: &Self) -> io::Result<Option<Vec<u8>>> {
        let (old, new) = (&stored.0, &self.0);
        let drops_any = (new.table.changed_since(&old.table))
            .any(|key| may_drop_secret(key, &old.table, &new.table));
        if drops_any || old.agent != new.agent {
            return Ok(None);
        }
        new.encode_change(old).map(Some)
    }
}

fn may_drop_secret(key: &str, old: &Table, new: &Table) -> bool {
    let is_new = old.keys(key).next() != Some(key);
    if is_new || PUBLIC_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
        return false;
    }
    match old.get::<Entry>(key).filter(|_| key.starts_with(KEY_PREFIX)) {
        Some(Entry::Settings(_) | Entry::Version(_) | Entry::Challenge { .. }) => false,
        Some(Entry::Service(service)) => {
            let kept = match new.get::<Entry>(key) {
                Some(Entry::Service(later)) => later.routes,
                _ => Vec::new(),
            };
            let mut guards = service.routes.iter().map(|route| &route.guard);
            guards.any(|guard| {
                guard.password.is_some()
                    && kept.iter().all(|route| route.guard.password != guard.password)
            })
        }
        Some(Entry::Certificate(_)) | None => true,
    }
}
