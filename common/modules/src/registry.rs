//! The modules of one daemon, and the thread that supervises them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};

use protocol_server::metrics::{Kind, Labelled, Metrics};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::manifest::{self, Declaration};
use crate::supervisor::supervise;
use crate::{LoadError, ManifestFlags, Module};

/// All declared modules. Dropping this stops their processes.
#[derive(Debug, Default)]
pub struct Modules {
    declared: Vec<Arc<Module>>,
    supervisor: Option<(watch::Sender<()>, JoinHandle<()>)>,
}

impl Modules {
    /// Starts every module in the manifests. Without modules, no thread is created.
    pub fn start(flags: &ManifestFlags) -> Result<Self, LoadError> {
        Self::spawn(flags, manifest::load(flags)?)
    }

    /// Starts only the module with this name.
    pub fn start_one(
        flags: &ManifestFlags,
        flag: &'static str,
        name: &str,
    ) -> Result<Self, LoadError> {
        let (wanted, others): (Vec<_>, Vec<_>) =
            manifest::load(flags)?.into_iter().partition(|it| it.name == name);
        if wanted.is_empty() {
            return Err(LoadError::unknown(flag, name, others.iter().map(|it| it.name.as_str())));
        }
        Self::spawn(flags, wanted)
    }

    /// Uses a dedicated thread, because the parent-death signal fires when the spawning thread exits, and because
    /// blocking calls must not depend on the caller's runtime.
    fn spawn(flags: &ManifestFlags, declarations: Vec<Declaration>) -> Result<Self, LoadError> {
        if declarations.is_empty() {
            return Ok(Self::default());
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (stop, stopped) = watch::channel(());
        let (mut declared, mut tasks) = (Vec::new(), JoinSet::new());
        for declaration in declarations {
            let name = declaration.name.clone();
            let module =
                Arc::new(Module::new(name, flags.module_timeout, runtime.handle().clone()));
            declared.push(Arc::clone(&module));
            tasks.spawn_on(supervise(module, declaration, stopped.clone()), runtime.handle());
        }
        let run = move || drop(runtime.block_on(tasks.join_all()));
        let thread = thread::Builder::new().name("modules".to_owned()).spawn(run)?;
        Ok(Self { declared, supervisor: Some((stop, thread)) })
    }

    pub fn contains(&self, name: &str) -> bool {
        self.declared.iter().any(|module| module.name() == name)
    }

    /// Blocks until the module that `--flag` names is ready, and checks that it has the `required` service or method.
    pub fn select(
        &self,
        flag: &'static str,
        name: &str,
        required: &'static str,
    ) -> Result<Arc<Module>, LoadError> {
        let found = self.declared.iter().find(|module| module.name() == name);
        let module = found.ok_or_else(|| {
            LoadError::unknown(flag, name, self.declared.iter().map(|it| it.name()))
        })?;
        module.process.send_modify(|process| process.is_selected = true);
        let mut changes = module.process.subscribe();
        module.block_on(async move {
            let _ =
                changes.wait_for(|it| it.connection.is_some() || it.last_failure.is_some()).await;
        });
        let (process, name) = (module.process.borrow(), name.to_owned());
        if process.connection.is_none() {
            return Err(LoadError::Start {
                name,
                cause: process.last_failure.clone().unwrap_or_default(),
            });
        }
        if !process
            .methods
            .iter()
            .any(|it| it == required || it.split('/').next() == Some(required))
        {
            return Err(LoadError::WrongKind { flag, name, required });
        }
        Ok(Arc::clone(module))
    }

    /// Adds the `modules/<name>/*` metrics.
    pub fn add_metrics(&self, metrics: &mut Metrics) {
        for module in &self.declared {
            let process = module.process.borrow();
            let is_up =
                if process.is_selected { process.connection.is_some() } else { process.is_running };
            for (kind, after, value) in [
                (Kind::Gauge, "up", u64::from(is_up)),
                (Kind::Counter, "restarts", process.restarts),
                (Kind::Counter, "calls", module.calls.load(Ordering::Relaxed)),
                (Kind::Counter, "failures", module.failures.load(Ordering::Relaxed)),
            ] {
                let labels = &[("module", module.name())];
                metrics.labelled(kind, Labelled { before: "modules", labels, after }, value as f64);
            }
        }
    }
}

impl Drop for Modules {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.supervisor.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}
