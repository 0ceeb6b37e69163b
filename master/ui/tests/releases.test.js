// Checks that the pages find the cause of a broken release, show outages, and let no change overwrite another.
import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { after, afterEach, before, test } from "node:test";
import { Cluster, until } from "./cluster.js";
import { DESKTOP, launch, PHONE, visit } from "./page.js";

const cluster = new Cluster();
const problems = [];
let browser, origin, page, see, button, follow, review, confirm, change, checkLayout;

const open = (hash) => page.goto(`http://${origin}/#${hash}`);
const read = async (path) => (await cluster.fetch(`/api/workloads/${path}`)).json();
const template = (shell, more = {}) => ({ containers: [{ command: { shell }, resources: { cpus: 0.1, mem: 32 }, ...more }] });
/** Runs until the cluster's directory is deleted, because tasks outlive their agent. */
const idle = () => `while [ -d ${cluster.dir} ]; do sleep 0.5; done`;
const settled = (id) => until(async () => (await read(`services${id}`)).state === "healthy");

async function send(method, path, body) {
  const response = await cluster.fetch(`/api/workloads/${path}`, { method, body: JSON.stringify(body) });
  assert(response.ok, await response.text());
}

const define = (id, shell, more = {}) => send("PUT", "services?force=true", { services: [{ id, template: template(shell), ...more }] });

before(async () => {
  browser = await launch();
  ({ page, see, button, follow, review, confirm, change, checkLayout } = await visit(browser, "ops", DESKTOP, problems));
  await cluster.start();
  await cluster.addAgent("node-1", "cpus:4;mem:4096;disk:1000;ports:[31000-31099]", "rack:a");
  origin = await cluster.leader();
  await define("/shop/web", `printf '\\033[32mlistening\\033[0m\\nready\\n'; ${idle()}`, { instances: 2 });
  await settled("/shop/web");
});

afterEach(() => assert.deepEqual(problems.splice(0), []));

after(async () => {
  await cluster.stop();
  await browser?.close();
});

test("one click leads from the first page to a failed deployment's author, change and log", async () => {
  await open("/");
  await see("Nothing needs attention");
  await define("/shop/web", "echo DATABASE_URL is $((6 * 7)) >&2; exit 1", { update: { deadline: 5, autoRollback: true } });
  await see("Update rolled back", ".problems");
  await follow("/shop/web");
  await see("The deployment failed, and was rolled back");
  await see("DATABASE_URL is 42", "pre");
  await see("exit 1", "ins");
  await see("The deployment was started by ops");
  await see("At least 2 instances served throughout");
  await checkLayout("deployment");
  await page.getByRole("listitem").filter({ hasText: "was launched on node-1" }).first().getByRole("link").click();
  await see("At the selected moment");
  await see("Staging", ".snapshot");
  await page.setViewportSize(PHONE);
  await checkLayout("deployment-phone");
  await page.setViewportSize(DESKTOP);
  const id = new URL(page.url()).hash.match(/deployments\/([\w-]+)/)[1];
  await assert.rejects(cluster.api(`workloads/deployments/${id}`, { history: true }, { user: "guest" }), /404/);
});

test("a failed deployment says that its service is still down, and offers a rollback", async () => {
  const update = { deadline: 5, minimumHealthy: 0, maximumSurge: 0 };
  // The old version cannot start again either.
  const broken = `${cluster.dir}/broken`;
  await define("/outage/web", `[ ! -e ${broken} ] || exit 1; ${idle()}`, { update });
  await settled("/outage/web");
  writeFileSync(broken, "");
  await define("/outage/web", "exit 7", { update });
  const failed = await until(async () => (await read("services/outage/web")).deployments.find((it) => it.state === "failed"));
  await open(`/deployments/${failed.id}`);
  await see("The deployment failed, and was not rolled back");
  await see("/outage/web is still down");
  rmSync(broken);
  await change("Roll back");
  await see("was still down at its end");
  await settled("/outage/web");
  await send("DELETE", "groups/outage?force=true");
});

