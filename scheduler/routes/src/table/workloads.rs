//! The routes of services, jobs and what belongs to them.

use platform_state::secrets::{FILE_BYTES_MAX, VALUE_BYTES_MAX};
use protocol::access::Action::{
    ChangeQuorum, DrainAgents, MarkAgentsGone, TeardownFrameworks, UpdateQuotas,
};
use serde_json::Value;

use crate::endpoint::Raw;
use crate::route::LARGE;
use crate::route::Permission::{Acl, Administrator, Member, ObjectAcl};
#[allow(clippy::wildcard_imports, reason = "the table names nearly all of them")]
use crate::types::*;

routes! {
    "/api/workloads/";

    /// List the services
    SERVICES = GET "services" [prefix, details], () => Services, Member, LARGE, Safe;
    /// Show a service with its instances and versions
    SERVICE = GET "services/{id}", () => Service, Member, LARGE, Safe;
    /// Create or replace services
    DEFINE_SERVICES = PUT "services" [force, forceUnsatisfiable, sharesWith, origin],
        DefineServices => Started | Plan, Member, LARGE, Replayed;
    /// Stop and delete a service
    DELETE_SERVICE = DELETE "services/{id}" [force, destroyVolumes], () => Started | Plan, Member, LARGE, Replayed;
    /// Change the number of instances
    SCALE_SERVICE = POST "services/{id}/scale" [force, sharesWith], ScaleService => Started | Plan, Member, LARGE, Replayed;
    /// Replace all instances
    RESTART_SERVICE = POST "services/{id}/restart" [force, sharesWith], () => Started | Plan, Member, LARGE, Replayed;
    /// Return to an earlier version
    ROLL_BACK_SERVICE = POST "services/{id}/rollback" [force, forceUnsatisfiable, sharesWith],
        RollBackService => Started | Plan, Member, LARGE, Replayed;
    /// Create, replace and delete services of a group
    DEFINE_GROUP = PUT "groups/{id}" [force, destroyVolumes, sharesWith, recreate, renew, noRecreate, origin],
        DefineGroup => Started | Plan, Member, LARGE, Replayed;
    /// Delete a group with its services
    DELETE_GROUP = DELETE "groups/{id}" [force, destroyVolumes], () => Started | Plan, Member, LARGE, Replayed;
    /// Stop, start, restart or signal services of a group, and keep their containers
    CONTROL_GROUP = POST "groups/{id}/control" [force], ControlGroup => Started | Plan, Member, LARGE, Replayed;
    /// Undo the latest deployment of a group's services
    ROLL_BACK_GROUP = POST "groups/{id}/rollback" [force], () => Started | Plan, Member, LARGE, Replayed;

    /// Show the pulled images of a Compose project, and the hosts of its removed services
    PROJECT = GET "projects/{id}" [checkout], () => ProjectRecords, Member, LARGE, Safe;
    /// Set or delete some of those records
    CHANGE_PROJECT = POST "projects/{id}", ChangeProject => () | Plan, Member, LARGE, Replayed;
    /// Delete the records, removed definitions, host names and group of a project that has no service or job
    DELETE_PROJECT = DELETE "projects/{id}", () => () | Plan, Member, LARGE, Replayed;
    /// Remove services and jobs of a project, and then the volumes and other objects that the request selects
    REMOVE_PROJECT = POST "removals/{id}" [plan, checkout],
        RemoveProject => StartedOperation | OperationPlan, Member, LARGE, Replayed;
    /// Start an isolated copy of a project on one of its backups
    COPY_PROJECT = POST "copies/{id}" [plan], CopyProject => StartedOperation | OperationPlan, Member, LARGE, Replayed;

    /// List the releases of a Compose project
    RELEASES = GET "releases/{id}" [number], () => Releases, Member, LARGE, Safe;
    /// Start a release, which the leader carries out
    START_RELEASE = PUT "releases/{id}" [force, sharesWith, recreate, renew, noRecreate, checkout],
        DefineRelease => StartedRelease | ReleasePlan, Member, LARGE, Replayed;
    /// Start a release that restores an earlier one
    ROLL_BACK_RELEASE = POST "releases/{id}/rollback" [checkout],
        RollBackRelease => StartedRelease | ReleasePlan, Member, LARGE, Replayed;

    /// Create or replace a list of Marathon apps
    MARATHON_APPS = PUT "marathon/apps" [force, forceUnsatisfiable, destroyVolumes], Value => Started | Plan, Member, LARGE, Replayed;
    /// Create or replace a Marathon app
    MARATHON_APP = PUT "marathon/apps/{id}" [force, forceUnsatisfiable, destroyVolumes], Value => Started | Plan, Member, LARGE, Replayed;
    /// Create or replace a Marathon pod
    MARATHON_POD = PUT "marathon/pods/{id}" [force, forceUnsatisfiable, destroyVolumes], Value => Started | Plan, Member, LARGE, Replayed;
    /// Replace the lists of Marathon's root group
    MARATHON_ROOT = PUT "marathon/groups" [force, destroyVolumes], Value => Started | Plan, Member, LARGE, Replayed;
    /// Create a Marathon group, or replace its lists
    MARATHON_GROUP = PUT "marathon/groups/{id}" [force, destroyVolumes], Value => Started | Plan, Member, LARGE, Replayed;
    /// Take over the instances of a stopped Marathon
    ADOPT = POST "adoption", AdoptFramework => Adoption, ObjectAcl(TeardownFrameworks), LARGE, Replayed;

    /// List the secrets, without their values
    SECRETS = GET "secrets", () => Secrets, Member, LARGE, Safe;
    /// Set a secret to the raw request body, and update its services and jobs
    SET_SECRET = PUT "secrets/{secret}" [force, deploy], Raw => Option<Started> | Plan, Member, VALUE_BYTES_MAX, Safe;
    /// Remove a secret that is not in use
    REMOVE_SECRET = DELETE "secrets/{secret}", () => () | Plan, Member, LARGE, Replayed;
    /// List the files that the client has uploaded
    FILES = GET "files", () => UploadedFiles, Member, LARGE, Safe;
    /// Upload the raw request body as a file
    UPLOAD_FILE = PUT "files/{digest}", Raw => () | Plan, Member, FILE_BYTES_MAX, Safe;

    /// List the persistent volumes of all services
    VOLUMES = GET "volumes", () => Volumes, Member, LARGE, Safe;
    /// List the tasks and volumes that no definition covers
    UNDEFINED = GET "undefined", () => UndefinedWorkloads, Member, LARGE, Safe;
    /// Destroy the volumes of an instance, or the retained ones
    WIPE_VOLUMES = POST "services/{id}/wipe", WipeVolumes => () | Plan, Member, LARGE, Replayed;
    /// Give retained volumes to another service or owner
    MOVE_VOLUMES = POST "services/{id}/move-volumes", MoveVolumes => () | Plan, Member, LARGE, Replayed;
    /// Continue with volumes whose copies are older than the masters have counted
    ACCEPT_VOLUMES = POST "services/{id}/accept-volumes", () => () | Plan, Member, LARGE, Replayed;
    /// Allow empty volumes again after a restore of the masters
    CONFIRM_RESTORE = POST "confirm-restore", () => () | Plan, Administrator, LARGE, Replayed;

    /// List the running and the ended deployments
    DEPLOYMENTS = GET "deployments", () => Deployments, Member, LARGE, Safe;
    /// Show a deployment and its progress
    DEPLOYMENT = GET "deployments/{id}", () => DeploymentProgress, Member, LARGE, Safe;
    /// Continue beyond the canaries
    PROMOTE_DEPLOYMENT = POST "deployments/{id}/promote", () => () | Plan, Member, LARGE, Replayed;
    /// End a deployment without undoing it
    CANCEL_DEPLOYMENT = POST "deployments/{id}/cancel", () => () | Plan, Member, LARGE, Replayed;
    /// Undo a running deployment
    ROLL_BACK_DEPLOYMENT = POST "deployments/{id}/rollback", () => Started | Plan, Member, LARGE, Replayed;
    /// List what a drain of an agent stops and waits for
    DRAIN = GET "drains/{agent}", () => Drain, Member, LARGE, Safe;
    /// Move an agent's volumes and services away, and drain it
    START_DRAIN = POST "drains/{agent}" [plan], StartDrain => StartedOperation | OperationPlan, Acl(DrainAgents), LARGE, Replayed;
    /// Mark an agent gone, once other agents have its pushed images
    RETIRE_AGENT = POST "agent-retirements/{agent}" [plan], StartRetirement => StartedOperation | OperationPlan,
        Acl(MarkAgentsGone), LARGE, Replayed;
    /// Remove a node, once other hosts have its pushed images
    RETIRE_NODE = POST "node-retirements/{node}" [plan], StartRetirement => StartedOperation | OperationPlan,
        Acl(ChangeQuorum), LARGE, Replayed;

    /// List the running operations and releases, and with `all` the ended ones too
    OPERATIONS = GET "operations" [all], () => Operations, Member, LARGE, Safe;
    /// Show an operation with its plan and its waits
    OPERATION = GET "operations/{id}", () => Operation, Member, LARGE, Safe;
    /// End an operation, and undo what its kind can undo
    CANCEL_OPERATION = POST "operations/{id}/cancel", () => () | Plan, Member, LARGE, Replayed;
    /// Back up volumes or the whole cluster
    START_BACKUP = POST "backups" [plan], StartBackup => StartedOperation | OperationPlan, Member, LARGE, Replayed;

    /// List the runs of a job
    RUNS = GET "jobs/{name}/runs" [after], () => Runs, Member, LARGE, Safe;
    /// List the attempts of a run
    ATTEMPTS = GET "runs/{run}/attempts" [from, index, failed], () => Attempts, Member, LARGE, Safe;
    /// List all failed indexes of a run
    FAILED_INDEXES = GET "runs/{run}/failed", () => FailedIndexes, Member, LARGE, Safe;
    /// Show a run with its definition
    RUN = GET "runs/{run}" [brief], () => RunDetail, Member, LARGE, Safe;
    /// Start a run now
    START_RUN = POST "jobs/{name}/start" [arguments], StartRun => StartedRun, Member, LARGE, Replayed;
    /// Define a job and start a run of it
    SUBMIT_RUN = POST "runs", SubmitRun => StartedRun, Member, LARGE, Replayed;
    /// Run the indexes again that did not succeed
    REPEAT_RUN = POST "runs/{run}/repeat" [latest], () => StartedRun, Member, LARGE, Replayed;
    /// Change the parallelism of an active run; 0 pauses it
    SCALE_RUN = POST "runs/{run}/scale" [parallelism], () => (), Member, LARGE, Replayed;
    /// Cancel one run
    STOP_RUN = POST "runs/{run}/stop", () => (), Member, LARGE, Replayed;

    /// List the jobs
    JOBS = GET "jobs" [prefix, details], () => Jobs, Member, LARGE, Safe;
    /// Show a job with its runs
    JOB = GET "jobs/{name}" [brief], () => Job, Member, LARGE, Safe;
    /// Create or replace jobs
    DEFINE_JOBS = PUT "jobs" [origin, copyOf], DefineJobs => JobChanges, Member, LARGE, Replayed;
    /// Create or replace one Chronos job or a list
    CHRONOS_JOBS = PUT "chronos/jobs", Value => JobChanges, Member, LARGE, Replayed;
    /// Cancel the active runs
    STOP_JOB = POST "jobs/{name}/stop", () => (), Member, LARGE, Replayed;
    /// Stop starting runs
    SUSPEND_JOB = POST "jobs/{name}/suspend", () => JobChanges, Member, LARGE, Replayed;
    /// Continue with the next slot
    RESUME_JOB = POST "jobs/{name}/resume", () => JobChanges, Member, LARGE, Replayed;
    /// Delete a job, and cancel its runs
    DELETE_JOB = DELETE "jobs/{name}", () => JobChanges, Member, LARGE, Replayed;

    /// List the webhooks and the allowed hosts
    WEBHOOKS = GET "webhooks", () => Webhooks, Member, LARGE, Safe;
    /// Create or change a webhook
    SET_WEBHOOK = PUT "webhooks/{webhook}", SetWebhook => () | Plan, Member, LARGE, Replayed;
    /// Remove a webhook
    REMOVE_WEBHOOK = DELETE "webhooks/{webhook}", () => () | Plan, Member, LARGE, Replayed;
    /// Queue a test notification
    TEST_WEBHOOK = POST "webhooks/{webhook}/test", () => () | Plan, Member, LARGE, Replayed;
    /// Allow and revoke hosts that webhooks may call
    CHANGE_WEBHOOK_HOSTS = POST "webhook-hosts", ChangeWebhookHosts => () | Plan, Administrator, LARGE, Replayed;

    /// List the namespaces
    NAMESPACES = GET "namespaces", () => Namespaces, Member, LARGE, Safe;
    /// Show a namespace with its members
    NAMESPACE = GET "namespaces/{name}", () => Namespace, Member, LARGE, Safe;
    /// Create a namespace, and add members to it
    DEFINE_NAMESPACE = PUT "namespaces/{name}", DefineNamespace => () | Plan, Administrator, LARGE, Replayed;
    /// Delete an empty namespace
    DELETE_NAMESPACE = DELETE "namespaces/{name}", () => () | Plan, Administrator, LARGE, Replayed;
    /// Add or remove a member
    SET_MEMBER = POST "namespaces/{name}/members", SetMember => () | Plan, Administrator, LARGE, Replayed;
    /// Let a namespace mount a directory of the hosts
    SHARE = POST "namespaces/{name}/share", SharedDirectory => () | Plan, Administrator, LARGE, Replayed;
    /// Revoke a directory that no workload mounts
    UNSHARE = POST "namespaces/{name}/unshare", SharedDirectory => () | Plan, Administrator, LARGE, Replayed;
    /// Let a namespace publish reserved ports
    GRANT_PORTS = POST "namespaces/{name}/grant-ports", GrantedPorts => () | Plan, Administrator, LARGE, Replayed;
    /// Revoke ports that no service publishes
    REVOKE_PORTS = POST "namespaces/{name}/revoke-ports", GrantedPorts => () | Plan, Administrator, LARGE, Replayed;
    /// Close the projects of a namespace to each other
    ISOLATE_NAMESPACE = POST "namespaces/{name}/isolate", () => () | Plan, Administrator, LARGE, Replayed;
    /// Open the default networks of its projects to each other
    OPEN_NAMESPACE = POST "namespaces/{name}/open", () => () | Plan, Administrator, LARGE, Replayed;
    /// List the principals that may run frameworks
    FRAMEWORK_GRANTS = GET "framework-grants", () => FrameworkGrants, Administrator, LARGE, Safe;
    /// Let a principal run a framework
    GRANT_FRAMEWORK = PUT "framework-grants/{name}", FrameworkGrant => () | Plan, Administrator, LARGE, Replayed;
    /// Revoke the permissions of a framework's principal
    REVOKE_FRAMEWORK = DELETE "framework-grants/{name}", () => () | Plan, Administrator, LARGE, Replayed;
    /// List the administrators
    ADMINISTRATORS = GET "administrators", () => Administrators, Administrator, LARGE, Safe;
    /// Add an administrator
    ADD_ADMINISTRATOR = PUT "administrators/{member}", () => () | Plan, Administrator, LARGE, Replayed;
    /// Remove an administrator
    REMOVE_ADMINISTRATOR = DELETE "administrators/{member}", () => () | Plan, Administrator, LARGE, Replayed;

    /// List the preemptible roles and the evictions
    PREEMPTION = GET "preemption", () => Preemption, Member, LARGE, Safe;
    /// Mark a role as preemptible
    ALLOW_PREEMPTION = PUT "preemption/roles/{role}", Preemptible => () | Plan, ObjectAcl(UpdateQuotas), LARGE, Replayed;
    /// Remove the mark of a preemptible role
    REVOKE_PREEMPTION = DELETE "preemption/roles/{role}", () => () | Plan, ObjectAcl(UpdateQuotas), LARGE, Replayed;
    /// List the waiting services and runs, in order
    QUEUE = GET "queue", () => Queue, Member, LARGE, Safe;

    /// Deploy a self-contained Compose file
    COMPOSE = POST "compose" [force], ComposeFile => Composed | ComposePlan, Member, 1 << 20, Safe;
    /// Show the stored Compose files of a project
    COMPOSE_SOURCE = GET "compose/{id}" [release], () => StoredSource, Member, LARGE, Safe;
    /// Describe the routes of services and jobs
    WORKLOADS_DESCRIPTION = GET "openapi.json", () => Value, Member, LARGE, Safe;
}
