/** The rows for publishing, conditional writes, transactions and requests. */
import { jetstream, jetstreamManager } from "@nats-io/jetstream";
import type { IClientOptions } from "mqtt";
import type * as Wire from "../../../../clients/js/src/wire.ts";
import { BATCH_BODY } from "../../../lib/consumer-api.ts";
import { committing, patching, writeOverMqtt, writing } from "../../../lib/retained-api.ts";
import { numbered } from "../../stores/store.ts";
import type { Context } from "../context.ts";
import { type Feature, type Setup, type Task, TOPICS } from "../feature.ts";

/** Returns the source of a row's payloads. */
type Payloads = (c: Context) => () => string | Buffer;

const EVENT_ID = /^\d+-\d+-\w+$/m;
const POOL_BYTES = 4_000_000;

const readings: Payloads = (c) => () => c.reading();

/** Cuts large payloads from one pool, because generating each would leave the server idle for long. */
const pictures =
  (bytesOf: (c: Context) => number): Payloads =>
  (c) => {
    const pool = c.bytes(POOL_BYTES);
    return () => pool.subarray(c.below(POOL_BYTES - bytesOf(c))).subarray(0, bytesOf(c));
  };

/** Measures a call that publishes `count` messages to the feature's topic, and expects the node to have stored all of them. */
async function storing(c: Context, publish: () => Promise<unknown>, count = 1): Promise<Task> {
  let expected = (await c.ask<Wire.Published>("POST", `${c.path}/messages`, c.reading())).offset + 1;
  return {
    async run() {
      await publish();
      expected += count;
      return true;
    },
    after: c.get<Wire.Topic>(c.path, ({ nextOffset }) => nextOffset === expected),
  };
}

const overMqtt =
  (payloads: Payloads, qos: 1 | 2 = 1, options: IClientOptions = {}): Setup =>
  async (c) => {
    const [{ client }, next] = [await c.mqtt(options), payloads(c)];
    return storing(c, () => client.publishAsync(c.topic, next(), { qos }));
  };

/** Creates a stream in files for the feature's subject, which has the feature's name. */
export async function natsStream(c: Context) {
  const client = await c.nats();
  const manager = await jetstreamManager(client);
  await manager.streams.delete(c.name).catch(() => false);
  await manager.streams.add({ name: c.name, subjects: [c.name] });
  return { manager, stream: jetstream(client, { timeout: 30_000 }) };
}

/** The rows that publish one message at a time, and wait for its acknowledgement. */
function oneAtATime(payloads: Payloads): Pick<Feature, "mqtt" | "http" | "js" | "nats"> {
  return {
    mqtt: overMqtt(payloads),
    http: (c, next = payloads(c)) => storing(c, () => c.ask("POST", `${c.path}/messages`, next())),
    js: (c, next = payloads(c)) => storing(c, () => c.js.publish(c.topic, next())),
    async nats(c, next = payloads(c)) {
      const { stream } = await natsStream(c);
      let sequence = 0;
      return async () => (await stream.publish(c.name, next())).seq === ++sequence;
    },
  };
}

/** Measures writes that each expect the version which the previous one returned. */
async function chained(c: Context, write: (version: string) => Promise<string | null | undefined>) {
  let version = (await c.ask<Wire.Published>(...writing(c.topic, c.reading()))).id;
  return async () => {
    const previous = version;
    version = (await write(previous)) ?? previous;
    return version !== previous;
  };
}

/** The rows that change one field of the retained JSON object. */
const patches: Pick<Feature, "http" | "js"> = {
  http: (c) => async () => {
    const tag = c.id();
    const { payload = "" } = await c.ask<Wire.Envelope>(...patching(c.topic, JSON.stringify({ tag })));
    return payload.includes(tag);
  },
  js: (c) => async () => {
    const tag = c.id();
    return (await c.js.patch(c.topic, { tag })).text().includes(tag);
  },
};

/** Connects an MQTT device that answers each request with its payload. */
async function respond(c: Context): Promise<void> {
  const { client } = await c.mqtt();
  client.on("message", (_, payload, { properties: { responseTopic = "", correlationData } = {} }) =>
    client.publish(responseTopic, payload, { properties: { ...(correlationData && { correlationData }) } }),
  );
  await client.subscribeAsync(c.topic, { qos: 1 });
}

const echoing = (c: Context, request: (text: string) => Promise<string>) => async () => {
  const text = c.id();
  return (await request(text)).trim() === text;
};

