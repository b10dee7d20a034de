/** Tests that monitoring routes show a subscription only to a user who may read every topic that its filter matches. */
import { connectAsync } from "mqtt";
import { afterAll, beforeAll, expect, it } from "vitest";
import { StreamClient } from "../../../support/stream-client.ts";
import { startTestNode, type TestNode } from "../../../support/test-node.ts";
import { as, ask, PASSWORD } from "./closed-host.ts";

const FILTERS = ["#", "$share/crew/open/jobs", "$share/crew/secret/jobs", "open/+", "secret/plans"];
const READS = { watcher: ["$SYS/#"], partial: ["$SYS/#", "open/#"] };

let node: TestNode;
const open: (() => unknown)[] = [];
beforeAll(async () => {
  node = await startTestNode();
  const root = async (line: string, body: unknown, headers = {}): Promise<void> =>
    expect((await ask(node.url, line, { ...as("root"), ...headers }, body)).status).toBe(201);
  await root("POST /access/users", { name: "root", password: PASSWORD, groups: ["@admins"] });
  for (const [name, filters] of Object.entries(READS)) {
    await root("POST /access/users", { name, password: PASSWORD });
    for (const filter of filters) await root("POST /access/grants", { to: name, rights: ["read"], filter });
  }
  const login = { username: "root", password: PASSWORD, clean: false, reconnectPeriod: 0 };
  const connect = (clientId: string) =>
    connectAsync(`mqtt://127.0.0.1:${node.mqttPort}`, { ...login, clientId });
  const away = await connect("away");
  await away.subscribeAsync(FILTERS.slice(1, 3), { qos: 1 });
  await away.endAsync();
  for (const topic of ["open", "secret"])
    await root(`POST /topic/messages?topic=${topic}/jobs`, "1\n".repeat(2_000), {
      "content-type": "application/x-ndjson",
    });
  const device = await connect("device");
  // The device acknowledges nothing, so the shared subscriptions keep their backlog.
  device.handleMessage = () => undefined;
  await device.subscribeAsync(FILTERS, { qos: 1 });
  const stream = await StreamClient.open(`${node.url}/stream?topic=open/a&topic=secret/a`, as("root"));
  open.push(
    () => device.end(true),
    () => stream.close(),
  );
});
afterAll(async () => {
  for (const close of open) close();
  await node.close();
});

it.each([
  ["root", /./],
  ["partial", /open/],
  ["watcher", /^$/],
])(
  "in monitoring routes, the user %s sees only the subscription filters that match %s",
  async (user, seen) => {
    const get = async (path: string) => (await ask(node.url, `GET ${path}`, as(user))).json;
    const only = (names: readonly string[]): string[] => names.filter((name) => seen.test(name));
    const [clients, session, overview] = [
      await get("/clients"),
      await get("/sessions/device"),
      await get("/overview"),
    ];
    expect(clients.clients.map((client: { subscriptions: string[] }) => client.subscriptions)).toEqual([
      only(FILTERS),
      only(["open/a", "secret/a"]),
    ]);
    expect(session.subscriptions).toBe(FILTERS.length);
    expect(session.filters.map(({ filter }: { filter: string }) => filter).sort()).toEqual(only(FILTERS));
    expect(overview.shares.map(({ name }: { name: string }) => name).sort()).toEqual(
      only(FILTERS.slice(1, 3)),
    );
    expect(overview.problems).toContainEqual(expect.objectContaining({ kind: "slow_share" }));
    const rest = [await get("/clients?sort=lag"), await get("/sessions"), await get("/topics")];
    const metrics = await (await fetch(`${node.url}/metrics`, { headers: as(user) })).text();
    expect(JSON.stringify([clients, session, overview, rest, metrics]).includes("secret/")).toBe(
      user === "root",
    );
  },
);
