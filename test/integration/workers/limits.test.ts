/** Tests that user limits, password throttling and logins apply across all workers of a node. The node has no cluster secret. */
import { once } from "node:events";
import { Agent, type IncomingMessage, request } from "node:http";
import { text } from "node:stream/consumers";
import type { IClientOptions } from "mqtt";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { type Account, Administrator } from "../../../load/lib/accounts.ts";
import { eventually } from "../../support/eventually.ts";
import { EC, RSA, startProvider } from "../../unit/security/provider.ts";
import { ask, Device, headersOf } from "../access/matrix-stage.ts";
import { type NodeWithWorkers, startWithWorkers } from "./real-node.ts";

const QUOTA_EXCEEDED = 0x97;

let node: NodeWithWorkers;
let root: Administrator;
/** One keep-alive connection to each of the two workers. */
let lanes: readonly [Agent, Agent];

type Headers = Record<string, string>;

async function send(agent: Agent | false, line: string, headers: Headers, body?: string) {
  const [method, path] = line.split(" ");
  const asked = request(`${node.url}${path}`, { method, headers, agent }).end(body);
  const [answer]: [IncomingMessage] = (await once(asked, "response")) as [IncomingMessage];
  return answer;
}

async function statusOf(...args: Parameters<typeof send>): Promise<number | undefined> {
  return (await send(...args)).resume().statusCode;
}

async function manage(line: string, body?: unknown) {
  const answer = await ask(node, root.account, line, body);
  const json = JSON.parse((await answer.text()) || "null");
  expect(answer.ok, JSON.stringify(json)).toBe(true);
  return json;
}

async function userWith(name: string, limits: object): Promise<Account> {
  const account = await root.addUser(name);
  await manage(`PATCH /access/limits?to=${name}`, limits);
  return account;
}

async function usageOf(name: string) {
  return (await manage("GET /access/usage")).users.find(({ user }: { user: string }) => user === name);
}

/** Returns the number of the worker that last logged a line with these fields. */
function workerOf(facts: object, from = 0): Promise<unknown> {
  return eventually(() => {
    const line = node.lines
      .slice(from)
      .findLast((one) => Object.entries(facts).every(([key, is]) => one[key] === is));
    expect(line).toHaveProperty("worker");
    return line?.["worker"];
  });
}

function device(account: Account, options: IClientOptions = {}): Device {
  const made = new Device(node, account, options);
  onTestFinished(() => made.drop());
  return made;
}

/** Connects devices until each worker has one. The node gives each new connection to the worker that has fewer. */
async function devicesAtBoth(account: Account): Promise<readonly [Device, Device]> {
  const byWorker = new Map<unknown, Device>();
  for (let number = 0; byWorker.size < 2; number += 1) {
    const clientId = `${account.name}-${number}`;
    const next = device(account, { clientId });
    expect(await next.connected).toBe(0);
    byWorker.set(await workerOf({ clientId, msg: "client connected" }), next);
  }
  return [...byWorker.values()] as [Device, Device];
}

async function openLanes(): Promise<readonly [Agent, Agent]> {
  const [byWorker, all] = [new Map<unknown, Agent>(), new Set<Agent>()];
  while (byWorker.size < 2) {
    const agent = new Agent({ keepAlive: true, maxSockets: 1 });
    const parameter = `lane${all.add(agent).size}`;
    await statusOf(agent, `GET /login?${parameter}=1`, {});
    byWorker.set(await workerOf({ parameter }), agent);
  }
  return [...byWorker.values()] as [Agent, Agent];
}

beforeAll(async () => {
  node = await startWithWorkers(2);
  root = await Administrator.first(node.http);
  await root.grant("@users", ["read", "write"], "#");
  lanes = await openLanes();
});

afterAll(() => node?.close());

