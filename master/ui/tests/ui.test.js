// Drives Chromium, the API and `mesolith replay` against one three-master cluster. The tests run in order.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { after, afterEach, before, test } from "node:test";
import { chromium } from "playwright-core";
import { Cluster, MESOLITH, SECRET, TIMEOUT_MS, until } from "./cluster.js";
import { IDLE, scalar, Scheduler } from "./scheduler.js";

const MARKUP = "<img src=x alt=injected>";
const cluster = new Cluster();
const problems = [];
let browser, page, agent, framework, running, ended, origin;

const open = (hash) => page.goto(`http://${origin}/#${hash}`);
const see = (text, scope = "main") => page.locator(scope).getByText(text).filter({ visible: true }).first().waitFor();
const follow = (name) => page.getByRole("link", { name, exact: true }).first().click();
const waitForFile = (name) => `while [ ! -e ${cluster.dir}/${name} ] && [ -d ${cluster.dir} ]; do sleep 0.3; done`;
const taskId = (task_id) => ({ framework_id: framework, task_id });

/** For views that do not poll: the page's master may lag behind the one that the test queried. */
function seeOnRefresh(text, scope = "main") {
  return until(async () => {
    await page.evaluate('dispatchEvent(new Event("refresh"))');
    await page.locator(scope).getByText(text).first().waitFor({ timeout: 10_000 });
    return true;
  });
}

async function confirm(name, fields = {}, scope = page) {
  await scope.getByRole("button", { name, exact: true }).click();
  const dialog = page.getByRole("dialog");
  for (const [field, value] of Object.entries(fields)) await dialog.locator(`[name=${field}]`).fill(value);
  // An election on a loaded machine can fail the action, which leaves the dialog open.
  await until(async () => {
    if (await dialog.isVisible()) await dialog.getByRole("button", { name: "Confirm" }).click({ timeout: 10_000 });
    await dialog.waitFor({ state: "hidden", timeout: 10_000 });
    return true;
  });
}

before(async () => {
  browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
    args: ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  });
  page = await browser.newPage({ httpCredentials: { username: "ops", password: SECRET } });
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on("pageerror", (error) => problems.push(error.message));
  page.on("console", (it) => /Content Security|Trusted/.test(it.text()) && problems.push(it.text()));
  const expected = /^\/($|ui\/|health|files\/read|api\/workloads\/drains\/)/;
  page.on("request", (it) => expected.test(new URL(it.url()).pathname) || problems.push(it.url()));

  await cluster.start();
  agent = await cluster.addAgent("node-1", "cpus:4;mem:4096;disk:1000", "rack:a");
  const reserved = { ...scalar("disk", 100), reservations: [{ type: "DYNAMIC", role: "storage", principal: "ops" }] };
  await cluster.call("RESERVE_RESOURCES", { agent_id: { value: agent }, resources: [reserved] });
  const scheduler = new Scheduler(cluster, { name: "services", roles: ["eng/web"], webui_url: "http://admin:hunter2@127.0.0.1/" });
  scheduler.launch("import", `${waitForFile("fail")}; echo 'disk full ${MARKUP}' >&2; exit 3`);
  scheduler.launch("web", `echo first; ${waitForFile("more")}; echo second; ${IDLE} # ftp://admin:hunter2@127.0.0.1/`);
  scheduler.launch("cache", IDLE, { name: MARKUP });
  for (const task_id of ["import", "web", "cache"])
    ({ framework_id: framework } = await cluster.row("tasks", { task_id, state: "TASK_RUNNING" }));
  running = (await cluster.api("summary")).index;
  writeFileSync(`${cluster.dir}/fail`, "");
  await cluster.row("tasks", { phase: "failed" });
  await until(async () => (await cluster.api("why", taskId("import"))).steps.at(-1).what.includes("acknowledged"));
  ended = (await cluster.api("state")).after.index;
  origin = await cluster.leader();
});

afterEach(() => assert.deepEqual(problems.splice(0), []));

after(async () => {
  await cluster.stop();
  await browser?.close();
});

test("tables sort, search and page, now and in the past", async () => {
  const ids = async (params) => (await cluster.api("tasks", params)).items.map((it) => it.task_id);
  assert.deepEqual(await ids({ sort: "task_id" }), ["cache", "import", "web"]);
  assert.deepEqual(await ids({ sort: "-task_id", offset: 1, limit: 2 }), ["import", "cache"]);
  assert.deepEqual(await ids({ offset: 99 }), []);
  assert.deepEqual(await ids({ search: "NODE-1 failed" }), ["import"]);
  assert.deepEqual(await ids({ phase: "failed", at: running }), []);
  assert.deepEqual(await ids({ phase: "failed", at: ended }), ["import"]);
  assert.deepEqual((await cluster.api("summary", { at: running })).allocated, [1.5, 768, 0, 0]);
  for (const bad of [{ sort: "x" }, { limit: 0 }, { offset: -1 }, { at: "soon" }]) await assert.rejects(ids(bad), /400 invalid parameter/);
  for (const at of ["2001-01-01", 2 ** 50]) await assert.rejects(ids({ at }), /404 .*goes from entry/);
});

