/** Tests `where`, `reached`, the compressed first values, and the sharing of equal watches. */
import { AsyncLocalStorage } from "node:async_hooks";
import { request } from "node:http";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { type ClientOptions, Jangada, type WatchedValues, Watcher } from "../../../clients/js/src/index.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Admin, KEY, tokenOf } from "./closed-node.ts";
import { collect, read } from "./reading.ts";

const RETAIN = { retain: true };
const CARDS = 400;

let node: TestNode;
let client: Jangada;
beforeAll(async () => {
  node = await startTestNode({ corsOrigins: ["https://other.example"] });
  client = new Jangada(node.url);
  await fill(client);
});
afterAll(() => node.close());

async function fill(writer: Jangada): Promise<void> {
  const cards = Array.from({ length: CARDS }, (_, n) => ({
    topic: `large/${n}`,
    payload: { n, odd: n % 2 },
    ...RETAIN,
  }));
  for (let at = 0; at < CARDS; at += 100) await writer.transaction({ publish: cards.slice(at, at + 100) });
}

/** Returns a client that notes each response, and whose requests wait for `before`. */
function observed(
  options: ClientOptions = {},
  url = node.url,
  before = async (_: URL): Promise<unknown> => undefined,
) {
  const responses: string[] = [];
  const send = async (address: URL, init: RequestInit) => {
    await before(address);
    const response = await fetch(address, init);
    const kind = ["list", "reach", "resume"].find((name) => address.searchParams.has(name)) ?? "all";
    responses.push(
      `${kind} ${response.status}${response.headers.has("content-encoding") ? " compressed" : ""}`,
    );
    return response;
  };
  const own = new Jangada(url, { ...options, fetch: send as never });
  onTestFinished(() => own.close());
  return { client: own, responses };
}

const first = async (maps: AsyncIterable<WatchedValues>) => (await read(maps, 1))[0]!;

describe("where", () => {
  it("adds and removes values as they start and stop to match", async () => {
    await client.publish("tasks/1", { assignee: "ana", points: 1 }, RETAIN);
    await client.publish("tasks/2", "no JSON", RETAIN);
    const watch = await observed().client.watch("tasks/+", { where: ["assignee = ana", "points < 5"] });
    const keysAfter = async (topic: string, changes: object) => [
      ...(await watch.reached((await client.patch(topic, changes)).id)).keys(),
    ];
    expect(await keysAfter("tasks/3", { assignee: "rui", points: 1 })).toEqual(["tasks/1"]);
    expect(await keysAfter("tasks/3", { assignee: "ana", text: "x".repeat(300_000) })).toEqual([
      "tasks/1",
      "tasks/3",
    ]);
    expect(await keysAfter("tasks/1", { points: 8 })).toEqual(["tasks/3"]);
  });

  it("is refused with its fault, without watch, and in a ticket", async () => {
    await expect(first(client.watch("a", { where: "assignee" }))).rejects.toThrow("?where= is malformed");
    expect((await fetch(`${node.url}/stream?topic=a&where=b%3D1`)).status).toBe(400);
    await expect(client.createTicket("a", { where: "b = 1" } as never)).rejects.toThrow("where");
  });
});

describe("reached", () => {
  it("resolves once the loop has a map with the write", async () => {
    const watch = observed().client.watch("moves/+");
    const { items } = collect(watch);
    for (let n = 1; n <= 30; n += 1) {
      await watch.reached((await client.update("moves/1", () => n)).version);
      expect(items.at(-1)?.get("moves/1")).toBe(n);
    }
    await watch.reached((await client.update("moves/1", () => null)).version);
    expect(items.at(-1)?.size).toBe(0);
  });

  it("resolves for a write that changes nothing, without a new map or a download", async () => {
    const { client: own, responses } = observed();
    const states: string[] = [];
    const watch = await own.watch("quiet/+", { onConnection: ({ state }) => states.push(state) });
    const { items } = collect(watch);
    await watch.reached((await client.publish("elsewhere", 1)).id);
    expect([items.length, responses, states]).toEqual([1, ["all 200", "reach 200"], ["open"]]);
  });

  it("works inside the loop, whose next map lists all changes", async () => {
    const watch = new Watcher(node.url).watch("inside/+", { latest: "1m" });
    for await (const values of watch) {
      if (values.size > 0) return expect(values.changed).toEqual(["inside/1", "inside/2"]);
      for (const topic of ["inside/1", "inside/2"])
        await watch.reached((await client.publish(topic, 1, RETAIN)).id);
    }
  });

  it.each([
    ["no_longer_kept", "5-0-zzzz"],
    ["invalid_request", "5"],
    ["invalid_request", undefined],
  ])("throws %s for the id %s", async (code, id) => {
    await expect(
      observed()
        .client.watch("quiet/+")
        .reached(id as string),
    ).rejects.toMatchObject({ code });
  });

  it("throws after its timeout, and when the watch is closed", async () => {
    const watch = new Watcher("http://127.0.0.1:1").watch("a");
    await expect(watch.reached("5-0-zzzz", { timeoutMs: 20 })).rejects.toMatchObject({ code: "no_answer" });
    const waiting = expect(watch.reached(null)).rejects.toMatchObject({ code: "client_closed" });
    await watch.close();
    await waiting;
  });
});

