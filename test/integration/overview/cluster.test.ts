/** Tests the overview, lag and deletion by prefix on two real nodes. Clients connect to node 2; node 1 is queried. */
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { type Account, Administrator, basic } from "../../../load/lib/accounts.ts";
import { publishPacket } from "../../../load/lib/mqtt-packets.ts";
import { connectMqtt } from "../../../load/lib/mqtt-socket.ts";
import { freePort } from "../../../load/lib/support.ts";
import { version } from "../../../src/base/runtime/package.ts";
import { shapes } from "../../../src/services/overview/base/report.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { run } from "../cli/support.ts";

let first: TestNode;
let second: TestNode;
let watcher: Account;
let account: Account | undefined;

beforeAll(async () => {
  first = await startTestNode({ peerPort: await freePort(), topicsMax: 30 });
  second = await startTestNode({ nodeId: "2", joinUrl: first.url, peerPort: await freePort() });
});

afterAll(() => Promise.all([first.close(), second.close()]));

const soon = (check: () => Promise<unknown>) => eventually(check, 100);
const login = (as = account) => (as === undefined ? {} : { authorization: basic(as) });

async function get(path: string, as = account, { url } = first): Promise<unknown> {
  return (await fetch(url + path, { headers: login(as) })).json();
}

const overview = async (as = account) => shapes.overview.parse(await get("/overview", as));

async function publish(topic: string, count: number, qos = 1): Promise<void> {
  const headers = { "content-type": "application/x-ndjson", ...login() };
  const init = { method: "POST", headers, body: "1\n".repeat(count) };
  await soon(async () => {
    expect((await fetch(`${second.url}/topic/messages?topic=${topic}&qos=${qos}`, init)).status).toBe(201);
  });
}

/** Connects a persistent session that never acknowledges a message. */
async function device(clientId: string, filter: string) {
  const options = { host: "127.0.0.1", port: second.mqttPort, isClean: false, onClose: () => undefined };
  const client = await connectMqtt({ ...options, clientId });
  onTestFinished(() => void client.socket.destroy());
  await client.subscribe(filter, 1);
  return client.socket;
}

it("the overview and the metrics show each node's release and supported cluster version, and the current cluster version", async () => {
  const build = { version: version(), behaviour: NEWEST_CLUSTER_VERSION };
  await soon(async () =>
    expect(await overview()).toMatchObject({
      behaviour: NEWEST_CLUSTER_VERSION,
      nodes: [{ build }, { build }],
    }),
  );
  expect((await (await fetch(`${first.url}/metrics`)).text()).split("\n")).toEqual(
    expect.arrayContaining([
      `jangada_build_info{version="${version()}"} 1`,
      `jangada_build_behaviour ${NEWEST_CLUSTER_VERSION}`,
      `jangada_behaviour ${NEWEST_CLUSTER_VERSION}`,
    ]),
  );
});

it("a subscriber's lag counts only the undelivered messages that match its filters", async () => {
  await publish("quiet/a", 20);
  (await device("away", "quiet/#")).destroy();
  await device("healthy", "fast");
  await device("stuck", "busy");
  await device("worker", "$share/pool/busy");
  await publish("fast", 50, 0);
  await publish("quiet/a", 3);
  await publish("busy", 5_000);
  await publish("quiet/b", 4);
  const lags = { stuck: 5_000, worker: 5_000, away: 7, healthy: 0 };
  const sessions = Object.entries(lags).map(([clientId, lag]) => ({ clientId, lag, lagExact: true }));
  await soon(async () => expect(await get("/sessions?sort=lag")).toMatchObject({ sessions }));
  await soon(async () => {
    const { problems, shares } = await overview();
    expect(shares).toMatchObject([{ name: "$share/pool/busy", lag: 5_000 - 256 }]);
    const found = problems.map(({ kind, subject }) => `${kind} ${subject}`);
    expect(found).toEqual(expect.arrayContaining(["slow_client stuck", "slow_share $share/pool/busy"]));
    const metrics = await (await fetch(`${first.url}/metrics`)).text();
    expect(metrics).toContain('jangada_lag_messages{reader="session"} 7\n');
  });
});

