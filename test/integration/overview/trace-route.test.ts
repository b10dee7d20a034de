/** Tests `GET /trace` and `jangada trace` on one node: every kind of reader, paging, errors and permissions. */
import type { IClientOptions } from "mqtt";
import { afterAll, beforeAll, expect, it } from "vitest";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { jangada, run } from "../cli/in-process.ts";
import { Api, receiptsOf } from "../consumers/api.ts";
import { asLocalAdministrator, streamAt } from "../edges/stage.ts";

let node: TestNode;
let api: Api;
beforeAll(async () => {
  node = await startTestNode({ recordPublishers: true });
  api = new Api(node.url);
});
afterAll(() => node.close());

const say = (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir });
const trace = async (query: string): Promise<Wire.Trace> => api.do(`GET /trace?${query}`);

const rowOf = ({ client, share, consumer, state, reason }: Wire.TracedDelivery): string =>
  `${consumer ?? share ?? client} ${state} ${reason}`;

function shows(query: string, ...rows: string[]): Promise<void> {
  return eventually(async () => expect((await trace(query)).deliveries.map(rowOf)).toEqual(rows), 50);
}

async function device(clientId: string, filter: string, options: IClientOptions = {}) {
  const properties = { sessionExpiryInterval: 3_600 };
  const client = await connectMqttJs(node.mqttPort, { clientId, clean: false, properties, ...options });
  await client.subscribeAsync(filter, { qos: 1 });
  return client;
}

async function offlineDevice(clientId: string, filter: string): Promise<void> {
  await (await device(clientId, filter)).endAsync();
  await eventually(async () =>
    expect(await api.do(`GET /sessions/${clientId}`)).toMatchObject({ connected: false }),
  );
}

it("a trace lists consumers, shared subscriptions, sessions and ended sessions, in pages", async () => {
  await api.add("fleet");
  await device("worker", "$share/pool/fleet/+");
  await device("online", "fleet/#");
  await device("refusing", "fleet/all", {
    customHandleAcks: (_topic, _payload, _packet, done) => done(0x83),
  });
  await device("elsewhere", "other");
  for (const id of ["offline", "removed"]) await offlineDevice(id, "fleet/all");
  const [id] = await api.publish("fleet/all", "reboot");
  await api.do("DELETE /sessions/removed");
  const rows = [
    "fleet pending queued",
    "pool acknowledged acknowledged",
    "online acknowledged acknowledged",
    "refusing dropped rejected",
    "offline pending offline",
    "removed dropped session_removed",
  ];
  await shows(`id=${id}`, ...rows);
  await shows(`id=${id}&state=dropped`, ...rows.filter((row) => row.includes("dropped")));
  await shows(`id=${id}&client=elsewhere`, "elsewhere not_subscribed no_subscription");
  await shows(
    `id=${id}&client=worker`,
    "worker unknown shared_subscription",
    "pool acknowledged acknowledged",
  );
  await shows(`id=${id}&client=typo`, "typo unknown no_session");

  // A newer message is published between the pages, which must stay with the first one.
  const paged: string[] = [];
  for (let cursor: string | null = ""; cursor !== null; await api.publish("fleet/all", "newer")) {
    const page = await trace(`topic=fleet/all&limit=2&cursor=${cursor}`);
    expect(page.message).toMatchObject({ id, preview: "reboot", qos: 1, bytes: 6, publisher: {} });
    paged.push(...page.deliveries.map(rowOf));
    cursor = page.next;
  }
  expect(paged).toEqual(rows);
});

it("a consumer's job is traced from its queue to an acknowledgement, a dead letter or its expiry", async () => {
  const [before] = await api.publish("jobs/x", "before");
  await api.add("jobs");
  const [done, dead] = await api.publish("jobs/x", "done", "dead");
  const expiring = await api.do("POST /topic/messages?topic=jobs/x&expires=1", "late");
  await eventually(async () => expect((await trace(`id=${expiring.id}`)).message.expired).toBe(true), 100);
  const [first = "", second = ""] = receiptsOf(await api.pull("jobs"));
  await shows(`id=${done}`, "jobs pending unacknowledged");
  await api.ack("jobs", { done: [first], dead: [{ receipt: second }] });
  await shows(`id=${before}`, "jobs unknown subscription_changed");
  await shows(`id=${done}`, "jobs acknowledged acknowledged");
  await shows(`id=${dead}`, "jobs dropped dead_letter");
  await shows(`id=${expiring.id}`, "jobs dropped expired");
  await say("consumer redrive jobs");
  await shows(`id=${dead}`, "jobs unknown dead_letter");
});

