// Checks that failing requests need attention, and that the charts have a past.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { Cluster, freePort, until } from "./cluster.js";
import { DESKTOP, launch, PHONE, visit } from "./page.js";

/** Leaks up to 60 MB, fails every request but its health check, and ends with the cluster's directory. */
const SERVER = `
const kept = [];
setInterval(() => (require("fs").existsSync(__filename) ? kept.length < 60 && kept.push(Buffer.alloc(1 << 20, 1)) : process.exit()), 500);
require("http").createServer((it, out) => out.writeHead(it.url === "/health" ? 200 : 500).end()).listen(process.env.PORT, "127.0.0.1");
`;
const [cluster, problems] = [new Cluster(), []];
let browser, user, port;

const cli = (...words) => cluster.cli(`--master=${cluster.masters[0]}`, ...words);
const open = (hash) => user.page.goto(`http://${cluster.masters[0]}/#${hash}`);
const chart = (name) => user.page.getByRole("img", { name }).waitFor();
const samples = async () => (await cluster.api("usage", { name: "/shop/web", by: "total", points: 1000 })).series[0].samples;

before(async () => {
  browser = await launch();
  user = await visit(browser, "ops", DESKTOP, problems);
  await cluster.start(1);
  const own = await freePort();
  await cluster.addAgent("node-1", `cpus:4;mem:4096;disk:1000;ports:[${own}-${own}]`, "rack:a");
  await cli("ingress", "configure", `--http-port=${(port = await freePort())}`, `--https-port=${await freePort()}`);
  writeFileSync(`${cluster.dir}/server.cjs`, SERVER);
  const flags = [`--credential=${cluster.dir}/credential`, "--host=localhost", "--allow-http", "--health-http=/health"];
  await cli("service", "run", "shop/web", ...flags, "--", process.execPath, `${cluster.dir}/server.cjs`);
});

after(async () => {
  await cluster.stop();
  await browser?.close();
  assert.deepEqual(problems, []);
});

test("a service that passes its health check and fails its requests needs attention", async () => {
  await open("/");
  await user.see("Nothing needs attention");
  for (let count = 0; count < 30; count++) await until(async () => (await fetch(`http://localhost:${port}/`)).status === 500);
  await user.see("Requests failing", ".problems");
  await user.follow("/shop/web");
  await user.see("Degraded", "main .heading");
  await user.see(/3\d of the last 3\d requests failed/);
});

test("charts show what happened before the page was opened, also for a deleted service", async () => {
  await until(async () => (await samples()).filter((it) => it.diskBytes).length > 1);
  await user.page.reload();
  await user.follow("15m");
  for (const name of [/^CPU/, /^Memory/, /^Disk/, /^Requests/]) await chart(name);
  await user.checkLayout("usage");
  const at = new Date().toISOString();
  await cli("service", "remove", "shop/web");
  await user.page.setViewportSize(PHONE);
  const asked = user.page.waitForRequest((it) => it.url().includes(`until=${Date.parse(at)}`));
  await open(`/services/shop/web?at=${at}`);
  await asked;
  await user.see("Requests were failing in this period");
  await user.see(/3\d of 3\d failed/);
  await user.checkLayout("usage-past");
});

test("a principal that may view no task gets no samples", async () => {
  assert.notDeepEqual((await cluster.api("usage")).series, []);
  assert.deepEqual((await cluster.api("usage", {}, { user: "guest" })).series, []);
});
