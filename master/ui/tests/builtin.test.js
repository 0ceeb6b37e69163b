// Creates and changes a service and a job in a browser, through a follower and on a phone.
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import { Cluster } from "./cluster.js";
import { launch, PHONE, visit } from "./page.js";

const cluster = new Cluster();
const problems = [];
let browser, origin, page, see, button, follow, review, confirm, change, checkLayout;

before(async () => {
  browser = await launch();
  ({ page, see, button, follow, review, confirm, change, checkLayout } = await visit(browser, "ops", PHONE, problems));
  await cluster.start();
  await cluster.addAgent("node-1", "cpus:4;mem:4096;disk:1000;ports:[31000-31099]", "rack:a");
  const leader = await cluster.leader();
  origin = `http://${cluster.masters.find((it) => it !== leader)}`;
});

afterEach(() => assert.deepEqual(problems.splice(0), []));

after(async () => {
  // Tasks outlive their agent.
  await cluster.cli("agent", "drain", "node-1", "--max-grace-period=0secs", "--wait", `--master=${cluster.masters}`).catch(console.error);
  await cluster.stop();
  await browser?.close();
});

test("a service is created, scaled, edited, rolled back and removed", async () => {
  await page.goto(`${origin}/#/services`);
  await follow("Create");
  await review({ id: "Web", command: "true" });
  await see(/^Id: each segment/);
  await review({ instances: "1.5", mem: "lots", environment: "A=1\nB" });
  await see(/^Instances: expected a whole number\sMemory: invalid size 'lots'.*\sEnvironment: line 2: expected KEY=VALUE/);
  assert.equal(await page.locator("[aria-invalid]").count(), 3);
  await checkLayout("create");
  await review({ instances: "1", mem: "0.25GB", environment: "MODE=a=b", constraints: "rack:LIEK:a", id: "/prod/web" });
  await see(/^Constraints: /);
  await review({ command: "exec sleep 300 # <b>old</b>", constraints: "rack:IS:a" });
  await confirm();
  await see("1 of 1 serving");
  await change("Scale", { instances: "2" });
  await see("2 of 2 serving");
  await checkLayout("service");
  const { spec } = await (await cluster.fetch("/api/workloads/services/prod/web")).json();
  const [{ environment, resources }] = spec.template.containers;
  assert.deepEqual([environment, resources.mem, spec.update.deadline], [{ MODE: "a=b" }, 256, 600]);
  await follow("Edit");
  await review({ definition: JSON.stringify({ ...spec, instances: "two" }) });
  await see('instances: invalid type: string "two", expected a whole number');
  await review({ definition: "id: /prod/web\ncmd: 'true'\ncpus: 400\ncomment: x" });
  await see(/unknown field \/?.*comment/);
  await see(/short of cpus/);
  await see("<b>old</b>", ".differences del");
  await checkLayout("plan");
  await confirm();
  await see("Deploying", ".heading");
  await follow("Versions");
  await button("Deploy this version").last().click();
  await see("<b>old</b>", "dialog ins");
  await see("This change supersedes it", "dialog");
  await confirm();
  await follow("Overview");
  await see("1 of 1 serving");
  await page.goto(`${origin}/#/services`);
  await see("Healthy", "table");
  await checkLayout("services");
  await follow("/prod/web");
  await change("Remove");
  await see("No services.");
});

test("jobs show their next times, runs and dependencies", async () => {
  await page.goto(`${origin}/#/create/job`);
  await review({ name: "backup", command: "echo done", schedule: "0 3 1 1 *", timeZone: "Asia/Tokyo" });
  await confirm();
  await see("Asia/Tokyo");
  await see(/-12-31 18:00:00/, ".properties");
  await page.goto(`${origin}/#/create/job`);
  await review({ name: "report", command: "true", parents: "backup" });
  await confirm();
  await page.goto(`${origin}/#/jobs/backup`);
  await see("Asia/Tokyo");
  await change("Start", {});
  await see("1 of 1 succeeded");
  await see("done", "pre");
  await change("Suspend");
  await see("Suspended");
  await checkLayout("job");
  await page.goto(`${origin}/#/jobs`);
  await page.getByRole("link", { name: "report: succeeded" }).waitFor();
  assert.equal(await page.getByRole("link", { name: /^Run 1: succeeded/ }).count(), 2);
  await checkLayout("jobs");
});

