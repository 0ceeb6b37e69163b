// Fills a cluster with an application, a broken release, jobs and a framework, and saves every page to the directory in the argument.
import { mkdirSync } from "node:fs";
import { Cluster, until } from "./cluster.js";
import { DESKTOP, launch, PHONE, visit } from "./page.js";
import { Scheduler } from "./scheduler.js";

/** The pages that need no id and no preparation. */
const PATHS = [
  ...["applications", "services", "deployments", "jobs", "queue", "secrets", "backups", "members"],
  ...["create/service", "create/job", "create/compose"],
  ...["frameworks", "tasks", "agents", "roles", "reservations", "maintenance", "incidents", "audit", "changes", "log"],
];

const directory = process.argv[2];
const [cluster, browser, problems] = [new Cluster(), await launch(), []];
const idle = `while [ -d ${cluster.dir} ]; do sleep 1; done`;
const read = async (path) => (await cluster.fetch(`/api/workloads/${path}`)).json();
const send = (method, path, body) =>
  until(async () => (await cluster.fetch(`/api/workloads/${path}`, { method, body: JSON.stringify(body) })).ok);
const template = (shell, more) => ({ containers: [{ command: { shell }, resources: { cpus: 0.25, mem: 256 }, ...more }] });
const service = (id, instances, shell, more) => ({ id, instances, template: template(shell, { ports: [{ name: "http" }], ...more }) });
const settled = () => until(async () => (await read("deployments")).deployments.every((it) => it.state !== "running"));

function web(host) {
  const check = `[ $DATABASE_HOST = db ] || { sleep 1; echo "error: cannot resolve host $DATABASE_HOST" >&2; exit 1; }`;
  const shell = `echo "shop 1.4 is starting"; ${check}; printf '\\033[32mlistening\\033[0m on %s\\n' $PORT; ${idle}`;
  const update = { deadline: 10, autoRollback: true, minimumReady: 2, maximumSurge: 0.34, withdrawal: 0 };
  return { ...service("/shop/web", 3, shell, { environment: { DATABASE_HOST: host } }), update };
}

async function populate() {
  await cluster.start();
  for (const name of ["node-1", "node-2"]) await cluster.addAgent(name, "cpus:4;mem:8192;disk:20000;ports:[31000-31099]", "rack:a");
  const scheduler = new Scheduler(cluster, { name: "analytics", roles: ["data/batch"] });
  scheduler.launch("query", idle);
  const running = await cluster.row("tasks", { task_id: "query" });
  const db = service("/shop/db", 1, `echo ready for connections; ${idle}`);
  db.template.volumes = [{ name: "data", size: 1024 }];
  await send("PUT", "services", {
    services: [web("db"), db, service("/shop/worker", 2, `echo waiting for orders; ${idle}`), service("/blog/site", 1, idle)],
  });
  await settled();
  await send("PUT", "services", { services: [web("db-new")] });
  const resize = template(
    'echo "batch $MESOLITH_JOB_INDEX of $MESOLITH_PARAM_DAY"; [ $MESOLITH_JOB_INDEX != 2 ] || { echo "corrupt image" >&2; exit 3; }',
  );
  const jobs = [
    { name: "shop.backup", schedule: { expression: "30 2 * * *" }, template: template("sleep 2; echo saved") },
    { name: "shop.report", parents: ["shop.backup"], template: template("sleep 1") },
    { name: "resize", count: 4, retries: 1, retryDelay: 1, parameters: { DAY: "monday" }, template: resize },
    { name: "train", timeLimit: 3600, concurrentRuns: 3, template: template(idle, { resources: { cpus: 3, mem: 512 } }) },
  ];
  await send("PUT", "jobs", { jobs });
  await send("PUT", "administrators/ops");
  await send("PUT", "namespaces/team", { members: [{ name: "ann", level: "operator" }, { name: "group:support", level: "viewer" }] });
  await send("PUT", "secrets/shop/password", "value");
  for (const name of ["shop.backup", "resize"]) await send("POST", `jobs/${name}/start`);
  await settled();
  for (let i = 0; i < 3; i++) await send("POST", "jobs/train/start");
  const start = { nanoseconds: (Date.now() + 86_400_000) * 1e6 };
  const windows = [{ machine_ids: [{ hostname: "node-2", ip: "127.0.0.1" }], unavailability: { start } }];
  await cluster.call("UPDATE_MAINTENANCE_SCHEDULE", { schedule: { windows } });
  await cluster.call("UPDATE_QUOTA", { force: true, quota_configs: [{ role: "data", limits: { cpus: { value: 2 } } }] });
  const failed = await cluster.row("tasks", { search: "web failed" });
  return {
    scheduler,
    deployment: (await read("deployments")).deployments.find((it) => it.state === "failed").id,
    framework: `/frameworks/${running.framework_id}`,
    agent: `/agents/${running.agent_id}`,
    task: `/tasks/${running.framework_id}/query`,
    failed: `/tasks/${failed.framework_id}/${failed.task_id}`,
  };
}

