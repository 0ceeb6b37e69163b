// Checks that the timeline leads to incidents, and that their page shows causes and evidence as text.
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname } from "node:path";
import { after, before, test } from "node:test";
import { Cluster, until } from "./cluster.js";
import { DESKTOP, launch, PHONE, visit } from "./page.js";

const REASON = "<b>cleanup</b> & more";
const cluster = new Cluster();
const problems = [];
let browser, user;

const open = (hash) => user.page.goto(`http://${cluster.masters[0]}/#${hash}`);
const service = (...words) => cluster.cli("service", ...words, `--master=${cluster.masters[0]}`);

async function define(id, shell, environment = {}, dependencies = []) {
  const template = { containers: [{ command: { shell }, environment, resources: { cpus: 0.1, mem: 32 } }] };
  const data = { services: [{ id, template, dependencies }] };
  const target = `http://${cluster.masters[0]}/api/workloads/services?force=true`;
  const response = await user.page.request.put(target, { data, headers: { "Mesolith-Reason": "release%2042" } });
  assert.ok(response.ok(), await response.text());
}

before(async () => {
  browser = await launch();
  user = await visit(browser, "ops", DESKTOP, problems);
  await cluster.start(1);
  await cluster.addAgent("node-1", "cpus:4;mem:4096;disk:1000", "rack:a");
  const api = '[ "$MODE" = safe ] && exec sleep 1000; echo "<i>unknown mode</i>"; exit 3';
  await define("shop/api", api, { MODE: "safe" });
  await define("shop/api", api, { MODE: "fast" });
  await define("shop/flaky", "exit 7");
  await define("shop/old", "exec sleep 1000");
  await service("remove", "shop/old", "--detach", `--reason=${REASON}`);
  await until(async () => (await cluster.api("incidents")).incidents.filter((it) => it.kind === "exited").length === 2);
});

after(async () => {
  await cluster.stop();
  await browser?.close();
  assert.deepEqual(problems, []);
});

test("a mark on the timeline leads to the cause and its evidence", async () => {
  await open("/");
  // Marks of the same second cover each other.
  await user.page.locator('.track .incident[title^="/shop/api exited with status 3"]').dispatchEvent("click");
  for (const text of ["was updated by ops", "release 42", "safe -> fast", "<i>unknown mode</i>"])
    await user.see(text);
  assert.equal(await user.page.locator("main").getByText("/shop/flaky").count(), 0);
});

test("an unknown cause is called unknown", async () => {
  await open("/services/shop/flaky?tab=incidents");
  await user.see("exited with status 7", ".incidents");
  await user.see(/^Unknown$/, ".incidents");
});

test("a stopped dependency is on the timeline of the failure", async () => {
  const flag = `${await mkdtemp(`${tmpdir()}/incidents-`)}/lost`;
  const isHealthy = async (id) => (await cluster.api(`workloads/services/${id}`)).state === "healthy";
  await define("blog/db", "exec sleep 1000");
  await until(() => isHealthy("blog/db"));
  await define("blog/web", `while [ ! -e ${flag} ]; do sleep 0.2; done; exit 4`, {}, ["/blog/db"]);
  await until(() => isHealthy("blog/web"));
  await service("scale", "blog/db", "0");
  await writeFile(flag, "");
  await until(async () => (await cluster.api("incidents")).incidents.some((it) => it.summary === "exited with status 4"));
  await rm(dirname(flag), { recursive: true });
  await open("/services/blog/web?tab=incidents");
  const first = user.page.locator(".incidents > li").first();
  await first.getByText("was scaled to 0 by").waitFor();
  await first.getByText("exited with status 4").first().waitFor();
});

test("a deleted service keeps its page", async () => {
  await open("/services/shop/old");
  await user.see("was deleted by ops");
  await user.see(REASON);
});

test("the page is accessible, and fits a phone", async () => {
  await open("/incidents");
  await user.see("was deleted by ops");
  // The layout includes the folded consequences.
  await user.page.locator(".incidents details").evaluateAll((all) => all.forEach((it) => it.setAttribute("open", "")));
  await user.see("exited with status 7");
  await user.checkLayout("incidents");
  await user.page.setViewportSize(PHONE);
  await user.checkLayout("incidents-phone");
});
