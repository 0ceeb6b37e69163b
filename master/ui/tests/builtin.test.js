// Creates and changes a service and a job in a browser, through a follower and on a phone.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { Cluster, SECRET, TIMEOUT_MS } from "./cluster.js";

const PHONE = { width: 360, height: 740 };
const cluster = new Cluster();
let browser, page, origin;

const see = (text) => page.locator("main").getByText(text).filter({ visible: true }).first().waitFor();

async function act(label, fields = {}) {
  await page.getByRole("button", { name: label, exact: true }).last().click();
  for (const [name, value] of Object.entries(fields)) await page.locator(`dialog [name=${name}]`).fill(value);
  await page.getByRole("button", { name: "Confirm" }).click();
}

async function change(label, fields) {
  await act(label, fields);
  await page.locator("dialog").waitFor({ state: "detached" });
}

async function checkLayout(name) {
  assert.equal(await page.evaluate("document.documentElement.scrollWidth"), PHONE.width, name);
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate("axe.run({ resultTypes: ['violations'] })");
  const found = violations.flatMap(({ id, nodes }) => nodes.map((it) => `${name}: ${id}: ${it.html}`));
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png`, fullPage: true });
  assert.deepEqual(found, []);
}

before(async () => {
  browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium",
    args: ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"],
  });
  page = await browser.newPage({ httpCredentials: { username: "ops", password: SECRET }, viewport: PHONE });
  page.setDefaultTimeout(TIMEOUT_MS);
  await cluster.start();
  await cluster.addAgent("node-1", "cpus:4;mem:4096;disk:1000;ports:[31000-31099]", "rack:a");
  const leader = await cluster.leader();
  origin = `http://${cluster.masters.find((it) => it !== leader)}`;
});

after(async () => {
  // Tasks outlive their agent.
  await cluster.cli("agent", "drain", "node-1", "--max-grace-period=0secs", "--wait", `--master=${cluster.masters}`).catch(console.error);
  await cluster.stop();
  await browser?.close();
});

test("a service is created, scaled, edited, rolled back and removed", async () => {
  await page.goto(`${origin}/#/services`);
  await act("Create", { id: "Web", cmd: "true" });
  await see(/\/id: each segment/);
  await page.getByRole("button", { name: "Cancel" }).click();
  await change("Create", { id: "/prod/web", cmd: "exec sleep 300 # <b>old</b>" });
  await see("1 of 1 serving");
  await change("Scale", { instances: "2" });
  await see("2 of 2 serving");
  await checkLayout("service");
  await change("Edit", { definition: JSON.stringify({ cmd: "true", cpus: 400 }) });
  await see(/short of cpus/);
  await page.getByRole("link", { name: "Versions" }).click();
  await see("<b>old</b>");
  await change("Roll back");
  await see("1 of 1 serving");
  await page.goto(`${origin}/#/services`);
  await see("Healthy");
  await checkLayout("services");
  await page.getByRole("link", { name: "/prod/web" }).click();
  await change("Remove");
  await see("No services.");
});

test("jobs show their next times, runs and dependencies", async () => {
  await page.goto(`${origin}/#/jobs`);
  await change("Create", { name: "backup", command: "echo done", schedule: "0 3 1 1 *", zone: "Asia/Tokyo" });
  await see(/01-01T03:00:00\+09:00/);
  await page.goto(`${origin}/#/jobs`);
  await change("Create", { name: "report", command: "true", parents: "backup" });
  await page.goto(`${origin}/#/jobs/backup`);
  await see("Asia/Tokyo");
  await change("Start");
  await see("1 of 1 succeeded");
  await change("Suspend");
  await see("Suspended");
  await checkLayout("job");
  await page.goto(`${origin}/#/jobs`);
  await page.getByRole("link", { name: "report: succeeded" }).waitFor();
  assert.equal(await page.getByRole("link", { name: /^Run 1: succeeded/ }).count(), 2);
  await checkLayout("jobs");
});

test("services and jobs are shown in the past, with their authors", async () => {
  const put = (path, body) => cluster.fetch(`/api/workloads/${path}`, { method: "PUT", body: JSON.stringify(body) });
  const define = async (cmd) => {
    const response = await put("marathon/apps/idle?force=true", { cmd, instances: 0, fetch: [{ uri: "ftp://me:hunter2@files/a" }] });
    assert.equal(response.status, 200);
    return response.headers.get("Mesolith-Index");
  };
  const [first, second] = [await define("sleep 1"), await define("sleep 2")];
  await page.goto(`${origin}/#/services/idle?tab=versions`);
  await see('"sleep 1" → "sleep 2"');
  await page.getByRole("cell", { name: "ops", exact: true }).first().waitFor();
  await checkLayout("versions");
  await page.goto(`${origin}/#/services/idle?tab=definition&at=${first}`);
  await see('"cmd": "sleep 1"');
  await see("ftp://me:***@files/a");
  assert.equal(await page.getByRole("button", { name: "Edit" }).count(), 0);
  await checkLayout("service-past");
  await page.goto(`${origin}/#/changes?from=${first}&at=${second}`);
  await see("sleep 1 → sleep 2");
  await checkLayout("changes");
  await page.goto(`${origin}/#/audit?service=idle&event=ServiceDefined`);
  await page.locator("summary").first().click();
  await see('"cmd": "sleep 2"');
  await checkLayout("audit");
  await page.goto(`${origin}/#/jobs/backup?tab=events&at=${second}`);
  await see(/by ops/);
  await see("JobDefined");
  await checkLayout("job-past");
  const asGuest = (path) => cluster.fetch(`/ui/api/workloads/${path}?at=${first}`, { user: "guest" });
  assert.deepEqual((await (await asGuest("services")).json()).services, []);
  assert.equal((await asGuest("services/idle")).status, 404);
});

test("a secret is created, changed and removed, and its value is never shown", async () => {
  await page.goto(`${origin}/#/secrets`);
  await see("No secrets.");
  await act("Create", { name: "shop/a b", value: "first-value" });
  await page.locator("dialog").getByText(/a secret's name must/).waitFor();
  await page.getByRole("button", { name: "Cancel" }).click();
  await change("Create", { name: "shop/password", value: "first-value" });
  await see("shop/password");
  const version = async () => (await (await cluster.fetch("/api/workloads/secrets")).json()).secrets[0].version;
  const before = await version();
  await change("Change", { value: "second-value" });
  assert.notEqual(await version(), before);
  assert.doesNotMatch(await page.content(), /(first|second)-value/);
  await checkLayout("secrets");
  await change("Remove");
  await see("No secrets.");
});
