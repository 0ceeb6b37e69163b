// An operator restores a backup with restic, and undoes that, on a master that does not lead.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { Cluster, until } from "./cluster.js";
import { DESKTOP, launch, PHONE, visit } from "./page.js";

const skip = ["restic", "rsync"].some((it) => spawnSync(it, ["--help"]).error) && "needs restic and rsync";
const [OPERATOR, VIEWER, VOLUME] = ["auditor", "viewer", "/team/db/data#0"];
const [cluster, problems] = [new Cluster(), []];
let browser, note, follower;

async function send(method, path, body) {
  const response = await cluster.fetch(`/api/workloads/${path}`, { method, body: JSON.stringify(body) });
  assert(response.ok, await response.text());
}

async function open(context, user, tab, viewport = DESKTOP) {
  const tools = await visit(browser, user, viewport, problems);
  context.after(() => tools.page.close());
  await tools.page.goto(`http://${follower}/#/backups?tab=${tab}`);
  return tools;
}

before(async () => {
  if (skip) return;
  browser = await launch();
  await cluster.start(3);
  await cluster.addAgent("alpha", "cpus:2;mem:1024;disk:1000", "rack:a");
  await send("PUT", "administrators/ops");
  await send("PUT", "namespaces/team", { members: [] });
  const container = { command: { shell: "touch data/note; sleep 600" }, resources: { cpus: 0.1, mem: 32 } };
  await send("PUT", "services", { services: [{ id: "/team/db", template: { containers: [container], volumes: [{ name: "data", size: 16 }] } }] });
  const roles = `${cluster.dir}/alpha/volumes/roles`;
  note = `${roles}/${await until(() => readdirSync(roles, { recursive: true }).find((it) => it.endsWith("/note")))}`;
  // Only a root agent can pause a running service for its backup.
  const leader = await cluster.leader();
  const cli = (...words) => cluster.cli(...words, `--master=${leader}`);
  await cli("service", "scale", "/team/db", "0", "--force");
  writeFileSync(note, "saved");
  await cli("backup", "enable", `${cluster.dir}/repository`);
  await cli("backup", "now", "team");
  await cli("backup", "drill");
  await send("POST", "namespaces/team/members", { name: OPERATOR, level: "operator" });
  await send("POST", "namespaces/team/members", { name: VIEWER, level: "viewer" });
  follower = cluster.masters.find((it) => it !== leader);
});

after(async () => {
  await cluster.stop();
  await browser?.close();
  assert.deepEqual(problems, []);
});

test("an operator restores a backup, puts back the replaced data, and deletes a copy", { skip }, async (context) => {
  const { page, see, follow, confirm, checkLayout } = await open(context, OPERATOR, "volumes");
  const act = async (label) => {
    await page.getByRole("button", { name: label }).first().click();
    await see(VOLUME, "dialog");
    if (label === "Restore") await see("is replaced by its earlier data", "dialog");
    await confirm();
  };
  await see("On its own disk", "table");
  await see("Extracted", "table");
  await checkLayout("backups-volumes");
  writeFileSync(note, "later");
  await follow("History");
  await act("Restore");
  await see("Done", "table");
  assert.equal(readFileSync(note, "utf8"), "saved");
  await checkLayout("backups-history");
  await follow("Kept copies");
  await see("Replaced", "table");
  await checkLayout("backups-copies");
  await act("Restore");
  await page.getByRole("row").filter({ hasText: "Copy of" }).getByText("Done").waitFor();
  assert.equal(readFileSync(note, "utf8"), "later");
  await page.reload();
  await act("Delete");
  await see("No host keeps a copy.");
  assert.deepEqual(readdirSync(`${cluster.dir}/alpha/volumes/.replaced`), []);
});

test("an operator backs up the namespace now", { skip }, async (context) => {
  const { page, change } = await open(context, OPERATOR, "history");
  await change("Back up now", {});
  await page.locator("main code").nth(1).waitFor();
});

test("a viewer sees the backups on a phone, and cannot restore them", { skip }, async (context) => {
  const { page, see, button, checkLayout } = await open(context, VIEWER, "history", PHONE);
  await see(VOLUME, "table");
  await page.locator("main code").first().waitFor();
  assert.equal(await button("Restore").count(), 0);
  await checkLayout("backups-phone");
});