describe("a user's connection limit", () => {
  it("admits one of many concurrent clients, and another after that one disconnects", async () => {
    const account = await userWith("single", { connections: 1 });
    const devices = Array.from({ length: 8 }, () => device(account));
    const codes = await Promise.all(devices.map(({ connected }) => connected));
    expect(codes.toSorted()).toEqual([0, ...Array(7).fill(QUOTA_EXCEEDED)]);
    await devices[codes.indexOf(0)]?.drop();
    expect(await device(account).connected).toBe(0);
    expect(await usageOf("single")).toMatchObject({ connections: 1, refused: 7, limits: { connections: 1 } });
  });

  it("counts MQTT clients, streams and job pulls together, across all workers", async () => {
    const account = await userWith("mixed", { connections: 1 });
    await manage("PUT /consumers/mixed", { filters: ["mixed/#"], workers: ["mixed"] });
    expect(await device(account).connected).toBe(0);
    const lines = [
      "GET /stream?topic=mixed",
      "GET /stream?presence=mixed/here",
      "POST /consumers/mixed/pull?wait=1",
    ];
    const asked = lanes.flatMap((lane) => lines.map((line) => statusOf(lane, line, headersOf(account))));
    expect(await Promise.all(asked)).toEqual(Array(6).fill(429));
  });

  it("counts the streams that were open before the limit was set", async () => {
    const account = await root.addUser("early");
    const streams = await Promise.all(
      [1, 2, 3, 4].map(() => send(false, "GET /stream?topic=early", headersOf(account))),
    );
    onTestFinished(() => streams.forEach((stream) => void stream.destroy()));
    expect(await usageOf("early")).toMatchObject({ connections: 4, subscriptions: 4 });
    await manage("PATCH /access/limits?to=early", { connections: 5 });
    // Ask twice, so that the worker has both learned of the new limit and reported its usage before the test goes on.
    for (const _ of [1, 2]) expect(await usageOf("early")).toMatchObject({ limits: { connections: 5 } });
    expect([await device(account).connected, await device(account).connected]).toEqual([0, QUOTA_EXCEEDED]);
  });

  it("lets a device take over its own connection at another worker", async () => {
    const account = await userWith("returning", { connections: 1, subscriptions: 1 });
    const workers = new Set<unknown>();
    while (workers.size < 2) {
      const from = node.lines.length;
      const back = device(account, { clientId: "returning" });
      expect([await back.connected, await back.subscribe("returning")]).toEqual([0, 1]);
      workers.add(await workerOf({ clientId: "returning", msg: "client connected" }, from));
      await device(root.account).connected;
    }
    expect(await device(account).connected).toBe(QUOTA_EXCEEDED);
  });
});

it("a user's subscription limit counts the filters at all workers together", async () => {
  const [one, other] = await devicesAtBoth(await userWith("reader", { subscriptions: 4 }));
  const subscribe = ({ client }: Device, filters: string[]): Promise<unknown[]> =>
    new Promise((resolve) => {
      client.once("packetreceive", (packet) => resolve("granted" in packet ? packet.granted : []));
      client.subscribe(filters, () => undefined);
    });
  const codes = await Promise.all([one, other].map((it) => subscribe(it, ["r/1", "r/2", "r/3"])));
  expect(codes.toSorted()).toEqual([
    [0, 0, 0],
    [0, QUOTA_EXCEEDED, QUOTA_EXCEEDED],
  ]);
  await one.client.unsubscribeAsync("r/1");
  // The publish that follows the SUBSCRIBE waits until the subscription is made.
  const subscribed = other.subscribe("r/4");
  other.client.publish("r/4", "1");
  expect([await subscribed, await other.through("r/4")]).toEqual([1, ["r/4"]]);
});

it("a publish rate exceeded at one worker also throttles the other, until the limit is raised", async () => {
  const headers = headersOf(await userWith("writer", { publishesPerSecond: 1 }));
  const batch = { ...headers, "content-type": "application/x-ndjson" };
  const path = "POST /topics/written/messages";
  expect(await statusOf(lanes[0], path, batch, "1\n".repeat(1_000))).toBe(201);
  await eventually(async () => expect(await statusOf(lanes[1], path, headers, "1")).toBe(429));
  await eventually(async () =>
    expect((await manage("GET /overview")).problems).toContainEqual(
      expect.objectContaining({ cause: "User writer on node 1 is slowed to the allowed rate." }),
    ),
  );
  await manage("PATCH /access/limits?to=writer", { publishesPerSecond: 100 });
  for (const lane of [...lanes, ...lanes])
    await eventually(async () => expect(await statusOf(lane, path, headers, "1")).toBe(201));
});