test("log cursors return every event once, in both directions", async () => {
  const { items: all } = await cluster.api("log", { to: running, limit: 10_000 });
  assert(all.length > 20);
  for (const order of ["asc", "desc"]) {
    const paged = [];
    for (let cursor = ""; cursor !== null;) {
      const { items, next } = await cluster.api("log", { to: running, limit: 2, order, cursor });
      paged.push(...items);
      cursor = next;
    }
    assert.deepEqual(order === "asc" ? paged : paged.reverse(), all);
  }
});

test("authentication and ACLs apply to the present, the past, sandboxes and actions", async () => {
  await assert.rejects(cluster.api("tasks", {}, { user: "unknown" }), /401/);
  for (const at of ["now", running]) {
    for (const table of ["tasks", "roles", "reservations"]) {
      assert((await cluster.api(table, { at })).total > 0);
      assert.equal((await cluster.api(table, { at }, { user: "guest" })).total, 0);
    }
  }
  for (const endpoint of ["log", "why", "why-not", "diff", "state", "get-state", "entry"])
    await assert.rejects(cluster.api(endpoint, {}, { user: "guest" }), /403/);
  await assert.rejects(cluster.api("files/browse", taskId("web"), { user: "guest" }), /404/);
  await assert.rejects(cluster.api("entry", { index: running }, { user: "auditor" }), /403/);
  for (const owner of [taskId("web"), { agent_id: agent }])
    await assert.rejects(cluster.api("files/browse", owner, { user: "auditor" }), /403/);
  await assert.rejects(cluster.api("files/browse", { ...taskId("web"), path: ".." }), /400/);
  await assert.rejects(cluster.api("files/browse", { agent_id: origin }), /404/);
  for (const master of cluster.masters)
    await until(() =>
      cluster.api("kill", taskId("web"), { master, user: "auditor", method: "POST" }).catch((it) => it.message.startsWith("403")),
    );
});

test("cross-site writes are rejected and secrets are masked", async () => {
  const headers = { Origin: "http://other.invalid", "Content-Type": "application/x-www-form-urlencoded" };
  for (const path of ["/teardown", "/ui/api/kill"])
    assert.equal((await cluster.fetch(path, { method: "POST", headers, body: `frameworkId=${framework}` })).status, 403);
  assert.match((await cluster.fetch("/")).headers.get("Content-Security-Policy"), /default-src 'none'/);
  const { index } = await cluster.row("log", { task: "web", event: "TaskLaunched" });
  for (const endpoint of ["frameworks", "entry"]) {
    const text = JSON.stringify(await cluster.api(endpoint, { index }));
    assert(text.includes("admin:***@") && !text.includes("hunter2"), text);
  }
});

test("replay --master prints what replay DIR prints", async () => {
  const [master] = cluster.masters;
  const { index } = await cluster.row("log", { event: "TaskLaunched" });
  const commands = [
    ["log", "--to", ended],
    ["log", "--to", ended, "--last", 3],
    ["show", index],
    ["state", "--at", running],
    ["state", "--at", ended, "--json"],
    ["diff", running, ended],
    ["why", "import"],
    ["why-not", "--framework", framework, "--at", ended],
  ];
  for (const [verb, ...rest] of commands) {
    // The commit index on disk can lag behind the master's.
    await until(async () => {
      assert.equal(
        await cluster.cli("replay", verb, "--master", master, ...rest),
        await cluster.cli("replay", verb, `${cluster.dir}/${master}`, ...rest),
      );
      return true;
    });
  }
  await assert.rejects(cluster.cli("replay", "why", "imprt", "--master", master), /import/);
});

test("Mesos deep links lead to sandboxes, live output and usage", async () => {
  await until(() => cluster.api("task", { ...taskId("import"), at: ended }, { master: origin }));
  await open(`/frameworks/${framework}`);
  await see(MARKUP, "table");
  await open(`/slaves/${agent}/browse?path=/frameworks/${framework}/executors/web/runs/latest`);
  await see("stderr", "table");
  await open(`/agents/${agent}/frameworks/${framework}/executors/web/browse`);
  await see("web", "h1");
  await page.locator("table").getByText("stdout").click();
  await see("first", "pre");
  writeFileSync(`${cluster.dir}/more`, "");
  await see("second", "pre");
  await follow("Summary");
  await page.getByRole("img", { name: /^Memory.* over time/ }).waitFor();
  await open(`/agents/${agent}?tab=log&position=0`);
  await see("registered", "pre");
  await open("/log?position=0");
  await see("master listening", "pre");
});

