# Prometheus alert rules for /metrics/prometheus. They assume one scrape job per cluster.
groups:
  - name: mesolith
    rules:
      - alert: MesolithNoLeader
        expr: max by (job) (mesolith_master_elected) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No master of {{ $labels.job }} is the leader"
      - alert: MesolithDown
        expr: up == 0 and on (job, instance) max_over_time(mesolith_system_cpus_capacity[1d])
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
      - alert: MesolithQuorumDegraded
        expr: count by (job) (mesolith_master_elected) < max by (job) (mesolith_journal_members)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value }} masters of {{ $labels.job }} are up"
      - alert: MesolithFrequentElections
        expr: changes(mesolith_journal_term[10m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value }} elections in 10 minutes"
      - alert: MesolithJournalStopped
        expr: mesolith_journal_stopped == 1
        labels: {severity: critical}
        annotations:
          summary: "The journal of {{ $labels.instance }} has stopped; check its disk"
      - alert: MesolithClockSkew
        expr: abs(mesolith_journal_clock_skew_seconds) > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the cluster's time by {{ $value }} s"
      - alert: MesolithJournalTimeAhead
        expr: max by (job) (mesolith_journal_time_ahead_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The journal's time is {{ $value }} s ahead, so timeouts take twice as long"
      - alert: MesolithSlowCommits
        expr: histogram_quantile(0.99, rate(mesolith_journal_commit_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The p99 commit latency of {{ $labels.instance }} exceeds 500 ms"
      - alert: MesolithAgentsUnreachable
        expr: mesolith_master_agents{state="unreachable"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} agents are unreachable"
      - alert: MesolithAgentUnhealthy
        expr: mesolith_master_agent_unhealthy == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Agent {{ $labels.hostname }} cannot run tasks and is not offered: {{ $labels.cause }}"
      - alert: MesolithConflictingMasters
        expr: mesolith_master_conflicting_masters > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} masters of Mesos or another cluster are published at the ZooKeeper path of {{ $labels.job }}"
      - alert: MesolithZooKeeperUnavailable
        expr: mesolith_master_zookeeper_unavailable == 1 and on (job, instance) mesolith_master_elected == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The leader of {{ $labels.job }} cannot publish itself in ZooKeeper"
      - alert: MesolithAgentNotRegistered
        expr: mesolith_agent_registered == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not connected to a leader"
      - alert: MesolithContainerLaunchErrors
        expr: increase(mesolith_agent_container_launch_errors_total[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: "Containers fail to launch on {{ $labels.instance }}"
      - alert: MesolithServiceDegraded
        expr: mesolith_services_instances_healthy < mesolith_services_instances_desired and mesolith_services_deploying == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.service }} has only {{ $value }} healthy instances"
      - alert: MesolithDeploymentStalled
        expr: mesolith_services_deploying == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.service }} has been deploying for 30 minutes"
      - alert: MesolithDeploymentFailed
        expr: mesolith_services_deployment_failed == 1
        labels: {severity: warning}
        annotations:
          summary: "The latest deployment of service {{ $labels.service }} failed"
      - alert: MesolithJobFailed
        expr: mesolith_jobs_failures_since_success > 0
        labels: {severity: warning}
        annotations:
          summary: "The latest run of job {{ $labels.name }} failed"
      - alert: MesolithJobSkipped
        expr: max by (job, name) (increase(mesolith_jobs_slots_missed_total[1h]) + increase(mesolith_jobs_slots_overlapped_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Job {{ $labels.name }} did not run at a scheduled time"
      - alert: MesolithWebhookFailing
        expr: mesolith_webhooks_failing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} webhooks cannot deliver their notifications"
      - alert: MesolithClusterNearlyFull
        expr: mesolith_master_resource_used / mesolith_master_resource_capacity > 0.9
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Over 90% of {{ $labels.resource }} is in use"
      - alert: MesolithCertificateExpiring
        expr: (mesolith_security_certificate_expiry_seconds > 0) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within 14 days"
      - alert: MesolithIngressCertificateExpiring
        expr: mesolith_conditions_active{code=~"certificate-expiring|certificate-expired"}
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.object }} expires soon, or has expired"
      - alert: MesolithIngressOrderFailing
        expr: mesolith_ingress_certificate_failures >= 4
        labels: {severity: warning}
        annotations:
          summary: "The ACME orders for {{ $labels.host }} fail; see mesolith ingress show"
      - alert: MesolithRequestsFailing
        expr: max by (job, service) (mesolith_ingress_requests_failing) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "At least 5% of the requests to {{ $labels.service }} fail; see mesolith top {{ $labels.service }} --since 1h"
      - alert: MesolithIngressHostFailing
        expr: mesolith_ingress_problems > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The ingress of {{ $labels.hostname }} does not serve all its ports, has crashed or lacks memory; see mesolith ingress show"
      - alert: MesolithVoterBehind
        expr: max by (job, object) (mesolith_conditions_active{code=~"voter-behind|master-unreachable"}) == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The master {{ $labels.object }} does not follow the leader; see mesolith conditions"
      - alert: MesolithReloadFailed
        expr: mesolith_security_last_reload_failed == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejected its security files on SIGHUP"