it("wrong passwords at two workers count together, and then both workers throttle even the right password", async () => {
  await manage("POST /access/users", { name: "guessed", password: "chosen by a person" });
  const attempt = (at: number, password: string) =>
    statusOf(lanes[at % 2] as Agent, "GET /login", headersOf({ name: "guessed", password }));
  expect([await attempt(0, "chosen by a person"), await attempt(1, "chosen by a person")]).toEqual([
    200, 200,
  ]);
  // Repeating the same wrong password counts as one guess, even across workers, so it is not throttled.
  for (let at = 0; at < 12; at += 1) expect(await attempt(at, "outdated")).toBe(401);
  const statuses = await Promise.all(Array.from({ length: 16 }, (_, at) => attempt(at, `guess ${at}`)));
  // On a slow machine, the throttle may have allowed a few more attempts meanwhile.
  expect(statuses.filter((status) => status === 401).length).toBeGreaterThanOrEqual(9);
  expect(statuses.filter((status) => status === 429).length).toBeGreaterThanOrEqual(4);
  let more = 0;
  await eventually(async () => {
    more += 1;
    const refused = await send(lanes[0], "GET /login", headersOf({ name: "guessed", password: `${more}` }));
    expect(await text(refused)).toContain("too many wrong passwords");
    expect(refused.headers["retry-after"]).toMatch(/^[1-6]$/);
    for (const at of [0, 1]) expect(await attempt(at, "chosen by a person")).toBe(429);
  });
  expect(await statusOf(lanes[1], "GET /login", headersOf(root.account))).toBe(200);
});

describe("a login from one worker is valid at the other", () => {
  it("as a cookie, until its logout", async () => {
    const answer = await send(lanes[0], "POST /login", headersOf(await root.addUser("browser")));
    const cookie = { cookie: String(answer.resume().headers["set-cookie"]) };
    const everywhere = () =>
      Promise.all(
        lanes.flatMap((lane) =>
          ["GET /topics", "GET /retained?topic=a"].map((it) => statusOf(lane, it, cookie)),
        ),
      );
    expect(await everywhere()).toEqual([200, 200, 200, 200]);
    expect(await statusOf(lanes[1], "POST /logout", cookie)).toBe(204);
    expect(await everywhere()).toEqual([401, 401, 401, 401]);
  });

  it("as a ticket", async () => {
    const headers = { ...headersOf(await root.addUser("holder")), "content-type": "application/json" };
    const { url } = JSON.parse(
      await text(await send(lanes[0], "POST /tickets", headers, '{"topics":["t"]}')),
    );
    const { pathname, search } = new URL(url);
    expect(await statusOf(lanes[1], `HEAD ${pathname}${search}`, {})).toBe(200);
  });

  it("as a token, also after its issuer has changed its key", async () => {
    const provider = await startProvider([RSA]);
    const issuer = { audience: "broker", algorithms: ["RS256", "ES256"], jwksUrl: provider.jwksUrl };
    await manage("PUT /access/issuers?name=idp", issuer);
    for (const key of [RSA, EC]) {
      provider.answer = [key];
      const bearer = headersOf(await key.sign());
      const cookie = {
        cookie: String((await send(lanes[0], "POST /login", bearer)).resume().headers["set-cookie"]),
      };
      // A worker forwards this route to the main process, so this checks that the main process accepts the login too.
      for (const headers of [cookie, bearer])
        expect(await statusOf(lanes[1], "GET /topics", headers)).toBe(200);
    }
  });
});

it("the connections of a dead worker no longer count towards the limit", async () => {
  const account = await userWith("survivor", { connections: 1 });
  const first = device(account);
  expect(await first.connected).toBe(0);
  for (const pid of node.workerPids()) process.kill(pid, "SIGKILL");
  await first.closed;
  await eventually(async () => expect(await device(account).connected).toBe(0));
  expect(await device(account).connected).toBe(QUOTA_EXCEEDED);
});