test("a service without a serving instance is down, whether or not it is deploying", async () => {
  const check = { probe: { command: { shell: "false" } }, interval: 1, timeout: 5, gracePeriod: 0, maxFailures: 0 };
  const dead = { "/dead/crashing": template("exit 1"), "/dead/huge": template("true", { resources: { cpus: 400, mem: 32 } }) };
  dead["/dead/sick"] = template(idle(), { healthChecks: [check] });
  await send("PUT", "services", { services: Object.entries(dead).map(([id, template]) => ({ id, template })) });
  await open("/services?state=down");
  await see("1–3 of 3");
  assert.deepEqual(await page.locator(".serving.bad").allTextContents(), Array(3).fill("0 of 1 serving"));
  for (const reason of [/exited with status 1/, /short of cpus/, /Health check failed: .*\b1\b/]) await see(reason);
  await open("/");
  await see("1 of 4 services healthy");
  await checkLayout("problems");
  await send("DELETE", "groups/dead?force=true");
});

test("the first page lists an update whose instances fail their health check, while the old ones serve", async () => {
  const check = { probe: { command: { shell: "false" } }, interval: 1, timeout: 5, gracePeriod: 0, maxFailures: 0 };
  await define("/sick/web", idle());
  await settled("/sick/web");
  await send("PUT", "services", { services: [{ id: "/sick/web", template: template(idle(), { healthChecks: [check] }) }] });
  await open("/");
  await see("1 of 1 serving: Health check failed: ", ".problems");
  await send("DELETE", "groups/sick?force=true");
});

test("an application's page merges and searches the logs, and opens a shell", async () => {
  await open("/applications/shop?tab=logs");
  await see("DATABASE_URL is 42", "pre");
  await page.getByRole("searchbox").fill("LISTENING");
  await until(async () => (await page.locator("pre > div").count()) === 2);
  for (const line of await page.locator("pre > div").allTextContents()) assert.match(line, /^[\d: -]+ web-\w{6} listening$/);
  await checkLayout("logs");
  await follow("Terminal");
  await button("Open a shell").click();
  await see("Leaving this tab kills the shell");
  await page.keyboard.type('printf "$MARATHON_APP_ID-$((6 * 7))-\\303\\251\\n"\n');
  await see("/shop/web-42-é", "pre");
  await checkLayout("terminal");
  await page.keyboard.press("Control+d");
  await see("The shell has exited");
});

test("the search covers the whole log, and markup stays text", async () => {
  await define("/talker", `echo 'ERROR (<b>1</b>)' >&2; sleep 1; seq -f %099g 2000; echo last; ${idle()}`);
  await open("/services/talker?tab=logs");
  await see("last", "pre");
  await page.getByRole("searchbox").fill("error (");
  await see("ERROR (<b>1</b>)", "pre");
  await checkLayout("log-search");
  await follow("Failed requests");
  await see("No line matches");
  await send("DELETE", "services/talker?force=true");
});

test("an edit does not revert a change that was made meanwhile", async () => {
  await open("/services/shop/web?edit=1");
  const text = await page.locator("[name=definition]").inputValue();
  await review({ definition: text.replace("mem: 32", "mem: 48") });
  await see("48", "ins");
  await send("POST", "services/shop/web/scale", { instances: 3 });
  await button("Confirm").click();
  await see(/Nothing was changed.*was changed by ops/);
  await see("3", ".notice ins");
  const { desired, template } = await read("services/shop/web");
  assert.deepEqual([desired, template.containers[0].resources.mem], [3, 32]);
  await button("Back").click();
  assert.match(await page.locator("[name=definition]").inputValue(), /mem: 48/);
  await button("Discard my edit and load the current version").click();
  await until(async () => (await page.locator("[name=definition]").inputValue()).includes("instances: 3"));
  await follow("Cancel");
  await settled("/shop/web");
});