it("the overview ranks another node's MQTT, HTTP and SSE clients by traffic", async () => {
  const loud = await device("loud", "flood");
  const stream = await fetch(`${second.url}/topics/fast/stream`);
  onTestFinished(() => stream.body?.cancel());
  await soon(async () => {
    loud.write(Buffer.concat(Array(3_000).fill(publishPacket("flood", Buffer.from("x")))));
    await publish("fast", 1);
    const { publishers, subscribers, topics } = await overview();
    expect(publishers).toMatchObject([
      { node: "2", id: "loud" },
      { edge: "http", id: "127.0.0.1" },
    ]);
    expect([subscribers.map(({ edge }) => edge), topics[0]?.name]).toEqual([["mqtt", "sse"], "flood"]);
    expect(await get("/clients?sort=messagesIn&limit=2", account, second)).toMatchObject({
      clients: [{ id: "loud" }, { edge: "http" }],
    });
  });
});

it("nearing the topic limit raises a warning, which clears after a deletion by prefix", async () => {
  await Promise.all(Array.from({ length: 22 }, (_, at) => publish(`old/${at}`, 2)));
  await publish("older", 1);
  const ceilings = async () => (await overview()).problems.filter(({ kind }) => kind === "ceiling");
  await soon(async () => expect(await ceilings()).toMatchObject([{ subject: "topics", node: null }]));
  const remove = async (...flags: string[]) =>
    String((await run(["topics", "delete", "--prefix", "old/", ...flags, "--url", first.url])).stdout);
  expect(await remove()).toContain("nothing deleted: --yes deletes 22 topics with 44 messages");
  expect(await remove("--yes")).toBe("deleted 22 topics with 44 messages (44 bytes)\n");
  expect(await get("/topics?prefix=old", account, second)).toMatchObject({ topics: [{ name: "older" }] });
  expect(await ceilings()).toEqual([]);
});

it("the overview and the topic list show only the topics that the user may read", async () => {
  const root = await Administrator.first({ host: "127.0.0.1", port: first.httpPort });
  account = root.account;
  watcher = await root.addUser("watcher");
  for (const filter of ["$SYS/#", "quiet/a", "own/#"]) await root.grant("watcher", ["read"], filter);
  await soon(async () => {
    await Promise.all([publish("secret", 9), publish("quiet/a", 1)]);
    expect((await overview()).topics.map(({ name }) => name)).toContain("secret");
    expect((await overview(watcher)).topics).toMatchObject([{ name: "quiet/a" }]);
  });
  const page = await get("/topics?sort=bytes&limit=1", watcher);
  expect(page).toMatchObject({ topics: [{ name: "quiet/a" }], next: null });
});

it("the overview warns only administrators that a user is near a limit", async () => {
  const headers = { "content-type": "application/json", ...login() };
  const body = JSON.stringify({ connections: 1, subscriptions: 10 });
  await fetch(`${second.url}/access/limits?to=watcher`, { method: "PATCH", headers, body });
  const filters = Array.from({ length: 9 }, (_, at) => `topic=own/${at}`).join("&");
  const stream = await fetch(`${second.url}/stream?${filters}`, { headers: login(watcher) });
  onTestFinished(() => stream.body?.cancel());
  expect(stream.status).toBe(200);
  const found = async (as = account) =>
    (await overview(as)).problems.filter(({ kind }) => kind === "user_limit");
  const cause = "User watcher on node 2 has 9 of at most 10 subscriptions.";
  await soon(async () => expect(await found()).toMatchObject([{ node: "2", cause }]));
  expect(await found(watcher)).toEqual([]);
});