async function capture(suffix, viewport, colorScheme, { scheduler, deployment, framework, agent, task, failed }) {
  const { page, see, button, review } = await visit(browser, "ops", viewport, problems);
  await page.emulateMedia({ colorScheme });
  const views = {
    overview: ["/", () => see("Needs attention")],
    deployment: [`/deployments/${deployment}`, () => see("cannot resolve", "pre")],
    moment: [
      `/deployments/${deployment}`,
      () =>
        page
          .locator(".steps .bad > a")
          .first()
          .click()
          .then(() => see("At the selected")),
    ],
    application: ["/applications/shop", () => page.getByRole("img", { name: /^Memory.* over time/ }).waitFor()],
    logs: ["/applications/shop?tab=logs", () => see("listening", "pre")],
    terminal: [
      "/services/shop/web?tab=terminal",
      () =>
        button("Open a shell")
          .click()
          .then(() => see("kills the shell"))
          .then(() => page.keyboard.type("ls --color -l /\n"))
          .then(() => see("usr", "pre")),
    ],
    service: ["/services/shop/web"],
    versions: ["/services/shop/web?tab=versions"],
    editor: ["/services/shop/web?edit=1", () => button("Review").waitFor()],
    plan: [
      "/services/shop/worker",
      () =>
        button("Scale")
          .click()
          .then(() => review({ instances: "40" }))
          .then(() => button("Confirm").waitFor()),
    ],
    remove: ["/services/shop/db", () => button("Remove").click()],
    job: ["/jobs/resize"],
    quota: ["/roles", () => button("Set quota").click()],
    ...Object.fromEntries(PATHS.map((path) => [path.replace("/", "-"), [`/${path}`]])),
    framework: [framework],
    "why-no-offer": [`${framework}?tab=why`],
    agent: [agent],
    "agent-files": [`${agent}/browse?path=${framework}/executors/query/runs/latest`],
    task: [task, () => page.getByRole("img", { name: /^Memory.* over time/ }).waitFor()],
    "failed-task": [failed],
    stderr: [`${failed}?tab=stderr`],
    sandbox: [`${failed}?tab=sandbox`],
    offers: [
      "/offers",
      () => {
        // From now on, the framework holds its offers.
        scheduler.handle = () => {};
        return see("analytics", "table");
      },
    ],
    // This cluster has no form of its own, but the page shows it after any 401.
    "sign-in": ["/", () => page.route("**/ui/api/status*", (it) => it.fulfill({ status: 401 })).then(() => button("Sign in").waitFor())],
  };
  for (const [name, [hash, prepare]] of Object.entries(views)) {
    await page.goto(`http://${cluster.masters[0]}/#${hash}`);
    await prepare?.().catch((error) => problems.push(`${name}: ${error.message}`));
    await page.getByText(/^(Loading|Reading the history)…$/).first().waitFor({ state: "detached" });
    await page.evaluate("scrollTo(0, 0)");
    // The sidebar is as high as the window, so the manual's pictures take a window as high as the page.
    const isPublished = !suffix && ["overview", "deployment"].includes(name);
    if (isPublished) await page.setViewportSize({ ...viewport, height: await page.evaluate("document.documentElement.scrollHeight") });
    await page.screenshot({ path: `${directory}/${name}${suffix}.png`, fullPage: true });
    await page.setViewportSize(viewport);
    if (await page.locator("dialog").isVisible()) await button("Cancel").click();
  }
  await page.close();
}

try {
  mkdirSync(directory, { recursive: true });
  const ids = await populate();
  for (const [device, viewport] of Object.entries({ "": DESKTOP, "-phone": PHONE })) {
    for (const [theme, scheme] of Object.entries({ "": "light", "-dark": "dark" })) await capture(device + theme, viewport, scheme, ids);
  }
} finally {
  await browser.close();
  await cluster.stop();
}
if (problems.length) throw new Error(problems.join("\n"));
