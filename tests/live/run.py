"""Runs the live scenarios: real clients against a real cluster."""

import argparse
import os
import random
import signal
import sys
import time
import traceback
from unittest import SkipTest

import suites
from parallel import run_all
from scenarios import (
    access,
    agent_health,
    autoscaling,
    availability,
    backups,
    backups_cost,
    backups_expiry,
    backups_faults,
    backups_features,
    backups_files,
    backups_mounts,
    backups_proof,
    backups_recovery,
    backups_repository,
    backups_restores,
    backups_saved,
    backups_storage,
    bad_releases,
    batch_queue,
    channel,
    client,
    clocks,
    colocation,
    commands,
    compose,
    compose_adoption,
    compose_build,
    compose_comparison,
    compose_containers,
    compose_health,
    compose_mounts,
    compose_pipes,
    compose_projects,
    compose_proof,
    compose_releases,
    compose_restrictions,
    compose_second_day,
    compose_traefik,
    compose_viewers,
    configuration,
    crashes,
    dashboard,
    dead_agent,
    discovery,
    dns,
    dns_api,
    docker,
    drain,
    drivers,
    etcd,
    everyday,
    eviction,
    executor,
    explanations,
    failover,
    faults,
    flood,
    framework_stops,
    fuzz,
    groups,
    guides,
    hosts,
    image_push,
    image_versions,
    incidents,
    ingress,
    ingress_gaps,
    ingress_grpc,
    ingress_local,
    ingress_sites,
    job_runs,
    jobs,
    kill,
    leave,
    leave_marathon,
    lend,
    lending,
    libmesos,
    load_balancing,
    logs,
    lost_failover,
    marathon_client,
    member_stops,
    members,
    migration,
    module_access,
    module_kinds,
    module_priority,
    monitoring,
    moves,
    namespaces,
    network,
    network_encryption,
    network_options,
    network_setup,
    node_add,
    node_changes,
    node_upgrade,
    nodes,
    nodes_benchmark,
    nodes_migration,
    operator_sequences,
    operators,
    outages,
    outside,
    package,
    package_build,
    past,
    patroni,
    placement,
    preparation,
    problems,
    production,
    project_routes,
    protection,
    python_library,
    quorum,
    reconcile,
    relay,
    released_api,
    reservations,
    restore,
    restore_confirmation,
    retirement,
    reverted_master,
    reverted_volume,
    routes,
    scheduler_api,
    secret_access,
    secret_store,
    security,
    service_checks,
    services,
    services_access,
    serving,
    sessions,
    shared_hosts,
    shares,
    soak,
    spark,
    stale_tables,
    stored_data,
    stored_host,
    superseded,
    takeover,
    takeover_marathon,
    takeover_switch,
    takeover_v0,
    task_slots,
    tasks,
    team_acls,
    team_arrays,
    team_batch,
    team_clients,
    team_data,
    team_frameworks,
    team_scheduler,
    team_spark,
    tokens,
    tutorial,
    tutorials,
    uninterrupted,
    upgrade,
    upgrade_managed,
    upgrade_proof,
    upgrade_workloads,
    usage,
    vanished_scheduler,
    volume_archives,
    volume_disk,
    volume_failover,
    volume_failover_spared,
    webhooks,
    what_if,
    why,
    why_members,
    workload_history,
    workload_requests,
    zk,
)
from systems import cassandra, dask, hadoop, kafka, opensearch, spark_standalone, storm