test("a follower's page edits quota and weights, and explains missing offers", async () => {
  const leader = await cluster.leader();
  origin = cluster.masters.find((it) => it !== leader);
  await open("/roles");
  const row = page.getByRole("row", { name: "eng/web" });
  await confirm("Weight", { weight: "2.5" }, row);
  await see(/^2.5$/);
  await row.getByRole("button", { name: "Quota" }).click();
  const typos = { "cpus=1": "Limits: 'cpus=1' is not of the form", "cpu:2": "No agent has the resource 'cpu'" };
  for (const [limits, error] of Object.entries(typos)) {
    await page.locator("dialog [name=limits]").fill(limits);
    await page.getByRole("button", { name: "Confirm" }).click();
    await see(error, "dialog");
  }
  await page.getByRole("button", { name: "Cancel" }).click();
  await confirm("Quota", { limits: "cpus:1;mem:0.5GB" }, row);
  await see("mem:512");
  await confirm("Set quota", { role: "eng/web", limits: "disk:64" }, page);
  await see("disk:64");
  await see("mem:512");
  await cluster.row("why-not", { framework_id: framework, verdict: "LIMIT" });
  await open(`/frameworks/${framework}?tab=why`);
  await seeOnRefresh(/consumes 1 of its limit of 1 cpus, set by ops at \d{4}-/);
  await open("/audit?principal=ops");
  await seeOnRefresh("WeightsUpdated", "table");

  const groups = [{ attribute_constraints: [{ selector: { attribute_name: "rack" }, predicate: { text_equals: { value: "b" } } }] }];
  new Scheduler(cluster, { name: "batch", roles: ["batch"] }, { offer_constraints: { role_constraints: { batch: { groups } } } });
  const { framework_id } = await cluster.row("frameworks", { name: "batch" });
  assert.match((await cluster.row("why-not", { framework_id, verdict: "CONSTRAINTS" })).message, /rack must be 'b', set at entry \d+/);
});

test("find a failed task, read its stderr, go back in time, and survive the leader's death", async () => {
  origin = await cluster.leader();
  await open("/tasks");
  await see("1–3 of 3");
  await page.getByRole("searchbox").fill("fail");
  await see("1–1 of 1");
  await follow("import");
  await see("status 3", ".notice");
  await follow("stderr");
  await see(`disk full ${MARKUP}`, "pre");
  await follow("Summary");
  await page.getByRole("listitem").filter({ hasText: "TASK_RUNNING" }).first().getByRole("link").click();
  await see("Running", ".heading");

  await cluster.kill(origin);
  await page.waitForURL((url) => url.host !== origin);
  origin = new URL(page.url()).host;
  await see("Running", ".heading");
  await follow("Changes since");
  await see("TASK_FAILED", "ins");
  await see("node-1", "table");
  await page.getByTitle("Leader failover").first().waitFor();
  await page.getByTitle("1 failed task").waitFor();
  await follow("Tasks");
  await see("1–3 of 3");
  // Until the master has read its history, the timeline begins at its first sample, which may have tasks.
  await see("Drag to view any past moment", ".scale");
  await page.getByRole("slider", { name: "Moment" }).press("Home");
  await see("No tasks.");
  await follow("Back to live");
  await see("1–3 of 3");
  await open("/?at=2001-01-01");
  await see("goes from entry");
});

test("kill, drain, reactivate and tear down", async () => {
  await cluster.leader();
  await open(`/tasks/${framework}/web`);
  await confirm("Kill task");
  await seeOnRefresh("because an operator requested a kill");
  await follow("node-1");
  await confirm("Drain", { grace: "1s" });
  await confirm("Reactivate");
  await see("Active", ".heading");
  await open(`/frameworks/${framework}`);
  await confirm("Tear down");
  await see("Completed", ".heading");
});

test("credentials are not forwarded to unauthenticated agents", async () => {
  const agent_id = await cluster.addClosedAgent("node-2");
  await assert.rejects(cluster.api("files/read", { agent_id, path: "/slave/log", offset: 0 }), /403 .*--authenticate-agents/);
});

test("pages stay readable without a leader", async () => {
  await cluster.kill(cluster.masters.find((it) => it !== origin));
  await open("/");
  await see("No leader is elected");
  await see("Unreachable");
  await see("import");
});

test("replay ui serves a stopped master's journal read-only", async (context) => {
  await page.goto("about:blank");
  await cluster.kill(origin);
  const server = spawn(MESOLITH, ["replay", "ui", `${cluster.dir}/${origin}`], { stdio: ["ignore", "ignore", "pipe"] });
  context.after(() => server.kill());
  let output = "";
  server.stderr.on("data", (it) => (output += it));
  origin = await until(() => /http:\/\/(.*?)\//.exec(output)?.[1]);
  await open(`/tasks/${framework}/import?at=${running}`);
  await see("Running", ".heading");
  await page.getByTitle("1 failed task").waitFor();
  await open(`/agents/${agent}`);
  await see("node-1", "h1");
  assert.equal(await page.getByRole("button", { name: "Drain" }).count(), 0);
  await assert.rejects(cluster.api("kill", taskId("web"), { master: origin, method: "POST" }), /405/);
});
