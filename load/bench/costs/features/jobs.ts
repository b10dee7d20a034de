/** The rows for consumers, webhooks, bridges, delayed messages and schedules. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { AckPolicy } from "@nats-io/jetstream";
import type * as Wire from "../../../../clients/js/src/wire.ts";
import { HOST } from "../../contestants.ts";
import type { Context } from "../context.ts";
import { type Feature, type Size, type Task, TOPICS } from "../feature.ts";
import { areSame, collect, Inbox } from "../inbox.ts";
import { ALARMS } from "../used-node.ts";
import { natsStream } from "./publishing.ts";

const CONSUMERS: Size = [100, "consumers"];
const WAITING: Size = [1_000, "delayed messages"];

async function addConsumer(c: Context, settings: Wire.ConsumerSettings = {}): Promise<void> {
  await c.ask("PUT", `/consumers/${c.name}`, { filters: [c.topic], ...settings });
  c.atFeatureEnd(() => c.ask("DELETE", `/consumers/${c.name}`));
}

function addConsumers(c: Context): Promise<void> {
  c.atFeatureEnd(() => c.times((nth) => c.ask("DELETE", `/consumers/other-${nth}`)));
  return c.times((nth) => c.ask("PUT", `/consumers/other-${nth}`, { filters: [`${c.name}/${nth}/#`] }));
}

/** Pulls `count` jobs in batches, gives each batch the `outcome`, and returns their payloads. */
async function pull(c: Context, count: number, batch: number, outcome = "done"): Promise<string[]> {
  const payloads: string[] = [];
  while (payloads.length < count) {
    const { messages } = await c.ask<Wire.Pulled>("POST", `/consumers/${c.name}/pull?max=${batch}&wait=10`);
    const receipts = { [outcome]: messages.map(({ receipt }) => receipt) };
    const { stale } = await c.ask<Wire.Acknowledged>("POST", `/consumers/${c.name}/ack`, receipts);
    if (messages.length === 0 || stale.length > 0) throw new Error("a pull was empty, or a receipt stale");
    payloads.push(...messages.map(({ payload = "" }) => payload));
  }
  return payloads;
}

/** Measures `work`, which has to return the payloads that `publish` has stored before it. */
function draining(publish: () => Promise<string[]>, work: () => Promise<string[]>): Task {
  let expected: string[] = [];
  return {
    async before() {
      expected = await publish();
    },
    run: async () => areSame(await work(), expected),
  };
}

/** The rows in which a worker finishes `jobs` waiting jobs, and pulls `batch` at a time. */
function working(
  plan: (c: Context) => { jobs: number; batch: number },
): Pick<Feature, "prepare" | "http" | "js" | "nats"> {
  const taskOf = (
    c: Context,
    publish: (jobs: number) => Promise<string[]>,
    work: (jobs: number, batch: number) => Promise<string[]>,
  ): Task => {
    const { jobs, batch } = plan(c);
    return {
      ...draining(
        () => publish(jobs),
        () => work(jobs, batch),
      ),
      count: jobs / batch,
    };
  };
  return {
    prepare: addConsumer,
    http: (c) =>
      taskOf(
        c,
        (jobs) => c.publish(jobs),
        (jobs, batch) => pull(c, jobs, batch),
      ),
    js: (c) =>
      taskOf(
        c,
        (jobs) => c.publish(jobs),
        async (jobs, max) => {
          const payloads: string[] = [];
          for await (const batch of c.js.consumeBatches(c.name, { max })) {
            await Promise.all(batch.map((job) => job.done()));
            if (payloads.push(...batch.map((job) => job.text())) >= jobs) break;
          }
          return payloads;
        },
      ),
    async nats(c) {
      const { manager, stream } = await natsStream(c);
      await manager.consumers.add(c.name, { durable_name: c.name, ack_policy: AckPolicy.Explicit });
      const consumer = await stream.consumers.get(c.name, c.name);
      const publish = async (jobs: number): Promise<string[]> => {
        const payloads = c.readings(jobs);
        await Promise.all(payloads.map((payload) => stream.publish(c.name, payload)));
        return payloads;
      };
      return taskOf(c, publish, async (jobs, batch) => {
        const payloads: string[] = [];
        while (payloads.length < jobs)
          for await (const job of await consumer.fetch({ max_messages: batch })) {
            if (payloads.push(job.string()) % batch === 0) await job.ackAck();
            else job.ack();
          }
        return payloads;
      });
    },
  };
}

/** Starts a server on loopback, and creates a webhook that sends it the payloads of the feature's topic. */
async function addWebhook(c: Context): Promise<Inbox> {
  const inbox = new Inbox();
  const server = createServer((request, response) => {
    text(request).then(
      (body) => response.end(() => inbox.push(body)),
      (error: Error) => inbox.end(error),
    );
  });
  await once(server.listen(0, HOST), "listening");
  c.atFeatureEnd(async () => server.close().closeAllConnections());
  await addConsumer(c, { to: `http://${HOST}:${(server.address() as AddressInfo).port}/`, body: "payload" });
  return inbox;
}

/** Stores delayed messages that are not due during the run. */
function addWaiting(c: Context): Promise<void> {
  c.atFeatureEnd(() => c.ask("DELETE", `/delayed/all?topic=${c.name}/%23`));
  const message = () => ({
    topic: `${c.name}/waiting`,
    payload: c.reading(),
    delay: 3_600 + c.below(86_400),
    key: c.id(),
  });
  return c.times(
    () => c.ask("POST", "/transactions", { publish: Array.from({ length: 100 }, message) }),
    c.size / 100,
  );
}

