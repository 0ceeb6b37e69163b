//! Starts the agent and runs it until shutdown.

mod address;
pub(crate) mod check;
mod cluster_dns;
mod cluster_network;
pub(crate) mod error;
pub(crate) mod host_shutdown;
mod listen;
pub(crate) mod mesos;
mod native_library;
mod node;
mod reconfiguration;
mod recovery;
mod registered_address;
mod startup;
mod work_dir;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use agent_config::Flags;
use agent_containers::containerizer::Containerizer;
use agent_containers::isolators::registry::Isolation;
use agent_core::decide::{Input, Settings, StopReason};
use agent_core::deferral::Deferral;
use agent_shim::cgroups::Cgroups;
use futures::future::{FutureExt, LocalBoxFuture};
use protocol_server::daemon::{CancellationToken, run_until};
use protocol_server::security::Security;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use self::error::RunError;
use crate::http::{self, Access, Api};
use crate::runtime::effects::Effects;
use crate::runtime::event_loop::{EventLoop, INPUT_LIMIT, SharedData};
use crate::runtime::health::Health;
use crate::runtime::modules::AgentModules;
use crate::runtime::oversubscribe::Oversubscription;
use crate::runtime::recovery_fence::RecoveryFence;
use crate::runtime::sandboxes::Sandboxes;
use crate::runtime::session::Session;
use crate::runtime::{eviction, gc, history_file, info, usage};

/// Runs an agent until `shutdown` completes. Its tasks keep running, and an agent with the same work directory recovers
/// them.
///
/// On SIGUSR1 the agent unregisters, kills its tasks and returns. The next run is a new agent.
///
/// Returns an error if the agent cannot start, if its checkpoint fails, or if the master shuts it down.
pub async fn serve(config: Flags, shutdown: impl Future<Output = ()>) -> Result<(), RunError> {
    run_until(shutdown, |stop| boxed(config, stop)).await
}

#[inline(never)]
fn boxed(config: Flags, stop: CancellationToken) -> LocalBoxFuture<'static, Result<(), RunError>> {
    Box::pin(run_agent(config, stop))
}

