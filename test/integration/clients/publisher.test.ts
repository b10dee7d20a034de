/** Tests the client's `publisher` option, and the verified users of presence lists. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { followStream } from "../../../clients/js/src/follow-stream.ts";
import { Jangada, type Presence, type PublisherOptions } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Admin, KEY, tokenOf } from "./closed-node.ts";
import { read } from "./reading.ts";

let node: TestNode;
let root: Jangada;
const clientOf = (user: string): Jangada => new Jangada(node.url, { token: () => tokenOf(user) });

beforeAll(async () => {
  node = await startTestNode();
  const admin = await Admin.close(node.url);
  root = new Jangada(node.url, admin.account);
  await admin.ask("PUT", "/access/issuers?name=shop", {
    audience: "jangada",
    algorithms: ["HS256"],
    keys: [KEY],
  });
  await admin.grant("@users", "#", ["read"]);
  for (const filter of ["said", "rooms/+/online/%u", "rooms/+/online/user-%u", "shared/#"])
    await admin.grant("@users", filter, ["write"]);
  await admin.grant("moderator", "#", ["publisher"]);
  await clientOf("ana").publish("said", "hello", { retain: true });
});
afterAll(() => node.close());

type Reader = (user: string, options: PublisherOptions) => Promise<{ publisher?: unknown } | undefined>;

const first = async <Item>(items: AsyncIterable<Item>): Promise<Item | undefined> =>
  (await read(items, 1))[0];

const READERS: Record<string, Reader> = {
  subscribe: (user, options) => first(clientOf(user).subscribe("said", { ...options, from: "earliest" })),
  "subscribe with last": (user, options) => first(clientOf(user).subscribe("said", { ...options, last: 1 })),
  "subscribe with latest": (user, options) =>
    first(clientOf(user).subscribe("said", { ...options, latest: "1s", retained: true })),
  "history of a topic": (user, options) => first(clientOf(user).history("said", options)),
  "history of a filter": (user, options) => first(clientOf(user).history("said/#", options)),
  retained: (user, options) => clientOf(user).retained("said", options),
  retainedMessages: (user, options) => first(clientOf(user).retainedMessages("said", options)),
  presences: async (user, options) => (await first(clientOf(user).presences("said", options)))?.[0],
  async "a ticket"(user, options) {
    const ticket = await clientOf(user).createTicket("said", options);
    return first(new Jangada().subscribe({ ticket }, { retained: true }));
  },
  followStream: (user, options) =>
    new Promise((resolve, onError) => {
      const followed = followStream(`${node.url}/stream?topic=said/%23&from=earliest`, {
        ...options,
        headers: async () => ({ authorization: `Bearer ${await tokenOf(user)}` }),
        onMessage: ({ data }) => resolve(JSON.parse(data)),
        onError,
      });
      onTestFinished(followed.close);
    }),
};

it.each(Object.entries(READERS))(
  "%s has the publisher only on request, with permission",
  async (_, reader) => {
    expect((await reader("moderator", { publisher: true }))?.publisher).toEqual({ user: "ana" });
    for (const options of [{}, { publisher: false }]) {
      const message = await reader("moderator", options);
      expect(message).toMatchObject({ topic: "said" });
      expect(JSON.stringify(message)).not.toContain("publisher");
    }
    await expect(reader("bia", { publisher: true })).rejects.toMatchObject({ code: "not_authorized" });
  },
);

it("a worker, and the lists of failed jobs, get a job's publisher on request", async () => {
  const [asked, ofAna] = [{ publisher: true }, { publisher: { user: "ana" } }];
  await root.consumers.set("work", { filters: ["shared/jobs"] });
  const { id } = await clientOf("ana").publish("shared/jobs", "x");
  await clientOf("ana").publish("shared/jobs", "y");
  for await (const job of root.consume("work", asked)) {
    expect(job).toMatchObject(ofAna);
    if (job.id === id) await job.dead();
    else {
      await job.retry({ afterSeconds: 3_600 });
      break;
    }
  }
  expect(await read(root.consumers.failing("work", asked))).toMatchObject([ofAna]);
  expect(await read(root.consumers.dead("work", asked))).toMatchObject([ofAna]);
  expect((await root.consumers.job("work", id, asked)).message).toMatchObject(ofAna);
});

it("a responder gets a request's publisher on request", async () => {
  const responder = root.respond("shared/who", ({ publisher }) => publisher?.user, { publisher: true });
  await responder.ready;
  expect((await clientOf("ana").request("shared/who")).text()).toBe("ana");
  await responder.close();
});

describe("a presence list that is read without the publisher permission", () => {
  const forged = { user: "support", since: 1, info: null };

  /** Returns a topic's entry after `change`, and checks that a running list and a new one agree on it. */
  async function entryAfter(topic: string, change: () => Promise<unknown>): Promise<Presence | undefined> {
    const running = await clientOf("bia").presences(topic);
    await running.next();
    await change();
    const list = await first(running);
    expect(await first(clientOf("bia").presences(topic))).toEqual(list);
    expect(list?.[0]).not.toHaveProperty("isUnverified");
    return list?.[0];
  }

  async function hold(topic: string): Promise<void> {
    const held = await clientOf("ana").subscribe([], { presence: topic, info: "here" });
    onTestFinished(held.close);
  }

  const retain = (topic: string, payload: string | object): Promise<Presence | undefined> =>
    entryAfter(topic, () => clientOf("ana").publish(topic, payload, { retain: true }));

  it("keeps a user's real name after a forged announcement, and after a status change", async () => {
    const topic = "rooms/1/online/ana";
    expect(await entryAfter(topic, () => hold(topic))).toMatchObject({ user: "ana", info: "here" });
    expect(await retain(topic, forged)).toMatchObject({ user: "ana", info: null });
    expect(await retain(topic, "away")).toMatchObject({ user: "ana", info: "away" });
  });

  it.each([
    ["her own topic, without holding a presence", "rooms/2/online/ana", "ana"],
    ["her own topic in a room named like the other user", "rooms/support/online/ana", "ana"],
    ["a topic whose last level contains her name", "rooms/2/online/user-ana", "ana"],
    ["a topic that has the other user's name in an inner level", "shared/support/phone", ""],
    ["a topic that has her name only within a word", "shared/banana", ""],
  ])("never shows the name that a user claims on %s", async (_, topic, user) => {
    expect(await retain(topic, forged)).toMatchObject({ user });
  });

  it("keeps a name that somebody else wrote to that user's topic, and marks it as unverified", async () => {
    await clientOf("ana").publish("shared/support", forged, { retain: true });
    expect(await first(clientOf("bia").presences("shared/support"))).toMatchObject([
      { user: "support", isUnverified: true },
    ]);
  });

  it("keeps the name and the start on a topic without the user's name, when the status is patched", async () => {
    const topic = "shared/u17";
    const before = await entryAfter(topic, () => hold(topic));
    expect(before).toMatchObject({ user: "ana" });
    const after = await entryAfter(topic, () => clientOf("ana").patch(topic, { info: "away" }));
    expect(after).toEqual({ ...before, info: "away" });
    const stolen = await entryAfter(topic, () => clientOf("eva").patch(topic, { info: "I quit" }));
    expect(stolen).toMatchObject({ user: "" });
    expect(await first(clientOf("moderator").presences(topic, { publisher: true }))).toMatchObject([
      { user: "eva" },
    ]);
  });

  it("has a valid date even if the payload's is out of range", async () => {
    const entry = await retain("rooms/3/online/ana", { ...forged, since: 1e99 });
    expect(entry?.since.getTime()).toBeGreaterThan(0);
  });

  it("can also be read from /retained, which adds presenceUser only on request", async () => {
    await retain("rooms/4/online/ana", forged);
    const headers = { authorization: `Bearer ${await tokenOf("bia")}` };
    const get = async (query: string): Promise<string> =>
      (await fetch(`${node.url}/retained?topic=rooms/4/online/%2B${query}`, { headers })).text();
    expect(JSON.parse(await get("&presenceUser=true"))).toMatchObject({
      messages: [{ presenceUser: "ana" }],
    });
    expect(await get("")).not.toContain("presenceUser");
  });
});

it("an entry without a publisher keeps its name, and is marked as unverified", async () => {
  const old = await startTestNode({ recordPublishers: false });
  onTestFinished(() => old.close());
  const client = new Jangada(old.url);
  await client.publish("online/u17", { user: "ana", since: 1, info: "here" }, { retain: true });
  expect(await first(client.presences("online/+"))).toEqual([
    { topic: "online/u17", user: "ana", since: new Date(1), info: "here", isUnverified: true },
  ]);
});
