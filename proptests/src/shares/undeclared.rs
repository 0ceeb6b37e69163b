//! Services that declare nothing: their definitions, the agents' reports about them, and the memory that they really use.

use std::sync::Arc;

use controllers::overuse::{OveruseRecorder, Reports};
use controllers::{Driver, Input};
use platform_state::usage::Overuse;
use scheduler_core::model::{Path, Scale, Workload};
use scheduler_core::testing::{definition, path, spec};
use scheduler_core::{Host, services};
use statemachine::resources::{Name, Scalar};

use super::leader::Leader;
use super::mix::{Mix, Tenant};

/// The group of these services.
pub(super) const GROUP: &str = "/undeclared";

fn id_of(tenant: &Tenant) -> Path {
    path(&format!("{GROUP}/{}", tenant.role))
}

/// Deploys a tenant's service on every agent, if it has one.
pub(super) fn deploy(leader: &mut Leader, tenant: &Tenant) -> Result<(), String> {
    if tenant.undeclared == Overuse::default() {
        return Ok(());
    }
    let mut task = spec(1);
    let needs = Arc::make_mut(&mut task.needs);
    (needs.role, needs.tasks[0].cpus, needs.tasks[0].mem) =
        (tenant.role.into(), Scalar(0), Scalar(8000));
    let services = vec![definition(id_of(tenant).as_str(), task, Scale::PerAgent)];
    decide(
        leader,
        &services::Command::Change(services::Change { services, ..services::Change::default() }),
    )
}

fn decide(leader: &mut Leader, command: &services::Command) -> Result<(), String> {
    leader.scheduler.decide(&mut leader.cluster, command).map_err(|error| error.to_string())?;
    leader.iterate()
}

/// Passes noisy measurements through the real controller.
pub(super) fn report(
    leader: &mut Leader,
    driver: &mut Driver<OveruseRecorder>,
    mix: &Mix,
    uptime_ms: u64,
) -> Result<(), String> {
    let (state, mut reports) = (leader.scheduler.state(), Reports::new());
    for tenant in &mix.tenants {
        let Some(service) = state.services.get(&id_of(tenant)) else { continue };
        for instance in service.instances.values() {
            let noise = Overuse {
                millicpus: leader.cluster.rng.below(100),
                memory_mb: leader.cluster.rng.below(100),
            };
            let measured = tenant.undeclared.merge(noise, u64::saturating_sub);
            reports
                .entry(instance.agent)
                .or_default()
                .push((Workload::Service(service.id.clone()), measured));
        }
    }
    let view = leader.cluster.view();
    let plan = driver.step(Input { state, view, calendar: view.now, uptime_ms }, &reports);
    plan.commands.iter().flatten().try_for_each(|command| decide(leader, command))
}

/// Returns by how much the tasks, the offers and the services' true peak exceed the memory of the fullest agent.
pub(super) fn overcommitted_mb(leader: &Leader, mix: &Mix) -> u64 {
    let hidden: u64 = mix.tenants.iter().map(|tenant| tenant.undeclared.memory_mb).sum();
    let agents = leader.cluster.world.state.agents.values().map(|agent| {
        let [used, offered, total] = [&agent.used, &agent.offered, &agent.total]
            .map(|part| part.scalar(&Name::Mem).to_f64() as u64);
        (used + offered + hidden).saturating_sub(total)
    });
    agents.max().unwrap_or(0)
}
