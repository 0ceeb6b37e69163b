// Starts real masters and agents on loopback, with authentication and ACLs.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, openSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

export const MESOLITH = process.env.MESOLITH ?? new URL("../../../target/debug/mesolith", import.meta.url).pathname;
export const TIMEOUT_MS = Number(process.env.TIMEOUT_MS ?? 90_000);
export const SECRET = "test-secret";

const deny = (principal, objects) => [{ principals: { values: [principal] }, [objects]: { type: "NONE" } }];
const ACLS = {
  view_tasks: deny("guest", "users"),
  view_roles: deny("guest", "roles"),
  access_sandboxes: deny("auditor", "users"),
  register_frameworks: deny("viewer", "roles"),
  teardown_frameworks: deny("auditor", "framework_principals"),
};

/** Retries `check` until it returns a truthy value. */
export async function until(check) {
  let cause;
  for (const deadline = Date.now() + TIMEOUT_MS; Date.now() < deadline; await sleep(150)) {
    try {
      const value = await check();
      if (value) return value;
    } catch (error) {
      cause = error;
    }
  }
  throw new Error(`timed out: ${check}`, { cause });
}

// Below the ephemeral range, so that no outgoing connection takes a port before its daemon does.
let nextPort = 12_000 + (process.pid % 200) * 20;

export function freePort() {
  return until(async () => {
    const port = nextPort++;
    const server = createServer().listen(port, "127.0.0.1");
    await once(server, "listening");
    await once(server.close(), "close");
    return port;
  });
}

export class Cluster {
  dir = mkdtempSync(`${tmpdir()}/mesolith-ui-`);
  daemons = new Map();
  masters = [];

  async start(size = 3, extraFlags = []) {
    const credentials = ["ops", "guest", "auditor", "viewer"].map((principal) => ({ principal, secret: SECRET }));
    const files = Object.entries({ credentials: { credentials }, credential: credentials[0], acls: ACLS });
    for (const [name, content] of files) writeFileSync(`${this.dir}/${name}`, JSON.stringify(content), { mode: 0o600 });
    while (this.masters.length < size) this.masters.push(`127.0.0.1:${await freePort()}`);
    const flags = [
      ...files.map(([name]) => `--${name}=${this.dir}/${name}`),
      `--masters=${this.masters}`,
      "--cluster=demo",
      "--authenticate-http-readonly",
      "--authenticate-http-readwrite",
      "--journal-snapshot-entries=50",
      // A loaded machine must not cause elections.
      "--raft-election-timeout=5secs",
      ...extraFlags,
    ];
    for (const address of this.masters) this.spawn(address, "master", address.split(":")[1], flags);
    await this.leader();
  }

  spawn(name, verb, port, flags) {
    const log = openSync(`${this.dir}/${name}.log`, "a");
    const child = spawn(
      MESOLITH,
      [verb, "--ip=127.0.0.1", `--port=${port}`, `--work-dir=${this.dir}/${name}`, `--log-dir=${this.dir}/logs-${port}`, ...flags],
      {
        stdio: ["ignore", log, log],
      },
    );
    this.daemons.set(name, { child, exited: once(child, "exit") });
  }

  async addAgent(hostname, resources, attributes, extraFlags = []) {
    const flags = [`--master=${this.masters}`, `--hostname=${hostname}`, `--resources=${resources}`, `--attributes=${attributes}`];
    // On a nearly full disk, the agent would delete the sandboxes that later tests read.
    flags.push("--gc-disk-headroom=0");
    this.spawn(hostname, "agent", await freePort(), [...flags, ...extraFlags, "--launcher=posix", "--isolation=posix/cpu,posix/mem"]);
    return (await this.row("agents", { hostname })).agent_id;
  }

  /** Adds an agent that requires HTTP authentication. */
  addClosedAgent(hostname, extraFlags = []) {
    const files = [`--credential=${this.dir}/credential`, `--http-credentials=${this.dir}/credentials`];
    return this.addAgent(hostname, "cpus:4;mem:4096;disk:1000", "rack:a", [...files, ...extraFlags, "--authenticate-http-readonly"]);
  }

  async kill(name) {
    const { child, exited } = this.daemons.get(name);
    child.kill("SIGKILL");
    await exited;
    this.masters = this.masters.filter((it) => it !== name);
  }

  async stop() {
    await Promise.all([...this.daemons.keys()].map((name) => this.kill(name)));
    rmSync(this.dir, { recursive: true, force: true, maxRetries: 5 });
  }

  leader() {
    return until(async () => {
      const { leader } = await this.api("status");
      return (await this.fetch("/state-summary", { master: leader, redirect: "manual" })).ok && leader;
    });
  }

  fetch(path, { user = "ops", master = this.masters[0], headers, ...init } = {}) {
    return fetch(`http://${master}${path}`, {
      ...init,
      headers: { Authorization: `Basic ${btoa(`${user}:${SECRET}`)}`, "Content-Type": "application/json", ...headers },
    });
  }

  async api(endpoint, params = {}, options = {}) {
    const response = await this.fetch(`/ui/api/${endpoint}?${new URLSearchParams(params)}`, options);
    const text = await response.text();
    assert(response.ok, `${response.status} ${text}`);
    return text && JSON.parse(text);
  }

  /** Waits for a matching row. */
  row(table, filter) {
    return until(async () => (await this.api(table, { ...filter, min_index: Number.MAX_SAFE_INTEGER })).items[0]);
  }

  call(type, message) {
    const request = {
      method: "POST",
      headers: { "Idempotency-Key": crypto.randomUUID() },
      body: JSON.stringify({ type, [type.toLowerCase()]: message }),
    };
    return until(async () => (await this.api("call", {}, request)) === "");
  }

  async cli(...words) {
    return (await promisify(execFile)(MESOLITH, [...words, `--credential=${this.dir}/credential`])).stdout;
  }
}