it("a long backlog of expired messages takes one entry, and the messages around it stay acknowledged", async () => {
  await offlineDevice("sleeper", "sleep");
  const backend = await connectMqttJs(node.mqttPort);
  const publishExpiring = () =>
    backend.publishAsync("sleep", "x", { qos: 1, properties: { messageExpiryInterval: 1 } });
  await api.publish("sleep", "kept");
  await Promise.all(Array.from({ length: 100 }, publishExpiring));
  await shows("topic=sleep", "sleeper dropped expired");
  await api.publish("sleep", "kept");
  await publishExpiring();
  await shows("topic=sleep", "sleeper dropped expired");
  await device("sleeper", "sleep");
  await eventually(async () => {
    const lines = (await say("trace sleep --last 200 --json")).out.trim().split("\n");
    const states = lines.map((line) => (JSON.parse(line) as Wire.Trace).deliveries[0]?.state);
    expect(states).toEqual(["dropped", "acknowledged", ...Array(100).fill("dropped"), "acknowledged"]);
  }, 200);
});

it("an event stream is unknown, with that reason", async () => {
  await api.publish("page", "x");
  await streamAt(node, "topic=page");
  const { id } = (await api.do("GET /clients")).clients.find(({ edge }: Wire.Client) => edge === "sse");
  await shows(`topic=page&client=${id}`, `${id} unknown event_stream`);
});

it("the command shows the last few messages, each explanation once, and no control characters", async () => {
  for (let at = 0; at < 12; at += 1) await offlineDevice(`lamp-${at}`, "lamps");
  const ids = await api.publish("lamps", "1", "2", "3", "4", "5", "\u001b[2Jsix");
  const { out, notes } = await say("trace lamps");
  expect(out.match(/^\S+(?= {2}lamps)/gm)).toEqual(ids.slice(1).reverse());
  expect(out).not.toContain("\u001b");
  expect(out).toContain(`  client lamp-9: pending (offline)\n  ... and more, which --id ${ids[5]} lists\n`);
  expect(out).toContain("by an anonymous user over HTTP, QoS 1");
  expect(notes).toContain("--client");
  const one = (await say(`trace --id ${ids[0]}`)).out;
  expect([one.match(/pending \(offline\)/g)?.length, one.match(/is offline/g)?.length]).toEqual([12, 1]);
  expect((await run(["trace"])).code).toBe(2);
});

it.each([
  ["", "invalid_request"],
  ["topic=fleet/%23", "invalid_request"],
  ["topic=never", "topic_not_found"],
  ["id=nonsense", "invalid_cursor"],
  ["topic=page&cursor=eA", "invalid_request"],
])("GET /trace?%s fails with %s", async (query, code) => {
  expect((await api.ask(`GET /trace?${query}`)).json.code).toBe(code);
});

it("an id of another topic, or of a deleted one, gets message_not_found", async () => {
  const [id] = await api.publish("doomed", "x");
  expect((await api.ask(`GET /trace?topic=page&id=${id}`)).json.code).toBe("message_not_found");
  await api.do("DELETE /topics/doomed");
  expect((await api.ask(`GET /trace?id=${id}`)).json.code).toBe("message_not_found");
});

// This test turns access control on, so it comes last.
it("a trace needs $SYS/# and the topic, and shows the publisher and wider filters only with their permissions", async () => {
  await device("auditor", "$share/audit/secret/#");
  const [id] = await api.publish("secret/plan", "x");
  const admin = new Api(node.url, asLocalAdministrator(node));
  const userWith = async (name: string, ...grants: string[]): Promise<Api> => {
    await admin.do("POST /access/users", { name, password: "a long password" });
    for (const grant of grants) await say(`grant ${name} ${grant}`);
    return new Api(node.url, { authorization: `Basic ${btoa(`${name}:a long password`)}` });
  };
  // The first user becomes an administrator.
  await userWith("owner");
  const reader = await userWith("reader", "read secret/plan");
  const monitor = await userWith("monitor", "read '$SYS/#'");
  for (const user of [reader, monitor])
    for (const query of [`id=${id}`, "topic=secret/plan", "topic=secret/none"])
      expect((await user.ask(`GET /trace?${query}`)).status).toBe(403);
  expect((await monitor.ask(`GET /trace?id=${id}`)).json.detail).not.toContain("secret");
  await say("grant monitor read secret/plan");
  const limited = await monitor.do(`GET /trace?id=${id}`);
  expect([limited.message.publisher, limited.deliveries[0].share, limited.deliveries[0].filter]).toEqual([
    undefined,
    "audit",
    undefined,
  ]);
  await say("grant monitor read,publisher 'secret/#'");
  expect(await monitor.do(`GET /trace?id=${id}`)).toMatchObject({
    message: { publisher: {} },
    deliveries: [{ filter: "secret/#" }],
  });
});
