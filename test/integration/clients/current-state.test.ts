/** Tests that readers end up with the current retained values, or are told that they have missed messages. */
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import * as z from "zod";
import { type ClientOptions, Jangada, type WatchedValues, Watcher } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Admin, KEY, tokenOf } from "./closed-node.ts";
import { numbers } from "./controlled-network.ts";
import { collect, read } from "./reading.ts";

const SOON = { timeout: 15_000 };
let node: TestNode;
let admin: Admin;
let backEnd: Jangada;
let root = "";
let tests = 0;
beforeAll(async () => {
  node = await startTestNode();
  admin = await Admin.close(node.url);
  backEnd = new Jangada(node.url, admin.account);
  await backEnd.issuers.set("shop", {
    audience: "jangada",
    algorithms: ["HS256"],
    keys: [KEY],
    groupsClaim: "groups",
  });
});
beforeEach(() => {
  tests += 1;
  root = `late${tests}`;
  vi.spyOn(console, "warn").mockReturnValue();
  return () => void vi.restoreAllMocks();
});
afterAll(() => node.close());

const set = (name: string, value: unknown, more = {}) =>
  backEnd.publish(`${root}/${name}`, value as string, { retain: true, ...more });
const newest = ({ items }: { items: WatchedValues[] }) =>
  items.at(-1) &&
  Object.fromEntries([...items.at(-1)!].map(([topic, it]) => [topic.slice(root.length + 1), it]));

/** Returns a client, and a function that takes it offline while it runs a task. */
function connect(options: ClientOptions = admin.account) {
  let link = new AbortController();
  const client = new Jangada(node.url, {
    ...options,
    fetch: (url, init) => fetch(url, { ...init, signal: AbortSignal.any([init.signal, link.signal]) }),
  });
  onTestFinished(() => client.close({ timeoutMs: 0 }));
  const whileOffline = async (task: () => Promise<unknown>): Promise<void> => {
    link.abort();
    await task();
    link = new AbortController();
  };
  return { client, whileOffline };
}

/** Has retention remove the history of the test's topics. */
async function removeHistory(): Promise<void> {
  await backEnd.retention.set(`${root}/#`, { age: "1s" });
  await expect.poll(() => read(backEnd.history(`${root}/#`)), SOON).toEqual([]);
}

describe("watch", () => {
  it("yields an empty map when there is nothing, and then each change", async () => {
    const maps = collect(connect().client.watch(`${root}/+`));
    await expect.poll(() => newest(maps)).toEqual({});
    const { id } = await set("a", { n: 1 });
    await backEnd.publish(`${root}/a`, "not retained");
    await set("b", "ON");
    await expect.poll(() => newest(maps)).toEqual({ a: { n: 1 }, b: "ON" });
    await backEnd.clear(`${root}/b`);
    await expect.poll(() => newest(maps)).toEqual({ a: { n: 1 } });
    const last = maps.items.at(-1)!;
    expect([last.changed, last.message(`${root}/a`)?.version, maps.items[0]!.size]).toEqual([
      [`${root}/b`],
      id,
      0,
    ]);
  });

  it("drops a topic that an administrator deletes, and a value that expires", async () => {
    await Promise.all([set("deleted", 1), set("stays", 2)]);
    const maps = collect(await connect().client.watch(`${root}/+`));
    await set("expires", 3, { expiresSeconds: 2 });
    await expect.poll(() => newest(maps), SOON).toEqual({ deleted: 1, stays: 2, expires: 3 });
    await backEnd.topics.delete(`${root}/deleted`);
    await expect.poll(() => newest(maps), SOON).toEqual({ stays: 2 });
  });

  it("leaves out a value that does not fit the schema, instead of keeping the previous one", async () => {
    await set("a", { n: "1" });
    const onInvalid = vi.fn();
    const schema = z.object({ n: z.coerce.number() });
    const maps = collect(connect().client.watch(`${root}/+`, { schema, onInvalid }));
    await expect.poll(() => newest(maps)).toEqual({ a: { n: 1 } });
    await set("a", "broken");
    await expect.poll(() => newest(maps)).toEqual({});
    expect(onInvalid.mock.calls).toMatchObject([[{ code: "invalid_payload" }, { topic: `${root}/a` }]]);
  });

  it("changes the topics of a transaction together, however many they are", async () => {
    const maps = collect(await connect().client.watch(`${root}/+`));
    const write = (payload: string) =>
      backEnd.transaction({
        publish: numbers(50).map((n) => ({ topic: `${root}/${n}`, payload, retain: true })),
      });
    for (const n of numbers(3)) await write(`v${n}`.padEnd(10_000));
    await expect.poll(() => String(newest(maps)?.["0"]).trim(), SOON).toBe("v2");
    for (const map of maps.items.slice(1)) expect([map.size, new Set(map.values()).size]).toEqual([50, 1]);
  });

  it("with latest, sends the first change at once and merges the following ones", async () => {
    const maps = collect(await connect().client.watch(`${root}/+`, { latest: "1h" }));
    await set("a", 1);
    await expect.poll(() => newest(maps)).toEqual({ a: 1 });
    await set("a", 2);
    const other = collect(connect().client.watch(`${root}/+`));
    await expect.poll(() => newest(other)).toEqual({ a: 2 });
    expect(newest(maps)).toEqual({ a: 1 });
  });

  it("works with a ticket, which can hide older values and show publishers, and in the small client", async () => {
    const { timestamp } = await set("old", 1);
    const ticket = await backEnd.createTicket(`${root}/+`, { since: timestamp + 1, publisher: true });
    await expect.poll(Date.now).toBeGreaterThan(timestamp + 1);
    const watching = await new Watcher().watch({ ticket }, { publisher: true });
    onTestFinished(watching.close);
    const maps = collect(watching);
    await backEnd.clear(`${root}/old`);
    await set("new", 2);
    await expect.poll(() => maps.items.map((map) => map.size)).toEqual([0, 1]);
    expect(maps.items[1]!.message(`${root}/new`)?.publisher).toMatchObject({ user: "root" });
  });

  it("gains and loses topics with its grants, and yields an empty map before it is refused", async () => {
    await Promise.all([set("lisbon/1", 1), set("porto/1", 2)]);
    const maps = collect(connect(await admin.addUser(root, `${root}/lisbon/#`)).client.watch(`${root}/+/+`));
    await expect.poll(() => newest(maps)).toEqual({ "lisbon/1": 1 });
    await admin.grant(root, `${root}/porto/#`);
    await expect.poll(() => newest(maps)).toEqual({ "lisbon/1": 1, "porto/1": 2 });
    await admin.revoke(root, `${root}/lisbon/#`);
    await expect.poll(() => newest(maps), SOON).toEqual({ "porto/1": 2 });
    await admin.revoke(root, `${root}/porto/#`);
    await expect
      .poll(() => [newest(maps), maps.failure], SOON)
      .toMatchObject([{}, { code: "not_authorized" }]);
    expect(maps.items.at(-1)!.size).toBe(0);
  });
});

