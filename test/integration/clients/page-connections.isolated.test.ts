/** Tests that a page's subscriptions share one connection without disturbing each other, and that it notices sleep. */
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished, vi } from "vitest";
import { followStream } from "../../../clients/js/src/follow-stream.ts";
import { type ClientOptions, Jangada, type TopicMessage } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Admin } from "./closed-node.ts";
import { numbers } from "./controlled-network.ts";
import { type FakePage, fakePage } from "./fake-page.ts";
import { collect, read } from "./reading.ts";

const SOON = { timeout: 10_000 };
let node: TestNode;
let admin: Admin;
let backEnd: Jangada;
let page: FakePage;
let client: Jangada;
let root = "";
let tests = 0;
beforeAll(async () => {
  node = await startTestNode();
  admin = await Admin.close(node.url);
  backEnd = new Jangada(node.url, { ...admin.account, fetch });
});
beforeEach(() => {
  tests += 1;
  root = `page${tests}`;
  page = fakePage(node.url);
  client = connect(admin.account);
});
afterAll(() => node.close());

function connect(options: ClientOptions): Jangada {
  const own = new Jangada(node.url, options);
  onTestFinished(() => own.close({ timeoutMs: 0 }));
  return own;
}
const texts = ({ items }: { items: TopicMessage[] }): string[] => items.map((message) => message.text());

it("eight subscriptions work, and the page can still publish", async () => {
  const options = { timeoutMs: 5_000 };
  const all = await Promise.all(numbers(8).map((n) => client.subscribe(`${root}/${n}`, options)));
  await Promise.all(numbers(8).map((n) => client.publish(`${root}/${n}`, n, options)));
  const received = await Promise.all(all.map(async (it) => (await it.next()).value?.text()));
  expect([received, page.connections(), page.requests[0]]).toEqual([numbers(8), 1, "POST /streams"]);
});

it("each subscription keeps its own start and options, and fails alone", async () => {
  const topic = `${root}/a`;
  const { id } = await backEnd.publish(topic, "0");
  await backEnd.publish(topic, "1", { retain: true });
  await backEnd.publish(topic, "2", { end: true });
  const options = [
    { from: "earliest" },
    { from: id },
    { last: 1 },
    { retained: true },
    { from: id, until: "end" },
  ] as const;
  const readers = options.map((one) => collect(client.subscribe(topic, one)));
  const refused = collect(client.subscribe(topic, { from: "9-0-zzzz" }));
  const ended = read(client.subscribe(topic, { from: await backEnd.position(topic), until: "end" }));
  await expect
    .poll(() => readers.map(texts), SOON)
    .toEqual([["0", "1", "2"], ["1", "2"], ["2"], ["1"], ["1", "2"]]);
  expect([await ended, refused.failure]).toMatchObject([[], { code: "invalid_cursor", status: 400 }]);
});

it("adding and closing subscriptions neither repeats nor drops another one's messages, or its presence", async () => {
  const states: string[] = [];
  await backEnd.publish(`${root}/state`, "retained", { retain: true });
  const presence = collect(await backEnd.subscribe(`${root}-here`));
  const own = { retained: true, presence: `${root}-here`, grace: 0 };
  const steady = collect(
    await client.subscribe(`${root}/+`, { ...own, onConnection: ({ state }) => states.push(state) }),
  );
  for (const n of numbers(20)) {
    const [other] = await Promise.all([client.subscribe("other"), backEnd.publish(`${root}/a`, n)]);
    await other.close();
  }
  await expect.poll(() => texts(steady), SOON).toEqual(["retained", ...numbers(20)]);
  await expect.poll(page.connections, SOON).toBe(1);
  expect([states, presence.items.length]).toEqual([["open"], 1]);
});

it("a loop that reads nothing delays no other, stays present, and later gets every message", async () => {
  const slow = await client.subscribe(`${root}/a`, { presence: `${root}-here`, grace: 0 });
  const fast = collect(await client.subscribe(`${root}/a`));
  const sent = numbers(60).map((n) => n.padEnd(100_000));
  for (const text of sent) await backEnd.publish(`${root}/a`, text);
  await expect.poll(() => fast.items.length, SOON).toBe(sent.length);
  await expect.poll(() => admin.readersOf(`${root}/a`), SOON).toEqual(["root"]);
  expect(await backEnd.retained(`${root}-here`)).toBeDefined();
  expect((await read(slow, sent.length)).map((message) => message.text().trim())).toEqual(numbers(60));
});

it("the shared connection counts once in the user's quota", async () => {
  const account = await admin.addUser(root, `${root}/#`);
  await backEnd.limits.set(root, { connections: 1 });
  const own = connect(account);
  await Promise.all(numbers(3).map((n) => own.subscribe(`${root}/${n}`, { timeoutMs: 5_000 })));
  await expect(own.subscribe("other")).rejects.toMatchObject({ code: "not_authorized" });
});

it("subscriptions use their own connections if a proxy blocks the shared route", async () => {
  const blocking = connect({
    ...admin.account,
    fetch: async (url, init) =>
      url.pathname === "/streams" ? new Response("", { status: 404 }) : fetch(url, init),
  });
  const both = await Promise.all([blocking.subscribe(root), blocking.subscribe(root)]);
  await backEnd.publish(root, "a");
  expect(await Promise.all(both.map(async (it) => (await it.next()).value?.text()))).toEqual(["a", "a"]);
});

it.each(["resume", "visibilitychange", "focus"])(
  "both readers reconnect after sleep, at the event %s",
  async (type) => {
    const subscribed = collect(await client.subscribe(root));
    const followed: string[] = [];
    const onConnection = vi.fn();
    const { url } = await backEnd.createTicket(root);
    const stream = followStream(url, {
      onConnection,
      onMessage: ({ data }) => followed.push(JSON.parse(data).payload),
    });
    onTestFinished(stream.close);
    await expect.poll(() => stream.lastEventId, SOON).not.toBe("");
    page.silence();
    await backEnd.publish(root, "meanwhile");
    // The wall clock jumps only during the event, because the node runs in this process too.
    const now = vi.spyOn(Date, "now").mockReturnValue(Date.now() + 3_600_000);
    page.dispatch(type);
    now.mockRestore();
    await expect.poll(() => [texts(subscribed), followed], SOON).toEqual([["meanwhile"], ["meanwhile"]]);
  },
);
