// A minimal v1 scheduler that launches queued tasks and follows the leader.
import { userInfo } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";

/** A command that runs until the test process exits. */
export const IDLE = `exec tail --pid=${process.pid} -f /dev/null`;

export const scalar = (name, value) => ({ name, type: "SCALAR", scalar: { value } });

async function* records(stream) {
  let buffer = Buffer.alloc(0);
  for await (const chunk of stream) {
    buffer = Buffer.concat([buffer, chunk]);
    for (let newline; (newline = buffer.indexOf(10)) > 0;) {
      const end = newline + 1 + Number(buffer.subarray(0, newline));
      if (buffer.length < end) break;
      yield JSON.parse(buffer.subarray(newline + 1, end));
      buffer = buffer.subarray(end);
    }
  }
}

/** A task with an executor is launched as a task group. */
function operation({ executor, ...task }) {
  return executor
    ? { type: "LAUNCH_GROUP", launch_group: { executor, task_group: { tasks: [task] } } }
    : { type: "LAUNCH", launch: { task_infos: [task] } };
}

export class Scheduler {
  /** Tasks stay queued until their first status update. */
  queue = [];
  refuseSeconds = 1;

  constructor(cluster, info, subscribe = {}) {
    this.info = { user: userInfo().username, failover_timeout: 3600, checkpoint: true, capabilities: [{ type: "MULTI_ROLE" }], ...info };
    this.cluster = cluster;
    this.run(subscribe);
  }

  launch(id, command, { cpus = 0.5, mem = 256, ...fields } = {}) {
    this.queue.push({
      name: id,
      task_id: { value: id },
      command: { value: command },
      resources: [scalar("cpus", cpus), scalar("mem", mem)],
      ...fields,
    });
  }

  send(type, message) {
    const body = JSON.stringify({ type, framework_id: this.info.id, [type.toLowerCase()]: message });
    const headers = type === "SUBSCRIBE" ? {} : { "Mesos-Stream-Id": this.stream };
    return this.cluster.fetch("/api/v1/scheduler", { method: "POST", headers, body });
  }

  async run(subscribe) {
    while (this.cluster.masters.length) {
      try {
        const response = await this.send("SUBSCRIBE", { framework_info: this.info, ...subscribe });
        this.stream = response.headers.get("Mesos-Stream-Id");
        this.sent = new Set();
        for await (const event of records(response.body)) await this.handle(event);
      } catch {
        // The leader changed. Subscribe again.
      }
      await sleep(500);
    }
  }

  async handle({ subscribed, offers, update }) {
    if (subscribed) this.info.id = subscribed.framework_id;
    if (update?.status.uuid) {
      const { agent_id, task_id, uuid } = update.status;
      this.queue = this.queue.filter((it) => it.task_id.value !== task_id.value);
      await this.send("ACKNOWLEDGE", { agent_id, task_id, uuid });
    }
    for (const { id, agent_id, resources } of offers?.offers ?? []) {
      const fits = (need) =>
        resources.some((it) => it.name === need.name && (it.role ?? "*") === "*" && (!need.scalar || it.scalar.value >= need.scalar.value));
      const task = this.queue.find((it) => !this.sent.has(it) && it.resources.every(fits));
      this.sent.add(task);
      const answer = { offer_ids: [id], filters: { refuse_seconds: task ? 0 : this.refuseSeconds } };
      if (task) await this.send("ACCEPT", { ...answer, operations: [operation({ ...task, agent_id })] });
      else await this.send("DECLINE", answer);
    }
  }
}
