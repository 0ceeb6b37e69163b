//! The backup repository and the agents' stores of pushed images, as the controllers of both meet them.

mod blobs;
mod hosts;
pub mod operator;
mod repository;

use std::sync::{Arc, Mutex};

use futures::StreamExt;
use futures::channel::mpsc;
use futures::stream::BoxStream;
use master::testing::leader::LeaderLoop;
use statemachine::{AgentId, Session};

use crate::environment::Environment;
use crate::executor::lock;

/// The storage outside the journal. It survives a restore of the masters, and clones share it.
#[derive(Clone, Debug, Default)]
pub struct Storage(Arc<Mutex<Model>>);

#[derive(Debug, Default)]
struct Model {
    repository: repository::Repository,
    hosts: hosts::Hosts,
    blobs: blobs::Stores,
    /// The virtual time of the latest tick.
    now: u64,
    /// When the operator last requested a backup after the end of the faults.
    requested_at: u64,
    /// Whether an order has had an effect since the last check.
    is_changed: bool,
    listeners: Vec<mpsc::Sender<()>>,
}

impl Storage {
    /// Runs the controllers of backups and images in the current master's process.
    pub fn attach(&self, leader: &LeaderLoop) {
        leader.control(repository::BackupAdapter(self.clone()));
        leader.control(blobs::ImageAdapter(self.clone()));
    }

    /// Describes work that the controllers have yet to do after the end of the faults.
    pub fn unfinished(&self, env: &Environment) -> Option<String> {
        let (model, state) = (lock(&self.0), env.oracle.services.state());
        model
            .repository
            .unfinished(state, env.oracle.state())
            .or_else(|| model.blobs.unfinished(&state.platform))
    }

    /// Returns whether no verification ever ends, which is the only fault that outlasts the others.
    pub fn hangs_verification(&self) -> bool {
        lock(&self.0).repository.hangs_verification
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        let (sender, receiver) = mpsc::channel(0);
        lock(&self.0).listeners.push(sender);
        receiver.boxed()
    }
}

/// Lets the agents with these sessions work on their orders.
pub fn tick(sessions: impl Iterator<Item = Session>, env: &mut Environment) {
    let storage = env.storage.clone();
    let model = &mut *lock(&storage.0);
    let (platform, cluster) = (&env.oracle.services.state().platform, env.oracle.state());
    model.now = env.now;
    model.repository.observe(env);
    if !platform.backups.is_used() && !platform.images.is_used {
        return;
    }
    let sessions: Vec<_> = sessions.collect();
    let connected = cluster
        .agents
        .values()
        .filter(|agent| agent.session().is_some_and(|it| sessions.contains(&it)));
    let connected: Vec<AgentId> = connected.map(|agent| agent.id).collect();
    let has_blob_changed = model.blobs.observe(&platform.images, &connected);
    if model.hosts.work(&connected, &mut model.repository, env) || has_blob_changed {
        model
            .listeners
            .retain_mut(|listener| !listener.try_send(()).is_err_and(|it| it.is_disconnected()));
    }
    model.is_changed = true;
}

/// Compares the effects of orders with what is committed, in the instant in which they happen.
pub fn check(env: &mut Environment) {
    let mut model = lock(&env.storage.0);
    if std::mem::take(&mut model.is_changed) {
        let platform = &env.oracle.services.state().platform;
        model.repository.observe(env);
        let finding =
            model.repository.check(&platform.backups).and(model.blobs.check(&platform.images));
        env.oracle.record(finding);
    }
}