SCENARIOS = {
    "tasks": tasks.run,
    "kill": kill.run,
    "leave": leave.run,
    "dead-agent": dead_agent.run,
    "access": access.run,
    "security": security.run,
    "nodes": nodes.run,
    "node-add": node_add.run,
    "node-changes": node_changes.run,
    "node-addresses": node_changes.run_all_at_once,
    "node-restore": node_changes.run_restore,
    "node-nat": node_changes.run_nat,
    "node-upgrade": node_upgrade.run,
    "nodes-migration": nodes_migration.run,
    "usage": usage.run,
    "problems": problems.run,
    "everyday": everyday.run,
    "tokens": tokens.run,
    "relay": relay.run,
    "team-acls": team_acls.run,
    "team-batch": team_batch.run,
    "team-frameworks": team_frameworks.run,
    "namespaces": namespaces.run,
    "eviction": eviction.run,
    "protection": protection.run,
    "routes": routes.run,
    "serving": serving.run,
    "flood": flood.run,
    "vanished-scheduler": vanished_scheduler.run,
    "reconcile": reconcile.run,
    "reservations": reservations.run,
    "operators": operators.run,
    "commands": commands.run,
    "explanations": explanations.run,
    "monitoring": monitoring.run,
    "dashboard": dashboard.run,
    "migration-master": migration.run_master,
    "migration-agent": migration.run_agent,
    "takeover": takeover.run,
    "takeover-marathon": takeover_marathon.run,
    "takeover-switch": takeover_switch.run,
    "takeover-v0": takeover_v0.run,
    "package": package.run,
    "package-build": package_build.run,
    "executor": executor.run,
    "docker": docker.run,
    "groups": groups.run,
    "go-v0": drivers.run_go_v0,
    "go-v1": drivers.run_go_v1,
    "failover": failover.run,
    "latency": quorum.latency,
    "recovery": quorum.recovery,
    "superseded": superseded.run,
    "clocks": clocks.run,
    "disk": quorum.disk,
    "backup-access": quorum.backup_access,
    "discovery": discovery.run,
    "dns": dns.run,
    "dns-api": dns_api.run,
    "network": network.run,
    "network-encryption": network_encryption.run,
    "network-options": network_options.run,
    "network-setup": network_setup.run,
    "stale-tables": stale_tables.run,
    "services": services.run,
    "availability": availability.run,
    "backups": backups.run,
    "backups-conflict": backups.run_conflict,
    "backups-expiry": backups_expiry.run,
    "backups-recovery": backups_recovery.run,
    "backups-restores": backups_restores.run,
    "operations": operator_sequences.run,
    "backups-interrupted": backups.run_interrupted,
    "etcd": etcd.run,
    "service-checks": service_checks.run,
    "services-access": services_access.run,
    "secrets": secret_store.run,
    "secrets-access": secret_access.run,
    "workload-history": workload_history.run,
    "preparation": preparation.run,
    "project-routes": project_routes.run,
    "image-versions": image_versions.run,
    "image-push": image_push.run,
    "compose-comparison": compose_comparison.run,
    "compose-adoption": compose_adoption.run,
    "compose-build": compose_build.run,
    "compose-containers": compose_containers.run,
    "compose-pipes": compose_pipes.run,
    "volume-archives": volume_archives.run,
    "leave-marathon": leave_marathon.run,
    "postgres": services.run_postgres,
    "marathon-client": marathon_client.run,
    "load-balancing": load_balancing.run,
    "ingress": ingress.run,
    "outside": outside.run,
    "ingress-gaps": ingress_gaps.run,
    "ingress-local": ingress_local.run,
    "compose": compose.run,
    "rollouts": bad_releases.run,
    "compose-health": compose_health.run,
    "compose-releases": compose_releases.run,
    "compose-preview": compose_projects.run_preview,
    "compose-projects": compose_projects.run,
    "compose-viewers": compose_viewers.run,
    "team-data": team_data.run,
    "compose-mounts": compose_mounts.run,
    "compose-restrictions": compose_restrictions.run,
    "jobs": jobs.run,
    "job-runs": job_runs.run,
    "webhooks": webhooks.run,
    "client": client.run,
    "logs": logs.run,
    "logs-teams": logs.run_teams,
    "logs-upgrade": logs.run_upgrade,
    "why-members": why_members.run,
    "task-slots": task_slots.run,
    "team-arrays": team_arrays.run,
    "preemption": jobs.run_preemption,
    "queue": batch_queue.run,
    "shares": shares.run,
    "sessions": sessions.run,
    "drain": drain.run,
    "past": past.run,
    "production": production.run,
    "restore": restore.run,
    "restore-confirmation": restore_confirmation.run,
    "reverted-master": reverted_master.run,
    "reverted-volume": reverted_volume.run,
    "stored_data": stored_data.run,
    "upgrade": upgrade.run,
    "upgrade-older": upgrade.run_older,
    "stored-workloads": upgrade_workloads.run_stored,
    "upgrade-workloads": upgrade_workloads.run,
    "stored-host": stored_host.run,
    "upgrade-managed": upgrade_managed.run,
    "channel": channel.run,
    "channel-mixed": channel.run_mixed,
    "released-api": released_api.run,
    "workload-requests": workload_requests.run,
    "scheduler-api": scheduler_api.run,
    "python-library": python_library.run,
    "fuzz": fuzz.run,
    "lend": lend.run,
    "lending": lending.run,
    "module-priority": module_priority.run,
    "module-access": module_access.run,
    "module-kinds": module_kinds.run,
    "module-fallback": module_kinds.run_fallback,
    "zookeeper": zk.run,
    "configuration": configuration.run,
    "agent-health": agent_health.run,
    "hosts": hosts.run,
    "hosts-tls": hosts.run_tls,
    "reboot": configuration.reboot,
    "zk-quorum": configuration.zk_quorum,
    "libmesos": libmesos.run,
    "libmesos-tls": libmesos.run_tls,
    "spark-coarse": spark.run_coarse,
    "spark-fine": spark.run_fine,
    "crashes": crashes.run,
    "faults": faults.run,
}
# The main paths, the access tests, and the released APIs and data.
SHORT = ["tasks", "failover", "restore", "drain", "routes", "namespaces", "services-access", "released-api", "stored-workloads"]
SHORT += ["stored-host", "logs", "services", "service-checks", "volume-archives", "image-push", "ingress", "jobs", "job-runs", "queue"]
SHORT += ["lending", "team-data", "team-frameworks"]
SHORT += ["client", "backups", "team-batch", "team-arrays", "compose", "compose-containers", "compose-pipes", "compose-adoption"]
SHORT += ["rollouts", "stored_data"]
# These are slow, or need root or software that CI does not install. They run only when named, as in the qualification.
ON_REQUEST = {"native-v0": drivers.run_native, "spark-isolated": spark.run_isolated, "spark-preempted": spark.run_preempted}
ON_REQUEST |= {"network-long": network.run_long, "network-vxlan": network.run_unencrypted}
ON_REQUEST |= {"shared-hosts": shared_hosts.run, "volume-disk": volume_disk.run}
ON_REQUEST |= {"other-builders": compose_build.run_others}
ON_REQUEST |= {"eviction-long": eviction.run_long, "protection-long": protection.run_long}
ON_REQUEST |= {"colocation-latency": colocation.run_latency, "colocation-experiment": colocation.run_experiment}
ON_REQUEST |= {"lending-long": lending.run_long, "idle-containers": protection.run_density}
ON_REQUEST |= {"compose-releases-long": compose_releases.run_long}
ON_REQUEST |= {"autoscaling": autoscaling.run, "what-if": what_if.run}
ON_REQUEST |= {"why": why.run, "incidents": incidents.run, "incidents-quiet": incidents.run_quiet}
ON_REQUEST |= {"outages": outages.run, "alertmanager": outages.run_alertmanager}
ON_REQUEST |= {"tutorial": tutorial.run, "tutorials": tutorials.run, "guides": guides.run}
ON_REQUEST |= {"compose-lost-host": compose_pipes.lose_host, "compose-postgres-tls": compose_restrictions.run_postgres}
ON_REQUEST |= {"spark-managed": team_batch.run_spark, "spark-team": team_spark.run, "snakemake": team_batch.run_snakemake}
ON_REQUEST |= {"team-frameworks-long": team_frameworks.run_long}
ON_REQUEST |= {"mpi": batch_queue.run_mpi, "shares-long": shares.run_minutes}
ON_REQUEST |= {"nodes-recovery": nodes.run_recovery, "nodes-hour": nodes.run_hour, "nodes-benchmark": nodes_benchmark.run}
ON_REQUEST |= {"compose-proof": compose_proof.run, "compose-benchmark": compose_proof.run_benchmark}
ON_REQUEST |= {"rollouts-proof": bad_releases.run_proof, "rollouts-applications": bad_releases.run_applications}
ON_REQUEST |= {"swarm-comparison": bad_releases.run_swarm}
ON_REQUEST |= {"second-day": compose_second_day.run, "compose-traefik": compose_traefik.run}
ON_REQUEST |= {"retirement": retirement.run, "team-scheduler": team_scheduler.run}
ON_REQUEST |= {"libmesos-team": team_clients.run}
ON_REQUEST |= {"usage-benchmark": usage.run_benchmark}
ON_REQUEST |= {"ingress-long": ingress.run_long, "h2spec": ingress_local.run_h2spec, "ingress-sites": ingress_sites.run}
ON_REQUEST |= {"backups-cost": backups_cost.run, "backups-mounts": backups_mounts.run, "backups-saved": backups_saved.run}
ON_REQUEST |= {"restore-revoked": backups_saved.run_revoked}
ON_REQUEST |= {"backups-proof": backups_proof.run, "backups-faults": backups_faults.run, "backups-features": backups_features.run}
ON_REQUEST |= {"operations-proof": operator_sequences.run_proof}
ON_REQUEST |= {"backups-repository": backups_repository.run, "backups-owner": backups_repository.run_owner}
ON_REQUEST |= {"backups-append-only": backups_repository.run_append_only}
ON_REQUEST |= {"backups-files": backups_files.run, "backups-storage": backups_storage.run}
ON_REQUEST |= {"volume-failover": volume_failover.run, "volume-failover-partitions": volume_failover.run_partitions}
ON_REQUEST |= {"volume-failover-leader": volume_failover.run_leader}
ON_REQUEST |= {"lost-failover": lost_failover.run, "volume-failover-spared": volume_failover_spared.run}
ON_REQUEST |= {"upgrade-masters-first": upgrade_proof.run_masters_first, "upgrade-agents-first": upgrade_proof.run_agents_first}
ON_REQUEST |= {"patroni": patroni.run, "members": members.run, "member-stops": member_stops.run, "soak": soak.run}
ON_REQUEST |= {"framework-stops": framework_stops.run}
ON_REQUEST |= {"kafka": kafka.run, "opensearch": opensearch.run}
ON_REQUEST |= {"cassandra": cassandra.run, "cassandra-scaling": cassandra.run_scaling}
ON_REQUEST |= {"uninterrupted": uninterrupted.run, "placement": placement.run, "moves": moves.run, "grpc": ingress_grpc.run}
ON_REQUEST |= {"hadoop": hadoop.run, "spark-standalone": spark_standalone.run, "storm": storm.run}
ON_REQUEST |= {"dask": dask.run, "dask-teams": dask.run_teams}


STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)


def stop(number, _):
    """Exits through the cleanup handlers, and ignores further signals so that they can finish."""
    for each in STOP_SIGNALS:
        signal.signal(each, signal.SIG_IGN)
    sys.exit(128 + number)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("mesolith", help="the binary")
    parser.add_argument("scenario", nargs="*", help=f"of {', '.join(SCENARIOS)}; all by default")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--fuzz-seconds", type=float, default=fuzz.seconds, help="the duration of the fuzz scenario")
    parser.add_argument("--faults", type=int, default=faults.count, help="the number of faults in the faults scenario")
    parser.add_argument("--masters", type=int, default=faults.masters, choices=(3, 5), help="masters in the faults scenario")
    parser.add_argument("--agents", type=int, default=faults.agents, choices=range(1, 21), help="agents in the faults scenario")
    parser.add_argument("--short", action="store_true", help="run only the main scenarios")
    parser.add_argument("--jobs", type=int, default=1, help="the number of scenarios at a time; without root, 1")
    parser.add_argument("--check", action="store_true", help="only check that CI or the qualification runs every scenario")
    arguments = parser.parse_intermixed_args()
    if (arguments.check or not arguments.scenario) and (problems := suites.problems(SCENARIOS, ON_REQUEST)):
        sys.exit("\n".join(problems))
    if arguments.check:
        return
    fuzz.seconds = arguments.fuzz_seconds
    faults.count, faults.masters, faults.agents = arguments.faults, arguments.masters, arguments.agents
    for each in STOP_SIGNALS:
        signal.signal(each, stop)
    print(f"seed {arguments.seed}", flush=True)
    names = arguments.scenario or (SHORT if arguments.short else list(SCENARIOS))
    if arguments.jobs > 1 and os.geteuid() == 0:
        shared = ("seed", "fuzz_seconds", "faults", "masters", "agents")
        flags = [f"--{key.replace('_', '-')}={getattr(arguments, key)}" for key in shared]
        outcomes = run_all([__file__, arguments.mesolith, *flags], names, arguments.jobs)
        passed, failed = outcomes["passed"], outcomes["failed"]
    else:
        passed, failed = run_in_turn(arguments, names)
    print(f"{passed} passed, {failed} failed")
    sys.exit(1 if failed or not passed else 0)


def run_in_turn(arguments, names):
    passed, failed = 0, 0
    for name in names:
        started = time.monotonic()
        try:
            (SCENARIOS | ON_REQUEST)[name](arguments.mesolith, random.Random(f"{arguments.seed} {name}"))
            outcome, passed = "ok", passed + 1
        except SkipTest as reason:
            print(f"live {name} ... skipped: {reason}", flush=True)
            continue
        except Exception:  # noqa: BLE001 - the remaining scenarios still run
            traceback.print_exc()
            outcome, failed = "FAILED", failed + 1
        print(f"live {name} ... {outcome} ({time.monotonic() - started:.1f} s)", flush=True)
    return passed, failed


if __name__ == "__main__":
    main()
