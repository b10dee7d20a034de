/** Tests how subscriptions continue when a page gets a token with other grants. */
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { followStream } from "../../../clients/js/src/follow-stream.ts";
import { Jangada, type SubscribeOptions, type TopicMessage } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Admin, KEY, tokenOf } from "./closed-node.ts";

let node: TestNode;
let admin: Admin;
let root: Jangada;

beforeAll(async () => {
  node = await startTestNode();
  admin = await Admin.close(node.url);
  root = new Jangada(node.url, admin.account);
  await root.issuers.set("shop", {
    audience: "jangada",
    algorithms: ["HS256"],
    keys: [KEY],
    grantsClaim: "grants",
  });
});
afterAll(() => node.close());

const tokenFor = (...filters: string[]): Promise<string> =>
  tokenOf("ana", 600, { grants: filters.map((filter) => ({ right: "read", filter })) });

/** Returns a client whose token may read `filters`, and a function that gives it a token for other ones. */
async function pageWith(...filters: string[]) {
  let token = await tokenFor(...filters);
  const client = new Jangada(node.url, { token: () => token });
  onTestFinished(() => client.close());
  const allow = async (...others: string[]): Promise<void> => {
    token = await tokenFor(...others);
    client.reauthenticate();
  };
  return { client, allow };
}

/** Reads the next `count` messages without closing the subscription. */
async function next(messages: AsyncIterator<TopicMessage, void>, count: number): Promise<string[]> {
  const texts: string[] = [];
  while (texts.length < count) texts.push(((await messages.next()).value as TopicMessage).text());
  return texts;
}

it("a subscription that gains and loses a room under load gets each message of its other room once, in order", async () => {
  const { client, allow } = await pageWith("load/stay");
  const messages = await client.subscribe("load/+");
  const sent = Array.from({ length: 300 }, (_, index) => String(index));
  const publishing = (async () => {
    for (const text of sent)
      await Promise.all([root.publish("load/other", text), root.publish("load/stay", text)]);
  })();
  const stayed: string[] = [];
  let isMember = false;
  let others = 0;
  for await (const message of messages) {
    if (message.topic === "load/other") {
      expect(isMember).toBe(true);
      others += 1;
      continue;
    }
    if (stayed.push(message.text()) === sent.length) break;
    if (stayed.length % 25 !== 0) continue;
    isMember = !isMember;
    await allow("load/stay", ...(isMember ? ["load/other"] : []));
  }
  await publishing;
  expect(stayed).toEqual(sent);
  expect(others).toBeGreaterThan(0);
});

it.each<[string, SubscribeOptions]>([
  ["live", {}],
  ["replay", { last: 5 }],
  ["earliest", { from: "earliest" }],
])("a %s subscription that has had no message yet misses none while it reconnects", async (name, options) => {
  const { client, allow } = await pageWith(`${name}/a`);
  const messages = await client.subscribe(`${name}/+`, options);
  await root.publish(`${name}/b`, "b");
  await allow(`${name}/a`, `${name}/b`);
  await root.publish(`${name}/a`, "a");
  expect(await next(messages, 2)).toEqual(["b", "a"]);
});

it("a new room starts after the last delivered message, and its retained message comes first if it was asked for", async () => {
  await root.publish("state/a", "retained a", { retain: true });
  await root.publish("state/b", "retained b", { retain: true });
  const { client, allow } = await pageWith("state/a");
  const plain = await client.subscribe("state/+");
  const withRetained = await client.subscribe("state/+", { retained: true });
  await root.publish("state/b", "too early");
  await root.publish("state/a", "a1");
  expect([await next(plain, 1), await next(withRetained, 2)]).toEqual([["a1"], ["retained a", "a1"]]);
  await allow("state/a", "state/b");
  await root.publish("state/b", "b1");
  expect(await next(plain, 1)).toEqual(["b1"]);
  expect(await next(withRetained, 3)).toEqual(["retained a", "retained b", "b1"]);
});

it("a presence list gains the people of a new room, and loses those of a room that was left", async () => {
  for (const room of ["a", "b"]) await root.publish(`online/${room}`, "here", { retain: true });
  const { client, allow } = await pageWith("online/a");
  const lists = client.presences("online/+");
  const nextTopics = async () => (await lists.next()).value?.map(({ topic }) => topic);
  expect(await nextTopics()).toEqual(["online/a"]);
  await allow("online/b");
  expect(await nextTopics()).toEqual(["online/b"]);
});

it("a subscription with a ticket function asks for a new ticket, and resumes with its topics", async () => {
  let topics = ["tickets/a"];
  const client = new Jangada(node.url);
  onTestFinished(() => client.close());
  const messages = await client.subscribe({ ticket: () => root.createTicket(topics) });
  topics = ["tickets/a", "tickets/b"];
  client.reauthenticate();
  for (const topic of topics) await root.publish(topic, topic);
  expect(await next(messages, 2)).toEqual(topics);
});

it("`followStream` misses nothing when it is reopened with a new token and its last event id", async () => {
  const received: string[] = [];
  const open = (token: string, lastEventId?: string) => {
    const stream = followStream(`${node.url}/stream?topic=follow/%2B&format=raw`, {
      headers: { authorization: `Bearer ${token}` },
      lastEventId,
      onMessage: ({ data }) => received.push(data),
    });
    onTestFinished(stream.close);
    return stream;
  };
  const first = open(await tokenFor("follow/a"));
  await expect.poll(() => first.lastEventId).not.toBe("");
  first.close();
  for (const room of ["a", "b"]) await root.publish(`follow/${room}`, room);
  open(await tokenFor("follow/a", "follow/b"), first.lastEventId);
  await expect.poll(() => received).toEqual(["a", "b"]);
});

it("with `waitForAccess`, a user without rooms gets no 403, and receives a room once a new token allows it", async () => {
  const { client, allow } = await pageWith();
  await expect(client.subscribe("rooms/#")).rejects.toMatchObject({ code: "not_authorized" });
  const messages = await client.subscribe("rooms/#", { waitForAccess: true, last: 10, retained: true });
  expect((await client.presences("rooms/#", { waitForAccess: true }).next()).value).toEqual([]);
  await root.publish("rooms/secret", "secret");
  await allow("rooms/a");
  await root.publish("rooms/a", "first");
  expect(await next(messages, 1)).toEqual(["first"]);

  // Leaving the last room does not end the subscription either.
  const pending = next(messages, 1);
  await allow();
  await root.publish("rooms/a", "after leaving");
  await allow("rooms/b");
  await root.publish("rooms/b", "second");
  expect(await pending).toEqual(["second"]);
});

it.each([1, 100])(
  "with `waitForAccess` and %i filters, a stored grant reaches a stream that could read nothing",
  async (count) => {
    const user = `new${count}`;
    const client = new Jangada(node.url, await admin.addUser(user));
    onTestFinished(() => client.close());
    const filters = Array.from({ length: count }, (_, index) => `${user}/${index}`);
    const messages = await client.subscribe(filters, { waitForAccess: true });
    await root.publish(`${user}/0`, "before the grant");
    await admin.grant(user, `${user}/0`);
    await root.publish(`${user}/0`, "after the grant");
    expect(await next(messages, 1)).toEqual(["after the grant"]);
  },
);

it("with `waitForAccess`, a client without credentials still gets a 401, so that its page can ask for a login", async () => {
  await admin.grant("@everyone", "public");
  const subscription = new Jangada(node.url).subscribe("rooms/#", { waitForAccess: true });
  await expect(subscription).rejects.toMatchObject({ code: "login_required" });
});
