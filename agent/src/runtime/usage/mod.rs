//! Records what each executor uses, and the requests that this host's ingress passes to each instance.
//!
//! One thread samples CPU and memory at every multiple of ten seconds, so that the frames of all hosts line up. Another
//! one measures disk usage, which can take long.

mod disk;
mod idle_cache;
mod meter;
mod recorder;

use std::sync::{Arc, mpsc};

use self::disk::DiskSampler;
pub(crate) use self::idle_cache::IdleCache;
pub(crate) use self::meter::Meter;
pub(crate) use self::recorder::Recorder;
use super::event_loop::SharedData;
use super::periodic::repeat;

/// Starts the threads, which run until the result is dropped.
pub(crate) fn start(
    recorder: &Arc<Recorder>,
    data: &SharedData,
    feed: agent_channel::Feed,
) -> [mpsc::Sender<()>; 2] {
    let mut disk = DiskSampler::new(Arc::clone(recorder), data.clone());
    let (recorder, data) = (Arc::clone(recorder), data.clone());
    let mut idle = IdleCache::default();
    let sample = move || {
        let running = meter::running(&data.read().state);
        let pause = recorder.sample(running, &mut idle);
        feed.report(|all| &mut all.load, &recorder.load());
        pause
    };
    [repeat("usage-sample", sample), repeat("usage-disk", move || disk.measure())]
}
