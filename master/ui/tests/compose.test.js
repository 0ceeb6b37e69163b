// Deploys pasted Compose files. The cluster has no agent, so no image is needed.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { Cluster, SECRET, until } from "./cluster.js";
import { DESKTOP, launch, visit } from "./page.js";

const FILE = `services:
  web:
    image: shop:\${TAG}
    secrets: [password]
    configs: [{source: settings, target: /etc/shop.conf}]
  cache:
    image: cache
secrets: {password: {environment: PASSWORD}}
configs: {settings: {content: "workers = 4"}}
`;
const cluster = new Cluster();
let browser;

const read = async (path) => (await cluster.fetch(`/api/workloads/${path}`)).json();

async function post(query, body, user) {
  const response = await cluster.fetch(`/api/workloads/compose?${query}`, {
    method: "POST",
    body: JSON.stringify({ name: "shop", ...body }),
    user,
  });
  return { status: response.status, text: await response.text() };
}

before(async () => {
  browser = await launch();
  process.env.OF_THE_MASTER = "private-value";
  await cluster.start(1, ["--cluster-network"]);
});

after(async () => {
  await cluster.stop();
  await browser?.close();
});

test("a pasted file is planned, and then deployed with its secret and its config", async () => {
  const problems = [];
  const { page, see, follow, review, confirm, checkLayout } = await visit(browser, "ops", DESKTOP, problems);
  await page.goto(`http://${cluster.masters[0]}/#/applications`);
  await follow("Deploy a Compose file");
  await review({ file: FILE.replace("image: cache", "imaeg: cache"), name: "shop", variables: "TAG=1\nPASSWORD=hunter2" });
  await see(/:7: .*imaeg/);
  await review({ file: FILE });
  await see("/shop/cache", ".plan");
  await checkLayout("compose");
  assert.deepEqual([(await read("services")).services, (await read("secrets")).secrets], [[], []]);
  await confirm();
  await see("/shop", "h1");
  const [{ image, mounts }] = (await read("services/shop/web")).template.containers;
  assert.deepEqual([image.name, mounts.map((it) => it.path)], ["shop:1", ["/etc/shop.conf", "/run/secrets/password"]]);
  assert.deepEqual((await read("secrets")).secrets[0].services, ["/shop/web"]);
  assert.deepEqual(problems, []);
});

test("a project with only a scheduled job is listed and removed as an application", async (context) => {
  const { page, see, follow, change } = await visit(browser, "ops", DESKTOP, []);
  context.after(() => page.close());
  const created = await post("", { name: "nightly", file: "services: {sum: {image: a, x-mesolith: {schedule: '0 3 1 1 *'}}}" });
  assert(created.status < 300, created.text);
  await page.goto(`http://${cluster.masters[0]}/#/applications`);
  await follow("/nightly");
  await see("nightly.sum", "table");
  await change("Remove application", {});
  await until(async () => !(await read("jobs")).jobs.length);
});

test("the form of a service takes the values of the CLI's flags, and keeps them as a definition", async (context) => {
  const { page, see, button, review, confirm } = await visit(browser, "ops", DESKTOP, []);
  context.after(() => page.close());
  await page.goto(`http://${cluster.masters[0]}/#/create/service`);
  await review({ id: "form", image: "a", ports: "80", routes: "Shop.test/api/", healthChecks: "up", mounts: "/data", size: "1G" });
  await button("Back").click();
  await button("Edit or paste a definition").click();
  await page.locator("[name=definition]").waitFor();
  await page.getByRole("link", { name: "Queue" }).click();
  await see("Your unsaved input returns");
  await page.goBack();
  await review({});
  await confirm();
  const { routes, volumes, containers } = (await read("services/form")).template;
  const found = [routes[0].host, routes[0].path, volumes[0].size, containers[0].healthChecks[0].probe.http.path];
  assert.deepEqual(found, ["shop.test", "/api", 1024, "/up"]);
});

test("a typed time is local, like those that the pages show", async (context) => {
  const page = await browser.newPage({ httpCredentials: { username: "ops", password: SECRET }, timezoneId: "Asia/Kolkata" });
  context.after(() => page.close());
  await page.goto(`http://${cluster.masters[0]}/#/agents`);
  const text = new Date((await read("services/shop/web")).version).toLocaleString("sv-SE", { timeZone: "Asia/Kolkata" });
  await page.locator(".moment").fill(text);
  await page.locator(".moment").press("Enter");
  await page.getByText("Viewing the past").waitFor();
  assert.equal(await page.locator(".moment").inputValue(), text);
  assert.match(page.url(), /%2B05:30$/);
});