test("the CLI rejects a stale version too", async () => {
  const [{ version, versions }, master] = [await read("services/shop/web"), `--master=${cluster.masters}`];
  await assert.rejects(
    cluster.cli("service", "scale", "/shop/web", "1", master, `--if-version=${versions[1].version}`),
    /was changed by ops/,
  );
  await cluster.cli("service", "scale", "/shop/web", "2", master, `--if-version=${version}`);
  writeFileSync(`${cluster.dir}/job.json`, JSON.stringify({ name: "nightly", command: "echo backup" }));
  await cluster.cli("job", "apply", `${cluster.dir}/job.json`, master, "--if-version=none");
  await assert.rejects(cluster.cli("job", "apply", `${cluster.dir}/job.json`, master, "--if-version=none"), /exists already/);
});

test("renaming or creating a job does not overwrite another", async () => {
  await send("PUT", "jobs", { jobs: [{ name: "index", template: template("echo index") }] });
  await open("/jobs/index?edit=1");
  await review({ definition: (await page.locator("[name=definition]").inputValue()).replace("name: index", "name: nightly") });
  await see("An edit cannot rename a job");
  await open("/create/job");
  await review({ name: "nightly", command: "echo other" });
  await see("exists already");
  assert.equal((await read("jobs/nightly")).definition.command, "echo backup");
});

test("Roll back beside Promote undoes a canary, also after scaling", async () => {
  const { spec } = await read("services/shop/web");
  await define("/shop/web", `${idle()} # v2`, { update: { canaries: 1 } });
  await open("/services/shop/web");
  await button("Promote").waitFor();
  await see("Canary", "td");
  await change("Scale", { instances: "3" });
  await see(/of 3 serving/);
  await change("Roll back");
  await settled("/shop/web");
  assert.deepEqual((await read("services/shop/web")).template, spec.template);
});

test("volumes are destroyed only after the service's id is typed", async () => {
  await send("PUT", "services", { services: [{ id: "/db", template: { ...template(idle()), volumes: [{ name: "rows", size: 64 }] } }] });
  await settled("/db");
  await open("/services/db");
  await button("Remove").click();
  await see("on node-1, 64 MB", "dialog");
  await review({ destroy: "yes" });
  await see("Type /db to destroy", "dialog");
  await review({ destroy: "/db" });
  await see("persistent volumes are destroyed", "dialog");
  await button("Back").click();
  await review({ destroy: "" });
  await confirm();
  await until(async () => (await read("volumes")).volumes[0].state === "retained");
});

test("a viewer gets no buttons", async () => {
  const viewer = await visit(browser, "viewer", DESKTOP, problems);
  for (const [hash, text] of [
    ["/services/shop/web", "serving"],
    ["/jobs/index", "echo index"],
    ["/services", "/shop/web"],
  ]) {
    await viewer.page.goto(`http://${origin}/#${hash}`);
    await viewer.see(text);
    await viewer.see("viewer", "aside");
    assert.deepEqual(await viewer.page.locator("main :is(button, .button)").allTextContents(), [], hash);
  }
  await viewer.page.close();
});

test("an open edit survives its master, and the pages stay readable without a leader", async () => {
  // The earlier tests have left drafts, which would hold the page too.
  await page.reload();
  await open("/services/shop/web?edit=1");
  await page.locator("[name=definition]").fill("unsaved");
  await cluster.kill(origin);
  await see("Reconnecting");
  // The second probe shows that the first one did not move the page.
  const isProbe = (it) => it.url() === `http://${cluster.masters[0]}/health`;
  for (let i = 0; i < 2; i++) await page.waitForRequest(isProbe);
  assert.equal(await page.locator("[name=definition]").inputValue(), "unsaved");
  await follow("Cancel");
  await page.waitForURL((url) => url.host !== origin);
  origin = new URL(page.url()).host;
  await cluster.kill(cluster.masters.find((it) => it !== origin));
  await see("No leader is elected");
  await open("/deployments?state=failed");
  await follow("Update of /shop/web");
  await see("The automatic rollback started");
  await open("/jobs/index");
  await see("echo index");
});