test("a run gets parameters, shows its failed indexes with their logs, and repeats them", async () => {
  const shell = 'echo "day $MESOLITH_PARAM_DAY, index $MESOLITH_JOB_INDEX" >&2; [ $MESOLITH_JOB_INDEX != 1 ]';
  const template = { containers: [{ command: { shell }, resources: { cpus: 0.1, mem: 32 } }] };
  const body = JSON.stringify({ jobs: [{ name: "render", count: 3, parameters: { DAY: null }, template }] });
  assert.equal((await cluster.fetch("/api/workloads/jobs", { method: "PUT", body })).status, 200);
  await page.goto(`${origin}/#/jobs/render`);
  await change("Start", { DAY: "monday" });
  await see("2 of 3 succeeded, 1 failed");
  await see("DAY=monday");
  await see("day monday, index 1", "pre");
  await checkLayout("run");
  await change("Repeat");
  await see("0 of 1 succeeded, 1 failed");
  await page.goto(`${origin}/#/`);
  await page.getByRole("row", { name: "render-1.1" }).first().getByRole("link", { name: "render", exact: true }).click();
  await see(/^render$/, "h1");
});

test("typed text survives a link, Back and a closed dialog, and an edit keeps its version", async () => {
  const field = (name) => page.locator(`main [name=${name}]`);
  await page.goto(`${origin}/#/jobs/report`);
  await button("Start").click();
  await field("arguments").fill("--all");
  await page.keyboard.press("Escape");
  await button("Start").click();
  assert.equal(await field("arguments").inputValue(), "--all");
  await button("Cancel").click();
  await follow("Edit");
  const edited = `${await field("definition").inputValue()}count: 2\n`;
  await field("definition").fill(edited);
  await page.goBack();
  await change("Suspend");
  await button("Menu").click();
  await page.getByRole("link", { name: "Queue" }).click();
  await see("Your unsaved input returns");
  await checkLayout("draft");
  await follow("Edit report");
  await see("was changed after you opened the editor");
  assert.equal(await field("definition").inputValue(), edited);
  await follow("Cancel");
  await see(/^report$/, "h1");
  assert.equal(await page.getByText("unsaved input").count(), 0);
});

test("the built-in framework cannot be torn down, and a moment is neither guessed nor in the future", async () => {
  const { framework_id } = await cluster.row("frameworks", { name: "marathon" });
  await page.goto(`${origin}/#/frameworks/${framework_id}`);
  await see("Allocated");
  assert.equal(await button("Tear down").count(), 0);
  await button("Timeline").click();
  const goTo = async (text, expected) => {
    await page.locator(".moment").fill(text);
    await page.locator(".moment").press("Enter");
    await see(expected, ".timeline");
  };
  await goTo("5.1.2027", "'5.1.2027' is neither an index, nor a time");
  await goTo("2999-01-01 10:00", "is in the future");
  await goTo("1s ago", "Viewing the past");
  assert.match(page.url(), /at=\d+$/);
  await button("Timeline").click();
});

test("the queue shows waiting work with its reason", async () => {
  const body = JSON.stringify({ cmd: "true", cpus: 400 });
  assert.equal((await cluster.fetch("/api/workloads/marathon/apps/huge", { method: "PUT", body })).status, 200);
  await page.goto(`${origin}/#/queue`);
  await see(/short of cpus/);
  await checkLayout("queue");
  await follow("/huge");
  await change("Remove");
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
  await see("sleep 2", "ins");
  await page.getByRole("cell", { name: "By ops", exact: true }).first().waitFor();
  await checkLayout("versions");
  await page.goto(`${origin}/#/services/idle?tab=definition&at=${first}`);
  await see("cmd: sleep 1");
  await see("ftp://me:***@files/a");
  assert.equal(await page.getByRole("link", { name: "Edit" }).count(), 0);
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
  await button("Create").click();
  await review({ name: "shop/a b", value: "first-value" });
  await see(/a secret's name must/i, "dialog");
  await page.getByRole("button", { name: "Cancel" }).click();
  await change("Create", { name: "shop/password", value: "first-value" });
  await see("shop/password");
  await button("Create").click();
  await review({ name: "shop/password", value: "other-value" });
  await see("exists already", "dialog");
  await button("Cancel").click();
  const version = async () => (await (await cluster.fetch("/api/workloads/secrets")).json()).secrets[0].version;
  const before = await version();
  await change("Change", { value: "second-value" });
  assert.notEqual(await version(), before);
  assert.doesNotMatch(await page.content(), /(first|second)-value/);
  await checkLayout("secrets");
  await change("Remove");
  await see("No secrets.");
});

test("a drain shows its rejection, its plan and its wait, and is cancelled", async () => {
  await page.goto(`${origin}/#/services`);
  await follow("Create");
  await review({ id: "/prod/last", command: "exec sleep 300" });
  await confirm();
  await see("1 of 1 serving");
  await page.goto(`${origin}/#/agents`);
  await follow("node-1");
  await button("Drain").click();
  await see("/prod/last cannot run on another host", "dialog");
  assert.ok(await button("Confirm").isDisabled());
  await page.locator("dialog [name=grace]").fill("10m");
  await see("/prod/last goes offline", "dialog");
  await checkLayout("drain");
  await confirm();
  await see("/prod/last: waits for the replacements");
  await change("Cancel drain");
  await see("Active", ".heading");
  assert.equal((await (await cluster.fetch("/api/workloads/services/prod/last")).json()).serving, 1);
});