test("a plan is not applied once the project has changed", async () => {
  const body = { file: "services: {web: {image: 'shop:2'}}", removeOrphans: true };
  const { version } = JSON.parse((await post("dryRun=true&force=true", body)).text);
  await cluster.fetch("/api/workloads/services/shop/cache/scale?force=true", { method: "POST", body: '{"instances": 2}' });
  assert.equal((await post(`force=true&ifVersion=${version}`, body)).status, 412);
  assert.equal((await post("force=true&dry_run=true", body)).status, 400);
  assert.equal((await post("force=true", body, "viewer")).status, 403);
  assert.equal((await read("services/shop/web")).image, "shop:1");
});

test("a pasted file cannot use the master's files or environment", async () => {
  const path = `${cluster.dir}/private.yaml`;
  writeFileSync(path, "services: {web: {image: private-value}}");
  for (const file of [
    `include: [${path}]`,
    `services: {web: {extends: {file: ${path}, service: web}}}`,
    `services: {web: {image: a, env_file: ${path}}}`,
    `services: {web: {image: a, label_file: ${path}}}`,
    `{services: {web: {image: a, secrets: [s]}}, secrets: {s: {file: ${path}}}}`,
    `{services: {web: {image: a, configs: [c]}}, configs: {c: {file: ${path}}}}`,
    "services: {web: {image: a, volumes: ['./data:/data']}}",
    "services: {web: {build: .}}",
    'services: {web: {image: "${OF_THE_MASTER:?}"}}',
  ]) {
    const { status, text } = await post("dryRun=true&force=true", { file });
    assert(status === 400 && !text.includes("private-value"), `${file}: ${status} ${text}`);
  }
});

test("a renamed service does not write to a volume next to its orphan", async () => {
  const project = (service) => ({ name: "data", file: `{services: {${service}: {image: a, volumes: ["db:/db"]}}, volumes: {db: {}}}` });
  const created = await post("force=true", project("old"));
  assert(created.status < 300, created.text);
  const { status, text } = await post("force=true", project("new"));
  assert(status === 422 && text.includes("/data/old still writes to the volume 'db'"), text);
  assert((await post("force=true", { ...project("new"), removeOrphans: true })).status < 300);
});

test("up and rollback work during an upgrade, and a rejected up leaves no new secret", async (context) => {
  const upgrading = new Cluster();
  context.after(() => upgrading.stop());
  await upgrading.start(1, ["--cluster-network", "--max-feature-level=7"]);
  const compose = (...words) => upgrading.cli("compose", `--file=${upgrading.dir}/compose.yaml`, ...words, `--master=${upgrading.masters}`);
  const secrets = async () => (await (await upgrading.fetch("/api/workloads/secrets")).json()).secrets.map((it) => it.version);
  const up = (value, keys = "") => {
    writeFileSync(`${upgrading.dir}/key`, value);
    const web = `{image: a, scale: 0, secrets: [key], ${keys}}`;
    writeFileSync(`${upgrading.dir}/compose.yaml`, `{name: shop, services: {web: ${web}}, secrets: {key: {file: key}}}`);
    return compose("up", "-d");
  };
  await assert.rejects(up("bad", "x-mesolith: {constraints: ['a:LIEK:b']}"), /constraints/);
  assert.deepEqual(await secrets(), []);
  await up("good");
  const good = await secrets();
  await up("wrong");
  assert.notDeepEqual(await secrets(), good);
  await compose("rollback");
  assert.deepEqual(await secrets(), good);
});

test("the dialogs that remove an application and its last service name all that goes", async () => {
  const problems = [];
  const { page, see, button, review, confirm } = await visit(browser, "ops", DESKTOP, problems);
  assert((await post("force=true", { name: "gone", file: "services: {web: {image: a}}" })).status < 300);
  await page.goto(`http://${cluster.masters[0]}/#/services/gone/web`);
  await button("Remove").click();
  await see("all its releases are deleted", "dialog");
  await button("Cancel").click();
  await page.goto(`http://${cluster.masters[0]}/#/applications/gone`);
  await button("Remove application").click();
  await review({ destroy: "yes" });
  await see("Type /gone to destroy", "dialog");
  await review({ destroy: "/gone" });
  await see("/gone/web stops and is removed", "dialog");
  await Promise.all([page.waitForRequest(/removals\/+gone\?.*plan=\w+/), confirm()]);
  await until(async () => (await read("operations?all=true")).operations.some((it) => it.kind === "removal" && it.state === "succeeded"));
  assert.deepEqual([(await read("services?prefix=/gone")).services, problems], [[], []]);
});