describe("the first values of a large watch", () => {
  const LISTED = ["all 204", "list 200 compressed", "resume 200"];

  it.each([
    [undefined, CARDS, LISTED],
    ["odd = 1", CARDS / 2, LISTED],
    ["n < 5", 5, ["all 200"]],
  ])("with the condition %s come as a compressed list if they are many", async (where, size, expected) => {
    const { client: own, responses } = observed();
    expect([(await first(own.watch("large/+", { where }))).size, responses]).toEqual([size, expected]);
  });

  it("are right if a value is removed between the list and the stream", async () => {
    await client.publish("large/extra", 1, RETAIN);
    const { client: own } = observed(
      {},
      node.url,
      async (url) => url.searchParams.has("resume") && client.clear("large/extra"),
    );
    expect((await first(own.watch("large/+"))).size).toBe(CARDS);
  });

  it("come in the stream if the list fails", async () => {
    const { client: own, responses } = observed(
      {},
      node.url,
      async (url) => url.searchParams.has("list") && Promise.reject(new Error()),
    );
    expect([(await first(own.watch("large/+"))).size, responses]).toEqual([CARDS, ["all 204", "all 200"]]);
  });

  it("are listed with a ticket too, and only those that it may read", async () => {
    const closed = await autoClose(startTestNode());
    const admin = await Admin.close(closed.url);
    const root = new Jangada(closed.url, admin.account);
    await fill(root);
    const ana = await admin.addUser("ana", "large/#");
    await root.denyRules.add("ana", "read", "large/7");
    const ticket = await new Jangada(closed.url, ana).createTicket("large/+");
    const { client: own, responses } = observed({}, closed.url);
    expect([(await first(own.watch({ ticket }))).size, responses]).toEqual([CARDS - 1, LISTED]);
    expect((await fetch(`${closed.url}/stream?topic=large/%2B&watch=true&list=true`)).status).toBe(401);
  });
});

describe("a response", () => {
  const codingOf = (path: string, headers: Record<string, string>) =>
    new Promise((resolve) =>
      request(node.url + path, { headers }, (response) => {
        resolve(`${response.statusCode} ${response.headers["content-encoding"] ?? "plain"}`);
        response.destroy();
      }).end(),
    );
  const GZIP = { "accept-encoding": "gzip" };
  const OTHER_SITE = { ...GZIP, origin: "https://other.example" };

  it.each([
    ["/retained?topic=large/%2B", GZIP, "gzip"],
    ["/messages?topic=large/%2B", { "accept-encoding": "gzip, br" }, "br"],
    ["/messages?topic=large/%2B", { "accept-encoding": "gzip;q=0, br;q=0" }, "plain"],
    ["/messages?topic=large/%2B", {}, "plain"],
    ["/messages?topic=large/1", GZIP, "plain"],
    ["/stream?topic=large/%2B&watch=true", GZIP, "plain"],
    ["/retained?topic=large/%2B", { ...GZIP, cookie: "a=1" }, "gzip"],
    ["/retained?topic=large/%2B", OTHER_SITE, "gzip"],
    ["/retained?topic=large/%2B", { ...OTHER_SITE, cookie: "a=1" }, "plain"],
    ["/retained?topic=large/%2B", { ...OTHER_SITE, cookie: "a=1", "sec-fetch-site": "cross-site" }, "plain"],
  ])("to %s with %j is %s", async (path, headers, coding) => {
    expect(await codingOf(path, headers)).toBe(`200 ${coding}`);
  });
});

describe("equal watches of one client", () => {
  it("share one stream, which lasts until the last of them ends", async () => {
    const { client: own, responses } = observed({ user: "anyone", password: "" });
    await client.publish("equal/1", 1, RETAIN);
    const [early, late] = [await own.watch(["equal/+", "b"]), await own.watch(["b", "equal/+"])];
    expect((await late.next()).value?.toJSON()).toEqual({ "equal/1": 1 });
    await early.close();
    await client.publish("equal/1", 2, RETAIN);
    expect([(await late.next()).value?.toJSON(), responses]).toEqual([{ "equal/1": 2 }, ["all 200"]]);
  });

  it("with a token function download once, and never get another user's values", async () => {
    const closed = await autoClose(startTestNode());
    const root = new Jangada(closed.url, (await Admin.close(closed.url)).account);
    await root.issuers.set("shop", {
      audience: "jangada",
      algorithms: ["HS256"],
      keys: [KEY],
      grantsClaim: "grants",
    });
    for (const name of ["ana", "rui"]) await root.publish(`mail/${name}`, name, RETAIN);
    const tokens = new Map<string, string>();
    for (const name of ["ana", "rui"])
      tokens.set(name, await tokenOf(name, 600, { grants: [`read:mail/${name}`] }));
    const user = new AsyncLocalStorage<string>();
    const { client: own, responses } = observed({ token: () => tokens.get(user.getStore()!)! }, closed.url);
    const seenBy = async (name: string) => (await user.run(name, () => first(own.watch("mail/+")))).toJSON();
    await user.run("ana", () => Promise.all([1, 2, 3, 4].map(async () => await own.watch("mail/+"))));
    expect([await seenBy("ana"), responses]).toEqual([{ "mail/ana": "ana" }, ["all 200", "resume 200"]]);
    expect(await seenBy("rui")).toEqual({ "mail/rui": "rui" });
  });
});

it("a subscription that reconnects after its retained messages repeats none", async () => {
  await client.publish("once/1", "retained", RETAIN);
  const { items } = collect(await observed().client.subscribe("once/+", { retained: true }));
  await expect.poll(() => items.length).toBe(1);
  const { clients } = (await (await fetch(`${node.url}/clients`)).json()) as {
    clients: { id: string; subscriptions: string[] }[];
  };
  const { id } = clients.find(({ subscriptions }) => subscriptions.includes("once/+"))!;
  expect((await fetch(`${node.url}/clients/${encodeURIComponent(id)}`, { method: "DELETE" })).ok).toBe(true);
  await client.publish("once/2", "live");
  await expect.poll(() => items.at(-1)?.text()).toBe("live");
  expect(items.map((message) => message.text())).toEqual(["retained", "live"]);
});
