// A team manages an application that the CLI has deployed. The cluster has no agent, so only releases without instances succeed.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { Cluster, until } from "./cluster.js";
import { DESKTOP, launch, PHONE, visit } from "./page.js";
import { Scheduler } from "./scheduler.js";

const FILE = `name: shop
services:
  web:
    image: shop:\${TAG} # <b>text</b>
    scale: 0
    environment: {DATABASE_PASSWORD: private-inline}
    volumes: ["./site:/site:ro"]
    secrets: [key]
secrets: {key: {environment: KEY}}
`;
const [OPERATOR, VIEWER] = ["auditor", "viewer"];
const [cluster, problems] = [new Cluster(), []];
let browser;

const read = async (path) => (await cluster.fetch(`/api/workloads/${path}`)).json();
const web = () => read("services/team/shop/web");
const succeeded = (number) =>
  until(async () => (await read("releases/team/shop")).releases.some((it) => it.number === number && it.state === "succeeded"));

async function open(context, user, path, viewport = DESKTOP) {
  const tools = await visit(browser, user, viewport, problems);
  context.after(() => tools.page.close());
  await tools.page.goto(`http://${cluster.masters[0]}/#/${path}`);
  return tools;
}

before(async () => {
  browser = await launch();
  await cluster.start(1, ["--cluster-network"]);
});

after(async () => {
  await cluster.stop();
  await browser?.close();
  assert.deepEqual(problems, []);
});

test("an administrator creates a namespace, and adds, changes and removes members", async (context) => {
  const { page, see, button, confirm, checkLayout } = await open(context, "ops", "members");
  const add = async (label, name) => {
    await button(label).click();
    await page.locator("dialog [name=name]").fill(name);
    await confirm();
  };
  const act = (name, label) => page.getByRole("row").filter({ hasText: name }).getByRole("button", { name: label }).click();
  await add("Add administrator", "ops");
  await add("Create namespace", "team");
  await button("Create namespace").click();
  await page.locator("dialog [name=name]").fill("team");
  await button("Confirm").click();
  await see("exists already", "dialog");
  await button("Cancel").click();
  for (const name of [OPERATOR, VIEWER, "group:support"]) await add("Add member", name);
  await act(OPERATOR, "Change");
  await page.getByRole("radio", { name: "Operator" }).check();
  await confirm();
  await see("opens shells", "table");
  await checkLayout("members");
  await act("support", "Remove");
  await confirm();
  assert.deepEqual((await read("namespaces/team")).members, [
    { name: OPERATOR, level: "operator" },
    { name: VIEWER, level: "viewer" },
  ]);
});

test("an operator edits the stored file, reviews the plan, deploys it and rolls it back", async (context) => {
  const directory = `${cluster.dir}/shop`;
  mkdirSync(`${directory}/site`, { recursive: true });
  const files = { "compose.yaml": FILE, ".env": "TAG=1\nKEY=private-variable", "site/index.html": "Welcome" };
  for (const [name, text] of Object.entries(files)) writeFileSync(`${directory}/${name}`, text);
  await cluster.cli("compose", `--file=${directory}/compose.yaml`, "--namespace=team", "up", "-d", `--master=${cluster.masters}`);
  const [{ mounts }] = (await web()).template.containers;

  const { page, see, button, follow, review, confirm, checkLayout } = await open(context, OPERATOR, "applications/team/shop?tab=file");
  assert.equal(await page.locator("pre").textContent(), FILE);
  await follow("Edit");
  assert.equal(await page.locator("[name=file]").inputValue(), FILE);
  await review({ file: FILE.replace("scale", "scael") });
  await see(/:5: .*scael/);
  await checkLayout("application-edit");
  await review({ file: FILE.replace("name: shop", "name: store") });
  await see("cannot rename /team/shop to 'store'");
  await review({ file: FILE.replace("shop:", "store:"), variables: "TAG=2" });
  await see("store:2", ".plan");
  assert.equal((await web()).image, "shop:1");
  await confirm();
  await succeeded(2);
  const [edited] = (await web()).template.containers;
  assert.deepEqual([edited.image.name, edited.mounts], ["store:2", mounts]);

  await follow("Releases");
  await button("Roll back").click();
  await see("release 1", ".plan");
  await checkLayout("application-rollback");
  await confirm();
  await succeeded(3);
  assert.equal((await web()).image, "shop:1");
  await see("Rollback to release 1");
  await checkLayout("application-releases");
  await follow("File");
  assert.equal(await page.locator("pre").textContent(), FILE);
});

test("an edit of an earlier release has a warning, and the application can be stopped and started", async (context) => {
  const { see, review, confirm, change } = await open(context, OPERATOR, "create/compose?group=/team/shop&release=2");
  await see(`Release 3 by ${OPERATOR} is newer`);
  await review({ file: FILE.replace("scale: 0", "scale: 1") });
  await confirm();
  await see("Release 4 is deploying");
  await change("Stop");
  assert.equal((await web()).desired, 0);
  await change("Start");
  assert.equal((await web()).desired, 1);
});

test("a viewer receives no secret in the file, and has no actions", async (context) => {
  const { page, see, checkLayout } = await open(context, VIEWER, "applications/team/shop?tab=file", PHONE);
  await see("DATABASE_PASSWORD");
  assert.doesNotMatch(await page.content(), /private-/);
  await checkLayout("application-viewer");
  for (const [user, hidden] of [[VIEWER, /private-/], [OPERATOR, /private-variable/]]) {
    for (const path of ["compose/team/shop", "compose/team/shop?release=1", "releases/team/shop"]) {
      const response = await cluster.fetch(`/api/workloads/${path}`, { user });
      assert(response.ok, path);
      assert.doesNotMatch(await response.text(), hidden);
    }
  }
  for (const [path, text] of [["applications/team/shop?tab=releases", "Release 1"], ["members", OPERATOR]]) {
    await page.goto(`http://${cluster.masters[0]}/#/${path}`);
    await see(text);
    assert.deepEqual(await page.locator("main button").allTextContents(), []);
  }
});

test("a rollback is rejected if another release has arrived since its plan", async (context) => {
  const { see, button } = await open(context, OPERATOR, "applications/team/shop?tab=releases");
  await button("Roll back").click();
  await see("returns to release", ".plan");
  const body = JSON.stringify({ name: "shop", namespace: "team", release: 1, file: FILE, variables: "TAG=5" });
  assert((await cluster.fetch("/api/workloads/compose?force=true", { method: "POST", body })).ok);
  await button("Confirm").click();
  await see("Nothing was changed");
  assert.equal((await web()).image, "shop:5");
});

test("members see their namespace's framework, and only an operator tears it down", async (context) => {
  const scheduler = new Scheduler(cluster, { name: "dask", roles: ["team"] });
  const { value: id } = await until(() => scheduler.info.id);
  const viewer = await open(context, VIEWER, `frameworks/${id}?tab=logs`, PHONE);
  await viewer.see("No stored output.");
  assert.equal(await viewer.button("Tear down").count(), 0);
  await viewer.checkLayout("framework-viewer");
  const operator = await open(context, OPERATOR, `frameworks/${id}?tab=incidents`);
  await operator.change("Tear down");
  await cluster.row("frameworks", { framework_id: id, state: "COMPLETED" });
});
