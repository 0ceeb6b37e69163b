// Tests the API with a task group, an agent that requires TLS and a password, and a pruned journal. The tests run in order.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, before, test } from "node:test";
import { Cluster, until } from "./cluster.js";
import { IDLE, scalar, Scheduler } from "./scheduler.js";

const cluster = new Cluster();
let task, launch;

function createCertificate(name, options) {
  const key = `-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${name}.key`;
  execFileSync("openssl", `req -x509 ${key} -out ${name}.pem -subj /CN=${name} ${options}`.split(" "), { cwd: cluster.dir, stdio: "pipe" });
}

function tlsFlags(name, subject) {
  createCertificate(name, `-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=${subject}`);
  const files = { ca: "ca.pem", cert: `${name}.pem`, key: `${name}.key` };
  return Object.entries(files).map(([kind, file]) => `--ssl-${kind}-file=${cluster.dir}/${file}`);
}

before(async () => {
  createCertificate("ca", "-days 1");
  const tls = [...tlsFlags("master", "IP:127.0.0.1"), "--ssl-support-downgrade"];
  await cluster.start(1, [...tls, "--authenticate-agents", "--journal-segment-bytes=65536", "--journal-max-bytes=1"]);
  await cluster.addClosedAgent("localhost", tlsFlags("agent", "DNS:localhost"));
  const scheduler = new Scheduler(cluster, { name: "pods", roles: ["web"] });
  const { framework_id } = await cluster.row("frameworks", { name: "pods" });
  const resources = [scalar("cpus", 0.1), scalar("mem", 32), scalar("disk", 10)];
  scheduler.launch("member", "", {
    command: { value: `echo hello; ${IDLE}`, environment: { variables: [{ name: "PASSWORD", value: "hunter2" }] } },
    executor: { type: "DEFAULT", executor_id: { value: "pod" }, framework_id: { value: framework_id }, resources },
  });
  const { task_id, launched } = await cluster.row("tasks", { state: "TASK_RUNNING" });
  task = { framework_id, task_id, launched };
  launch = (await cluster.row("log", { event: "GroupLaunched" })).index;
});

after(() => cluster.stop());

test("journal entries mask environment values", async () => {
  const text = JSON.stringify(await cluster.api("entry", { index: launch }));
  assert(text.includes("PASSWORD") && !text.includes("hunter2"), text);
});

test("authenticated JSONP responses are restricted to the same site", async () => {
  const response = await cluster.fetch("/state?jsonp=callback");
  assert.match(await response.text(), /callback\(/);
  assert.equal(response.headers.get("Cross-Origin-Resource-Policy"), "same-site");
});

test("the proxy reads the sandbox and usage of a task in a group", async () => {
  await until(async () => (await cluster.api("files/read", { ...task, path: "stdout", offset: 0 })).data.includes("hello"));
  await until(async () => (await cluster.api("containers", task))[0].statistics.mem_rss_bytes > 0);
});

test("the timeline, changes and a task's story survive pruning", async () => {
  await until(async () => (await cluster.api("timeline")).complete);
  const roles = [..."abcd"].map((letter) => letter.repeat(250));
  let weight = 1;
  await until(async () => {
    for (let i = 0; i < 25; i++) await cluster.call("UPDATE_WEIGHTS", { weight_infos: roles.map((role) => ({ role, weight: ++weight })) });
    return (await cluster.api("log", { order: "desc", limit: 1 })).first > launch + 1;
  });
  // Pruning may continue between two requests.
  await until(async () => {
    const [{ index, time }] = (await cluster.api("timeline")).items;
    assert(index > launch);
    assert.equal((await cluster.api("tasks", { at: new Date(time).toISOString() })).total, 1);
    assert.equal((await cluster.api("diff", { from: index })).before.index, index);
    assert.match((await cluster.api("why", task)).ending, /RUNNING/);
    return true;
  });
});
