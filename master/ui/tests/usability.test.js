// Checks that pages show true states and causes, pass axe-core in both themes, and fit a phone.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { Cluster, SECRET, TIMEOUT_MS } from "./cluster.js";
import { IDLE, scalar, Scheduler } from "./scheduler.js";

const PHONE = { width: 360, height: 740 };
const DESKTOP = { width: 1400, height: 900 };
const cluster = new Cluster();
let browser, page, agent, framework;

const see = (text, scope = "main") => page.locator(scope).getByText(text).filter({ visible: true }).first().waitFor();

async function open(hash) {
  await page.goto("about:blank");
  await page.goto(`http://${cluster.masters[0]}/#${hash}`);
  await page.locator("h1").waitFor();
  await page.locator("main").getByText("Loading…").first().waitFor({ state: "detached" });
}

/** With `SCREENSHOTS=DIR`, saves a picture of the page there. */
function screenshot(name) {
  return process.env.SCREENSHOTS && page.screenshot({ path: `${process.env.SCREENSHOTS}/${name.replace(/\W+/g, "-").slice(-60)}.png` });
}

function views() {
  const tabs = (path, names) => ["", ...names].map((tab) => `${path}?tab=${tab}`);
  return [
    ...["", "frameworks", "tasks", "agents", "offers", "roles", "reservations", "maintenance", "audit", "changes"].map((it) => `/${it}`),
    ...tabs(`/frameworks/${framework}`, ["why", "events"]),
    ...tabs(`/tasks/${framework}/sick`, ["stdout", "sandbox", "info"]),
    `/tasks/${framework}/killed`,
    `/agents/${agent}`,
  ];
}

before(async () => {
  browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
    args: ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  });
  page = await browser.newPage({ httpCredentials: { username: "ops", password: SECRET }, viewport: DESKTOP });
  page.setDefaultTimeout(TIMEOUT_MS);

  await cluster.start(1);
  agent = await cluster.addAgent("node-1", "cpus:4;mem:4096;disk:1000;ports:[31000-31009]", "rack:a");
  const scheduler = new Scheduler(cluster, { name: "services", roles: ["web"] });
  const failing = (consecutive_failures, interval_seconds) => ({
    type: "COMMAND",
    command: { value: "echo database is down; exit 7" },
    delay_seconds: 0,
    grace_period_seconds: 0,
    interval_seconds,
    consecutive_failures,
  });
  const ports = { name: "ports", type: "RANGES", ranges: { range: [{ begin: 31003, end: 31003 }] } };
  scheduler.launch("killed", IDLE, { health_check: failing(2, 0.2) });
  scheduler.launch("failed", "exit 3");
  // The labels make the Metadata tab scroll.
  const labels = { labels: [..."abcdefgh"].map((key) => ({ key, value: "1" })) };
  const resources = [scalar("cpus", 0.5), scalar("mem", 64), ports];
  scheduler.launch("sick", IDLE, { health_check: failing(1000, 600), resources, labels });
  scheduler.launch("a-task-with-a-name-that-is-far-too-long-for-a-phone", IDLE);
  await cluster.row("tasks", { task_id: "killed", state: "TASK_KILLED" });
  await cluster.row("tasks", { task_id: "failed", state: "TASK_FAILED" });
  await cluster.row("tasks", { search: "phone", state: "TASK_RUNNING" });
  ({ framework_id: framework } = await cluster.row("tasks", { task_id: "sick", health: "unhealthy" }));
  const limits = { cpus: { value: 1 }, mem: { value: 4096 } };
  await cluster.call("UPDATE_QUOTA", { force: true, quota_configs: [{ role: "web", limits }] });
});

after(async () => {
  await cluster.stop();
  await browser?.close();
});

test("an unhealthy task shows its health, its port and the cause, also after it was killed", async () => {
  await open("/tasks?phase=unhealthy");
  await see("1–1 of 1");
  const row = page.getByRole("row", { name: "sick" });
  assert.deepEqual(await row.locator(".badge.bad").allTextContents(), ["Unhealthy"]);
  assert.match(await row.textContent(), /31003/);
  await row.getByRole("link", { name: "sick" }).click();
  await see("Unhealthy", ".heading");
  await see("database is down", ".notice");
  await open(`/tasks/${framework}/killed`);
  await see("database is down", ".notice");
  await see(/because its health checks failed.*database is down/);
});

test("an exhausted quota is named with its author", async () => {
  await cluster.row("log", { event: "QuotasUpdated" });
  await open(`/frameworks/${framework}?tab=why`);
  await see("Limit", "td");
  await see(/consumes 1 of its limit of 1 cpus, set by ops at /);
  await open("/roles");
  await see("mem:4096", "table");
  assert(await page.locator(".scroll").evaluate((it) => it.scrollWidth <= it.clientWidth), "the actions are out of view");
});

test("audit filters accept names and report unknown ones", async () => {
  await open("/audit?agent=node-1&framework=services&event=TaskLaunched");
  await see("sick", "table");
  await open("/audit?framework=servces");
  await see(/Unknown framework 'servces'.*did you mean services/, ".notice");
});

for (const colorScheme of ["light", "dark"]) {
  test(`axe-core finds no violation in the ${colorScheme} theme`, async () => {
    await page.emulateMedia({ colorScheme });
    const found = [];
    for (const view of views()) {
      await open(view);
      await page.evaluate(axe.source);
      const { violations } = await page.evaluate("axe.run({ resultTypes: ['violations'] })");
      found.push(...violations.flatMap(({ id, nodes }) => nodes.map((it) => `${view}: ${id}: ${it.html}: ${it.failureSummary}`)));
      await screenshot(`${view}-${colorScheme}`);
    }
    assert.deepEqual(found, []);
  });
}

test("a phone shows every navigation link in its menu, and every state and detail without scrolling sideways", async () => {
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize(PHONE);
  const fits = async (locator) => {
    const { x, width } = await locator.boundingBox();
    return x >= 0 && x + width <= PHONE.width;
  };
  for (const view of views()) {
    await open(view);
    await screenshot(`${view}-phone`);
    assert.equal(await page.evaluate("document.documentElement.scrollWidth"), PHONE.width, view);
    assert((await page.locator("main").boundingBox()).y < 120 || view === "/changes", view);
    await page.getByRole("button", { name: "Menu" }).click();
    const links = await page.getByRole("navigation", { name: "Pages" }).getByRole("link").all();
    assert.deepEqual(await Promise.all(links.map(fits)), Array(19).fill(true), view);
    const edges = await page.locator(".list td").evaluateAll((cells) => cells.map((it) => it.getBoundingClientRect().right));
    assert(Math.max(...edges) <= PHONE.width, view);
  }
});
