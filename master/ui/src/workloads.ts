// What the pages derive from the responses about services and deployments.
import type { Container, Deployment, Job, Service, ServiceSummary } from "./responses";
import { link, type Params } from "./router";

/** What services and jobs share, for their editor. */
export type Editable = Pick<Service | Job, "spec" | "definition" | "hasDocument" | "mayChange">;

/** A service with what `useWorkloads` adds from the ingress. */
type Observed = ServiceSummary & { failingRequests?: string };

/** How long a task's failure counts as a problem of a service that serves again. */
const RECENT_MS = 300_000;

const segments = (id: string): string[] => id.split("/").filter(Boolean);

export function serviceLink(id: string, params: Params = {}): string {
  return link(["services", ...segments(id)], params);
}

export function applicationLink(group: string, params: Params = {}): string {
  return link(["applications", ...segments(group)], params);
}

/** Returns a group as it follows a route's name. */
export function groupPath(group: string): string {
  return segments(group).map(encodeURIComponent).join("/");
}

/** Returns the group that directly contains a service, which is empty for the root. */
export function groupOf(id: string): string {
  return id.slice(0, id.lastIndexOf("/"));
}

/** Returns the group that a job's name starts with, as `shop.backup` does with `/shop`, or else nothing. */
export function groupOfJob(name: string): string {
  return /^([a-z0-9][a-z0-9_-]*\.)+[^.]+$/.test(name) ? groupOf(`/${name.replaceAll(".", "/")}`) : "";
}

/** Returns what the ids of a service's tasks start with, or with a group, those of all its services. */
export function taskPrefix(id: string): string {
  return segments(id).join("_");
}

/** Returns the service or job that a task of the built-in scheduler belongs to. */
export function ownerOf(taskId: string): { service?: string; job?: string } {
  const service = /^(.+)\.instance-[0-9a-f-]{36}(\.|$)/.exec(taskId)?.[1];
  return { service: service && `/${service.replaceAll("_", "/")}`, job: /^ct[:~]\d+[:~]\d+[:~]([^:~]+)[:~]/.exec(taskId)?.[1] };
}

/** Shortens the id of an instance or of its task, such as `web-3f2a91`, or of a job's task, such as `backup-7.0` for run 7 and index 0. */
export function shortName(id: string): string {
  const [, job, index] = /^ct[:~]\d+[:~]\d+[:~]([^:~]+)[:~](\d+\.\d+)$/.exec(id) ?? [];
  if (job) return `${job}-${index}`;
  const [, service, uuid, container] = /^(?:.*_)?(.+)\.instance-([0-9a-f-]{36})(?:\.([a-z][\w-]*))?/.exec(id) ?? [];
  return service ? `${service}-${uuid.slice(-6)}${container ? `/${container}` : ""}` : id;
}

export function plural(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

export function commandOf({ command }: Container): string {
  if (!command || "shell" in command) return command?.shell ?? "";
  const words = "exec" in command ? [command.exec.program, ...(command.exec.arguments ?? [])] : command.entrypoint;
  const quote = (word: string): string => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
  return words.map(quote).join(" ");
}

/** Returns whether tasks of the definition that is being deployed have failed. */
export function isFailing({ deployment, lastFailure, version }: ServiceSummary): boolean {
  return !!deployment && !!lastFailure && lastFailure.version >= version;
}

/** Names how a service serves. Unlike its `state`, this does not hide an outage behind a deployment. */
export function health(service: Observed): string {
  const { state, desired, serving, deployment, reason, unhealthy } = service;
  if (state === "removing" || state === "completed") return state;
  if (service.step)
    return state === "failed" || isFailing(service) ? "failed" : !deployment ? "idle" : service.queued ? "waiting" : "running";
  if (state === "suspended") return state;
  if (serving + service.completed >= desired) return !desired ? "suspended" : service.failingRequests ? "degraded" : "healthy";
  if (serving > 0) return "degraded";
  const isBlocked = reason && service.reasonCode !== "health-check";
  return service.queued || (deployment && !isBlocked && !unhealthy && !isFailing(service)) ? "starting" : "down";
}

/** Explains why a service is not as it should be. */
export function explanation(service: Observed): string | null {
  const { reason, unhealthy, lastFailure, deployment, desired, updated } = service;
  if (isFailing(service) && !service.waiting) return `new instances fail: ${lastFailure?.message}`;
  if (service.reasonCode === "backoff" && lastFailure) return `${lastFailure.message}; ${reason}`;
  if (reason) return reason;
  if (unhealthy) return `the health check fails for ${plural(unhealthy, "instance")}`;
  if (service.failingRequests) return service.failingRequests;
  return deployment && !service.step && updated < desired ? "new instances have not become healthy yet" : null;
}

/** Rates what a service needs attention for, if anything. */
export function problem(service: Observed, now: number): { state: string; detail: string | null } | undefined {
  const [own, detail, { lastFailure, deployment, waiting }] = [health(service), explanation(service), service];
  if (own === "removing" || own === "suspended") return;
  if (own === "down") return { state: own, detail };
  if (service.updateFailure) return { state: "update_failed", detail };
  if (isFailing(service) || (deployment && service.unhealthy)) return { state: "update_failing", detail };
  if (service.state === "canary") return { state: "canary", detail };
  if (service.failingRequests) return { state: "requests_failing", detail: service.failingRequests };
  if (own === "degraded" && (!deployment || waiting || service.unhealthy)) return { state: own, detail };
  if (deployment && waiting) return { state: "update_waiting", detail };
  if (own !== "completed" && lastFailure && lastFailure.version >= service.version && now - Date.parse(lastFailure.timestamp) < RECENT_MS)
    return { state: "restarted", detail: lastFailure.message };
}

/** Finds the deployment that explains the present state of a service. The list has the newest first. */
export function relevantDeployment(service: ServiceSummary, deployments: Deployment[]): Deployment | undefined {
  const running = deployments.find((it) => it.id === service.deployment);
  if (running) return deployments.find((it) => it.id === running.rollbackOf) ?? running;
  if (service.updateFailure) return deployments.find((it) => it.state === "failed" && it.actions.some((it) => it.service === service.id));
}

const VERBS: Record<string, string> = { start: "Creation", scale: "Scaling", restart: "Update", stop: "Removal" };

/** Names a deployment, such as `Update of /shop/web`. */
export function deploymentName({ actions, rollbackOf }: Deployment): string {
  const [services, kinds] = [[...new Set(actions.map((it) => it.service))], new Set(actions.map((it) => it.action))];
  const verb = rollbackOf ? "Rollback" : (kinds.size === 1 && VERBS[actions[0].action]) || "Update";
  if (!services.length) return "Change without effect";
  return `${verb} of ${services.length > 2 ? `${services[0]} and ${services.length - 1} more` : services.join(" and ")}`;
}