const transactionOf = (c: Context) => ({
  if: [{ topic: `${c.name}/lock`, absent: true }],
  publish: numbered(`${c.name}/`, c.size).map((topic) => ({ topic, payload: c.reading(), retain: true })),
});

const READING_SCHEMA = {
  type: "object",
  required: ["power", "temperature", "tag"],
  properties: {
    power: { type: "integer", minimum: 0 },
    temperature: { type: "number" },
    tag: { type: "string" },
  },
};

/** Sets a schema for the feature's topic, and others that match nothing. */
async function addSchemas(c: Context): Promise<void> {
  const filters = [c.topic, ...numbered(`${c.name}/+/`, c.size - 1)];
  const remove = (nth: number) => c.ask("DELETE", `/schemas?filter=${encodeURIComponent(`${filters[nth]}`)}`);
  c.atFeatureEnd(() => c.times(remove));
  await c.ask("POST", "/schemas", { schemas: filters.map((filter) => ({ filter, schema: READING_SCHEMA })) });
}

const hundredKb = pictures(() => 100_000);

export const publishing: readonly Feature[] = [
  {
    name: "publish",
    of: "messages",
    work: "publish 60 bytes",
    size: TOPICS,
    ...oneAtATime(readings),
    cli: (c) => storing(c, () => c.cli(`pub ${c.topic} ${c.reading()}`)),
    targets: { cli: 2 },
  },
  {
    name: "publish-schema",
    of: "schemas",
    work: "the same under a schema",
    size: [10, "schemas"],
    prepare: addSchemas,
    ...oneAtATime(readings),
  },
  {
    name: "publish-qos2",
    of: "messages",
    work: "publish 60 bytes at QoS 2",
    size: TOPICS,
    mqtt: overMqtt(readings, 2),
  },
  {
    name: "publish-websocket",
    of: "messages",
    work: "the same over WebSocket",
    size: TOPICS,
    mqtt: overMqtt(readings, 1, { protocol: "ws", path: "/mqtt" }),
  },
  {
    name: "publish-100kb",
    of: "messages",
    work: "publish 100 KB",
    size: TOPICS,
    ...oneAtATime(hundredKb),
    cli: (c, next = hundredKb(c)) => storing(c, () => c.cli(`pub ${c.topic}`, next())),
    targets: { mqtt: 1.5, http: 1.5 },
  },
  {
    name: "publish-100kb-empty",
    of: "messages",
    work: "the same on an empty node",
    ...oneAtATime(hundredKb),
  },
  {
    name: "payload",
    of: "messages",
    work: "publish a large message",
    size: [100, "KB"],
    grows: true,
    ...oneAtATime(pictures((c) => c.size * 1_000)),
  },
  {
    name: "batch",
    of: "messages",
    work: "publish a batch",
    size: [100, "messages"],
    grows: true,
    async mqtt(c) {
      const { client } = await c.mqtt();
      const publish = (reading: string) => client.publishAsync(c.topic, reading, { qos: 1 });
      return storing(c, () => Promise.all(c.readings(c.size).map(publish)), c.size);
    },
    http: (c) => storing(c, () => c.publish(c.size), c.size),
    js: (c) => storing(c, () => c.js.publishBatch(c.topic, c.readings(c.size)), c.size),
    cli: (c) => storing(c, () => c.cli(`pub ${c.topic} --ndjson`, c.readings(c.size).join("\n")), c.size),
  },
  {
    name: "records",
    of: "messages",
    work: "publish records with properties",
    size: [100, "messages"],
    grows: true,
    http(c) {
      const record = (payload: string) => JSON.stringify({ payload, userProperties: [["trace", c.id()]] });
      const body = (): string => c.readings(c.size).map(record).join("\n");
      return storing(c, () => c.ask("POST", `${c.path}/records`, body(), BATCH_BODY), c.size);
    },
  },
  {
    name: "retain",
    of: "retained",
    work: "replace a retained value",
    size: TOPICS,
    async mqtt(c) {
      const [{ client }, topic] = [await c.mqtt(), `tele/${c.device()}/state`];
      let payload = "";
      return {
        async run() {
          payload = c.reading();
          return Boolean(await client.publishAsync(topic, payload, { qos: 1, retain: true }));
        },
        after: c.get<Wire.Envelope>(`/topic/retained?topic=${topic}`, (value) => value.payload === payload),
      };
    },
    http: (c) => async () =>
      (await c.ask<Wire.Published>(...writing(`tele/${c.device()}/state`, c.reading()))).offset > 0,
    js: (c) => async () =>
      (await c.js.publish(`tele/${c.device()}/state`, c.reading(), { retain: true })).offset > 0,
  },
  {
    name: "new-topic",
    of: "messages",
    work: "create a topic by publishing, and delete it",
    size: TOPICS,
    http: (c) => async () => {
      const { topic, offset } = await c.ask<Wire.Published>(
        ...writing(`tele/${c.device()}/new`, c.reading()),
      );
      await c.ask("DELETE", `/topic?topic=${topic}`);
      return offset === 0;
    },
    js: (c) => async () => {
      const { topic, offset } = await c.js.publish(`tele/${c.device()}/new`, c.reading(), { retain: true });
      await c.js.topics.delete(topic);
      return offset === 0;
    },
  },
  {
    name: "conditional",
    of: "transactions",
    work: "write if the version matches",
    size: TOPICS,
    async mqtt(c) {
      const { client } = await c.mqtt();
      return chained(c, async (version) => {
        const answer = await writeOverMqtt(client, { topic: c.topic, payload: c.reading() }, { version });
        return answer !== null && answer.reasonCode < 0x80 ? answer.version : null;
      });
    },
    http: (c) =>
      chained(
        c,
        async (version) => (await c.ask<Wire.Published>(...writing(c.topic, c.reading(), { version }))).id,
      ),
    js: (c) =>
      chained(
        c,
        async (ifVersion) => (await c.js.publish(c.topic, c.reading(), { retain: true, ifVersion })).id,
      ),
    cli: (c) =>
      chained(c, async (version) =>
        (await c.cli(`pub ${c.topic} on --retain --if-version ${version}`)).trim(),
      ),
    async nats(c) {
      const { stream } = await natsStream(c);
      let last = 0;
      return async () =>
        (await stream.publish(c.name, c.reading(), { expect: { lastSubjectSequence: last } })).seq === ++last;
    },
  },
  {
    name: "patch",
    of: "transactions",
    work: "patch one field of a retained value",
    size: TOPICS,
    prepare: (c) => c.ask(...writing(c.topic, c.reading())),
    ...patches,
    cli: (c) => c.command(`pub ${c.topic} {"on":true} --patch`, EVENT_ID),
  },
  {
    name: "patch-large",
    of: "transactions",
    work: "the same in a large object",
    size: [100, "fields"],
    grows: true,
    prepare: (c) =>
      c.ask(
        ...writing(
          c.topic,
          JSON.stringify(Object.fromEntries(numbered("f", c.size).map((key) => [key, c.id()]))),
        ),
      ),
    ...patches,
  },
  {
    name: "transaction",
    of: "transactions",
    work: "check a condition and write several topics",
    size: [10, "topics"],
    grows: true,
    http: (c) => async () =>
      (await c.ask<Wire.Committed>(...committing(transactionOf(c)))).published.length === c.size,
    js: (c) => async () => (await c.js.transaction(transactionOf(c))).published.length === c.size,
  },
  {
    name: "request",
    of: "requests",
    work: "a request and its reply from an MQTT device",
    size: TOPICS,
    async mqtt(c) {
      await respond(c);
      const [{ client, inbox }, responseTopic] = [await c.mqtt(), `${c.name}/reply`];
      await client.subscribeAsync(responseTopic, { qos: 0 });
      return echoing(c, async (text) => {
        await client.publishAsync(c.topic, text, { qos: 1, properties: { responseTopic } });
        return (await inbox.take()).join();
      });
    },
    http: (c) => respond(c).then(() => echoing(c, (text) => c.ask("POST", `${c.path}/requests`, text))),
    js: (c) => respond(c).then(() => echoing(c, async (text) => (await c.js.request(c.topic, text)).text())),
    cli: (c) => respond(c).then(() => echoing(c, (text) => c.cli(`request ${c.topic} ${text}`))),
    // NATS does not store a request, so it syncs nothing here.
    async nats(c) {
      const [responder, caller] = [await c.nats(), await c.nats()];
      responder.subscribe(c.name, { callback: (_, request) => void request.respond(request.data) });
      await responder.flush();
      return echoing(c, async (text) => (await caller.request(c.name, text, { timeout: 10_000 })).string());
    },
  },
];