/** The rows that store a delayed message or a schedule, and cancel it. */
function postponing(option: "delay" | "cron", value: string): Pick<Feature, "prepare" | "http" | "js"> {
  return {
    prepare: addWaiting,
    http: (c) => async () => {
      const path = `${c.path}/messages?${option}=${encodeURIComponent(value)}&key=${c.id()}`;
      const { key, due } = await c.ask<Wire.Delayed>("POST", path, c.reading());
      await c.ask("DELETE", `/delayed?topic=${c.topic}&key=${key}`);
      return due > Date.now();
    },
    js: (c) => async () => {
      const when = option === "cron" ? { cron: value } : { delay: value };
      const { key } = await c.js.publish(c.topic, c.reading(), { ...when, key: c.id() });
      return c.js.cancelDelayed(c.topic, key);
    },
  };
}

export const jobs: readonly Feature[] = [
  {
    name: "job",
    of: "consumers",
    work: "pull and acknowledge one job",
    size: TOPICS,
    ...working(() => ({ jobs: 20, batch: 1 })),
  },
  {
    name: "job-batch",
    of: "consumers",
    work: "pull and acknowledge a batch",
    size: [50, "jobs"],
    grows: true,
    ...working((c) => ({ jobs: c.size, batch: c.size })),
    cli: (c) =>
      draining(
        () => c.publish(c.size),
        async () => (await c.cli(`sub --consumer ${c.name} --count ${c.size}`)).trim().split("\n"),
      ),
  },
  {
    name: "job-backlog",
    of: "consumers",
    work: "publish, pull and acknowledge one job",
    size: [1_000, "waiting jobs"],
    prepare: (c) => addConsumer(c).then(() => c.publish(c.size)),
    http: (c) => () => c.publish().then(async () => (await pull(c, 1, 1)).length === 1),
  },
  {
    name: "job-consumers",
    of: "consumers",
    work: "the same beside idle consumers",
    size: CONSUMERS,
    prepare: (c) => addConsumers(c).then(() => addConsumer(c)),
    http: (c) => async () => areSame(await c.publish(), await pull(c, 1, 1)),
  },
  {
    name: "dead-letters",
    of: "consumers",
    work: "redrive dead letters, which die again",
    size: [20, "dead letters"],
    grows: true,
    async http(c) {
      await addConsumer(c);
      const payloads = await c.publish(c.size);
      await pull(c, c.size, c.size, "dead");
      return async () => {
        const { redriven } = await c.ask<Wire.Redriven>("POST", `/consumers/${c.name}/redrive`);
        return redriven === c.size && areSame(await pull(c, c.size, c.size, "dead"), payloads);
      };
    },
  },
  {
    name: "consumer",
    of: "consumers",
    work: "create and delete a consumer",
    size: CONSUMERS,
    prepare: addConsumers,
    http: (c) => async () => {
      const { state } = await c.ask<Wire.Consumer>("PUT", "/consumers/new", { filters: [ALARMS] });
      await c.ask("DELETE", "/consumers/new");
      return state === "active";
    },
    js: (c) => async () => {
      const { state } = await c.js.consumers.set("new", { filters: [ALARMS] });
      await c.js.consumers.delete("new");
      return state === "active";
    },
  },
  {
    name: "consumer-list",
    of: "consumers",
    work: "list the consumers",
    size: CONSUMERS,
    grows: true,
    prepare: addConsumers,
    http: (c) =>
      c.get<Wire.ConsumerPage>("/consumers?limit=1000", ({ consumers }) => consumers.length === c.size),
    js: (c) => async () => (await collect(c.js.consumers.list())).length === c.size,
    cli: (c) => c.command("consumer ls --json", c.size),
  },
  {
    name: "webhook",
    of: "webhooks",
    work: "publish, and push to a webhook",
    size: TOPICS,
    http: (c) => addWebhook(c).then((inbox) => async () => inbox.gets(...(await c.publish()))),
  },
  {
    name: "bridge",
    of: "bridges",
    work: "publish, and bridge back to the same node",
    size: TOPICS,
    async mqtt(c) {
      const { host, port } = c.host.address("mqtt");
      await addConsumer(c, { to: `mqtt://${host}:${port}`, prefix: `${c.name}/remote/` });
      const { client, inbox } = await c.mqtt();
      await client.subscribeAsync(`${c.name}/remote/#`, { qos: 0 });
      return async () => inbox.gets(...(await c.publish()));
    },
  },
  {
    name: "delayed",
    of: "delays",
    work: "store and cancel a delayed message",
    size: WAITING,
    ...postponing("delay", "1h"),
    cli: (c) => async () => {
      const key = c.id();
      const stored = await c.cli(`pub ${c.topic} on --delay 1h --key ${key}`);
      await c.cli(`delayed rm ${c.topic} ${key}`);
      return stored.includes(key);
    },
  },
  {
    name: "schedule",
    of: "schedules",
    work: "store and cancel a cron schedule",
    size: WAITING,
    ...postponing("cron", "0 3 * * *"),
  },
  {
    name: "delayed-due",
    of: "delays",
    work: "store a message, and deliver it when it is due",
    size: WAITING,
    prepare: addWaiting,
    async http(c) {
      const { inbox } = await c.stream(`topic=${c.topic}`);
      return async () => {
        const payload = c.reading();
        await c.ask("POST", `${c.path}/messages?at=${Date.now() + 10}`, payload);
        return inbox.gets(payload);
      };
    },
  },
  {
    name: "delayed-list",
    of: "delays",
    work: "list the next 100 delayed messages",
    size: WAITING,
    prepare: addWaiting,
    http: (c) => c.get<Wire.DelayedPage>("/delayed?limit=100", ({ delayed }) => delayed.length === 100),
  },
];