#[expect(clippy::too_many_lines, reason = "the startup sequence, in its required order")]
async fn run_agent(mut config: Flags, stop: CancellationToken) -> Result<(), RunError> {
    let unregister_signal = signal(SignalKind::user_defined1()).map_err(RunError::Signal)?;
    startup::reset_inherited_state();
    cluster_dns::require_mount_namespaces(&mut config);
    let security = Arc::new(Security::load::<RunError>(startup::security_sources(&config))?);
    let (tls, reloads) = (security.connect_options().tls, Arc::clone(&security).watch());
    let (_renewal, current_masters) = node::spawn(&config, Arc::clone(&security)).unzip();
    let (listener, port, mut address) = listen::port(&config).await?;
    startup::make_directories(&mut config)?;
    let mut info = info::describe(&config, address.ip(), port)?;
    let modules = AgentModules::start(&config, &mut info)?;
    let oversubscription = Oversubscription::new(&config.oversubscription)?;
    let tokens = startup::tokens(&config)?;
    let access = Access::new(&config, tokens.clone(), Arc::clone(&security), modules.clone())
        .with_certificates(config.node_dir.is_some());
    mesos::import(&config.work_dir)?;
    let (mut log, state) = recovery::open_checkpoint(&config, &mut info, &mut address)?;
    let history =
        history_file::restore(&config.work_dir, &state, std::mem::take(&mut log.replayed));
    let (inputs, received) = mpsc::channel(INPUT_LIMIT);
    let cgroups = startup::cgroups(&config);
    let _held = startup::lock_directories(&config, cgroups.as_deref().ok())?;
    config.images.image_provisioner_backend = Some(startup::backend(&config)?);
    let (socket, socket_path) = listen::socket(&config).await?.unzip();
    let (confined, confined_socket) = listen::confined_socket(&config).await.unzip();
    let volumes = startup::storage(&config, &state);
    let (feed, saving_feed) = agent_channel::Feed::open(config.work_dir.join(network::feed::FILE));
    let leases = crate::leases::Leases::load(&config.work_dir, config.runtime_dir(), tls.clone());
    let _renewals = AbortOnDropHandle::new(tokio::spawn(Arc::clone(&leases).run(feed.clone())));
    let isolation =
        Isolation::choose(&config, &cgroups, startup::raise_open_files(), Arc::clone(&volumes))?;
    let (_resolver, known_masters) = cluster_dns::start(&config)?;
    let member = Arc::clone(&isolation.network);
    let networking = Arc::clone(&member).run(
        cluster_network::config(&config, address.ip(), &isolation)?,
        feed.subscribe(),
        Arc::new(feed.clone()),
    );
    // Unused images go before any task does, and pushed ones leave another part of the reserve by themselves.
    let (min_free, reserve) =
        (config.min_free_disk.unwrap_or(0), eviction::disk_reserve_bytes(&config));
    let pushed = agent_containers::images::pushed::node(&config.work_dir, tls.clone())
        .reserving(min_free.max(reserve / 2));
    let containerizer =
        Arc::new(startup::containerizer(&config, address, isolation, &modules, pushed.clone())?);
    let secret_store = containerizer.secret_store();
    let health = Arc::new(Health::new(&config));
    health.check().await;
    let meter =
        usage::Meter { cgroups: cgroups.clone().ok(), containerizer: containerizer.clone() };
    let oversubscription =
        oversubscription.with_modules(&config.oversubscription, &modules, meter.clone())?;
    let recorder = Arc::new(usage::Recorder::new(config.work_dir.clone(), meter));
    let mut event_loop = EventLoop {
        data: SharedData::with_history(state, history),
        settings: Settings {
            tokens: tokens.clone(),
            speaks_tls: tls.is_some(),
            socket: socket_path,
            confined_socket,
            ..startup::settings(&config, address, &containerizer)
        },
        log,
        modules: modules.clone(),
        inputs: received,
        security: Arc::clone(&security),
        effects: Effects::new(
            containerizer.clone(),
            inputs.clone(),
            &config.work_dir,
            Arc::clone(&volumes),
            Arc::clone(&health),
        ),
        usage: Arc::clone(&recorder),
        parked: VecDeque::new(),
        deferral: Deferral::default(),
    };
    let began = Instant::now();
    recovery::recover_containers(
        &mut event_loop,
        &info,
        &config.runtime_dir(),
        cgroups.as_deref().ok(),
        &containerizer,
    )?;
    containerizer.watch_disk(min_free.max(reserve.saturating_mul(2)));
    let monitored = (event_loop.data.clone(), containerizer.clone(), feed.clone());
    let sandboxes = Sandboxes::new(&config.work_dir, event_loop.data.clone());
    let kept = Arc::new(crate::volumes::CopyStore::new(&config.work_dir));
    let _monitors =
        eviction::start(&config, cgroups.clone().ok(), sandboxes.clone(), kept.clone(), monitored);
    let _observer = crate::runtime::host::observe(
        &config,
        &info,
        crate::runtime::ingress::address(&config),
        feed.clone(),
    );
    let samplers = usage::start(&recorder, &event_loop.data, feed.clone());
    let _logs = crate::runtime::logs::start(&config, &info.hostname, feed.clone());
    let estimate = oversubscription.estimate(&event_loop.data);
    event_loop.decide(|transition| transition.estimated(estimate))?;
    let pruned = gc::prune_images(&config, containerizer.clone());
    let volumes = Arc::new(crate::volumes::Host {
        data: event_loop.data.clone(),
        directories: volumes,
        kept,
        replicas: containerizer.replicas(),
        work_dir: config.work_dir.clone(),
        runtime_dir: config.runtime_dir(),
        tls: tls.clone(),
        reserved_bytes: min_free.max(reserve),
        served: std::sync::Mutex::default(),
    });
    let copied = Box::pin(crate::volumes::run(Arc::clone(&volumes), feed.clone()));
    let api =
        Api::new(config.clone(), address, event_loop.data.clone(), containerizer, inputs.clone())
            .recovered_in(began.elapsed())
            .with_health(&health)
            .with_usage(Arc::clone(&recorder))
            .with_images(pushed, secret_store.clone())
            .with_volumes(volumes)
            .with_leases(Arc::clone(&leases))
            .guarded_by(access);
    let collected = gc::run(&config, event_loop.data.clone(), sandboxes, api.sandboxes());
    let saved = history_file::run(config.work_dir.clone(), event_loop.data.clone());
    let estimates = oversubscription.run(event_loop.data.clone(), inputs.clone());
    tracing::info!(%address, work_dir = %config.work_dir.display(), "agent started");
    let proxied = Box::pin(crate::runtime::ingress::run(
        &config,
        feed.clone(),
        Arc::clone(&recorder),
        inputs.clone(),
    ));
    let shutdown = Box::pin(host_shutdown::prepare(&leases, inputs.clone()));
    let unregister_signal = unregister_on(unregister_signal, inputs.clone());
    let renewals = Box::pin(agent_containers::storage::identity::renew(
        secret_store.clone(),
        config.runtime_dir(),
    ));
    let masters = (config.master.0.clone(), security.connect_options());
    let session = Session::new(
        inputs,
        masters,
        config.registration_backoff_factor,
        modules,
        Arc::clone(&health),
        RecoveryFence::load(&config.work_dir),
    )
    .with_zookeeper(config.master.zookeeper())
    .with_secrets(secret_store, config.secrets.secret_resolver.is_some())
    .following(current_masters)
    .reporting_masters_to(known_masters)
    .feeding(feed.clone());
    let ended = tokio::select! {
        ended = event_loop.run() => match ended.inspect(|_| crate::runtime::ingress::stop(&config.work_dir))? {
            StopReason::Left => Ok(()),
            StopReason::Removed(reason) => Err(RunError::Removed(reason)),
            StopReason::Gone => Err(RunError::Gone(config.work_dir.clone())),
        },
        () = unregister_signal => Ok(()),
        () = reloads => Ok(()),
        () = return_freed_memory() => Ok(()),
        () = protect_memory(cgroups.as_deref().ok()) => Ok(()),
        () = http::connections::serve(listener, [socket, confined], tls, Arc::new(api)) => Ok(()),
        () = session.run() => Ok(()),
        () = collected => Ok(()),
        () = pruned => Ok(()),
        () = renewals => Ok(()),
        () = saved => Ok(()),
        () = proxied => Ok(()),
        () = copied => Ok(()),
        () = saving_feed => Ok(()),
        () = networking => Ok(()),
        () = health.monitor() => Ok(()),
        () = estimates => Ok(()),
        () = stop.cancelled().then(|()| shutdown) => Ok(()),
    };
    drop(samplers);
    recorder.flush();
    // An agent that has left the cluster has no containers. One that only stops leaves their network running.
    if !stop.is_cancelled()
        && matches!(ended, Ok(()) | Err(RunError::Removed(_) | RunError::Gone(_)))
    {
        member.leave();
    }
    if let Ok(cgroups) = cgroups {
        cgroups.leave();
    }
    ended
}

/// Keeps `memory.low` of the cgroups above the containers current. Never completes.
async fn protect_memory(cgroups: Option<&Cgroups>) {
    while let Some(cgroups) = cgroups.filter(|cgroups| cgroups.is_unified()).cloned() {
        // Joining fails only at shutdown.
        let _ = tokio::task::spawn_blocking(move || cgroups.propagate_memory_protection()).await;
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    }
    std::future::pending::<()>().await;
}

/// Returns freed pages to the kernel, because mimalloc has no background thread for that. Never completes.
async fn return_freed_memory() {
    loop {
        tokio::time::sleep(std::time::Duration::from_secs(8)).await;
        // Joining fails only at shutdown.
        let _ = tokio::task::spawn_blocking(|| mimalloc::collect(true)).await;
    }
}

/// Requests unregistration on each signal, until the event loop stops.
async fn unregister_on(mut unregister_signal: Signal, inputs: mpsc::Sender<Input>) {
    while unregister_signal.recv().await.is_some() && inputs.send(Input::Unregister).await.is_ok() {
    }
}