describe("a subscription with retained", () => {
  const texts = ({ items }: { items: { text(): string }[] }) => items.map((it) => it.text());

  it.each(["a revocation", "an expiry", "a new ticket"])(
    "gets a city's state that it gains through %s",
    async (how) => {
      await Promise.all([set("lisbon/1", "lisbon"), set("porto/1", "porto")]);
      for (const city of ["lisbon", "porto"]) await admin.grant(`@${root}-${city}`, `${root}/${city}/#`);
      let cities = ["lisbon"];
      const seconds = () => (how === "a revocation" || cities.length > 1 ? 600 : 3);
      const jti = `${root}-first`;
      const token = () =>
        tokenOf(root, seconds(), {
          jti: cities.length > 1 ? root : jti,
          groups: cities.map((it) => `${root}-${it}`),
        });
      const ticket = () =>
        backEnd.createTicket(
          cities.map((city) => `${root}/${city}/+`),
          { expiresSeconds: seconds() },
        );
      const subscribed = how === "a new ticket" ? { ticket } : `${root}/+/+`;
      const messages = collect(await connect({ token }).client.subscribe(subscribed, { retained: true }));
      // Until the first live message, a reconnect repeats the retained messages anyway.
      await backEnd.publish(`${root}/lisbon/1`, "live");
      await expect.poll(() => texts(messages), SOON).toContain("live");
      cities = ["lisbon", "porto"];
      if (how === "a revocation") await backEnd.revocations.add({ issuer: "shop", id: jti });
      await expect.poll(() => texts(messages), SOON).toContain("porto");
    },
  );

  it("and a watch get a value that retention removed from the history while they were offline", async () => {
    await set("1", "picked up");
    const { client, whileOffline } = connect();
    const messages = collect(await client.subscribe(`${root}/+`, { retained: true }));
    await set("other", "live");
    await expect.poll(() => texts(messages)).toEqual(["picked up", "live"]);
    const maps = "watch" in client ? collect(await client.watch(`${root}/1`)) : undefined;
    await whileOffline(() => set("1", "delivered").then(removeHistory));
    await expect.poll(() => texts(messages), SOON).toContain("delivered");
    await expect.poll(() => newest(maps!), SOON).toEqual({ 1: "delivered" });
    expect(messages.failure).toBeUndefined();
  });
});

it("at a gap, subscribe and history throw unless they have onGap, retained or latest", async () => {
  const { id } = await backEnd.publish(`${root}/a`, "seen");
  await backEnd.publishBatch(`${root}/a`, numbers(15));
  await set("a", "current");
  await removeHistory();
  await backEnd.retention.set(`${root}/#`, { age: "1h" });
  await backEnd.publish(`${root}/b`, "after");
  const { client } = connect();
  const filter = `${root}/+`;
  const gone = { code: "no_longer_kept" };
  await expect(read(client.subscribe(filter, { from: id }), 1)).rejects.toMatchObject(gone);
  await expect(read(client.history(filter, { after: id }))).rejects.toMatchObject(gone);
  const onGap = vi.fn();
  const readers = [
    read(client.subscribe(filter, { from: id, onGap }), 1),
    read(client.history(filter, { after: id, onGap })),
    read(client.subscribe(filter, { from: id, retained: true }), 2),
    read(client.subscribe(filter, { from: id, latest: "10ms" }), 2),
  ];
  const received = (await Promise.all(readers)).map((messages) => messages.map((it) => it.text()));
  expect(received).toEqual([["after"], ["after"], ["current", "after"], ["current", "after"]]);
  expect(onGap).toHaveBeenCalledTimes(2);
});
