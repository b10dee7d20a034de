/** Tests a back end that publishes for many users through one client, each user with their own token. */
import { AsyncLocalStorage } from "node:async_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from "vitest";
import * as z from "zod";
import type { Jangada } from "../../../clients/js/src/index.ts";
import { seededRandom } from "../../../load/lib/support.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import {
  connectTo,
  type Deliver,
  direct,
  freshJwt,
  type Network,
  never,
  numbers,
  outcomeOf,
  slowFirst,
  textsAt,
} from "./controlled-network.ts";

let node: TestNode;
let topic = "";
let tests = 0;
beforeAll(async () => {
  node = await startTestNode();
});
beforeEach(() => {
  tests += 1;
  topic = `users/${tests}`;
  vi.spyOn(console, "warn").mockReturnValue();
  return () => void vi.restoreAllMocks();
});
afterAll(() => node.close());

const session = new AsyncLocalStorage<string>();
const name = (): string => session.getStore() ?? "";
const as = (user: string, call: () => Promise<unknown>): Promise<string> =>
  outcomeOf(session.run(user, call));
const texts = (): Promise<string[]> => textsAt(node.url, topic);
const expired = (): Promise<never> => Promise.reject(new Error("the session has expired"));
const hang = (): Promise<never> => new Promise(() => undefined);
const limited = async (): Promise<Response> =>
  Response.json({ code: "rate_limited" }, { status: 429, headers: { "retry-after": "30" } });
const forAna =
  (respond: Deliver): Network =>
  (deliver) =>
    name() === "ana" ? respond() : deliver();
/** A short timeout, so that a call that is wrongly queued behind a stuck one fails with `no_answer`. */
const BRIEF = { timeoutMs: 5_000 };

const writeInEveryWay = (client: Jangada): Promise<unknown> =>
  Promise.all([
    client.publish(topic, 0, BRIEF),
    client.publishBatch(topic, [1], BRIEF),
    client.publish(topic, 2, BRIEF),
    client.transaction({ publish: [{ topic, payload: 3 }] }, BRIEF),
    client.update(topic, () => 4, BRIEF),
    client.publish(topic, "later", { ...BRIEF, delay: "1h", key: "k" }),
  ]);

it.each<[string, Network, () => string | Promise<string>]>([
  ["token function throws", direct, expired],
  ["token function hangs", direct, hang],
  ["rate limit is exceeded", forAna(limited), name],
  ["request hangs", forAna(never), name],
  ["custom fetch throws", forAna(expired), name],
])("when one view's %s, another view's writes are stored in order", async (_, network, token) => {
  const { client } = connectTo(node.url, network, {});
  const ana = client.as(token);
  void as("ana", () => ana.publish(topic, "stuck"));
  void as("ana", () => ana.publish(topic, "stuck", { delay: "1h", key: "k" }));
  expect(await as("bia", () => writeInEveryWay(client.as("bia")))).toBe("ok");
  expect(await texts()).toEqual(numbers(5));
});

it("when one view's validator hangs, another view can publish", async () => {
  const { client } = connectTo(node.url, direct, {});
  void outcomeOf(client.as("ana").publish(topic, "stuck", { schema: z.string().refine(hang) }));
  expect(await outcomeOf(client.as("bia").publish(topic, 0, BRIEF))).toBe("ok");
});

describe.each([
  ["opaque tokens", name],
  ["a new JWT for each call", () => freshJwt({ sub: name(), nonce: crypto.randomUUID() })],
  ["JWTs without a subject", () => freshJwt({ email: name() })],
])("with %s", (_, token) => {
  it("twenty views have their requests in flight together", async () => {
    const { client, posts } = connectTo(node.url, never, { token });
    for (const user of numbers(20)) void as(user, () => client.as(token()).publish(topic, user));
    await expect.poll(() => posts.length, { timeout: BRIEF.timeoutMs }).toBe(20);
  });

  it("the users of one client share an order and no request, when fetching tokens and sending requests take random times", async () => {
    const random = seededRandom(1);
    const network: Network = (deliver) => sleep(random() * 20).then(deliver);
    const { client, posts } = connectTo(node.url, network, { token: () => sleep(random() * 20).then(token) });
    const users = ["a", "b", "c", "d", "e"];
    await Promise.all(
      numbers(10).flatMap((n) => users.map((user) => as(user, () => client.publish(topic, user + n)))),
    );
    expect(await texts()).toEqual(numbers(10).flatMap((n) => users.map((user) => user + n)));
    expect(posts).toHaveLength(50);
  });
});

it.each([
  ["JWT", () => freshJwt({ sub: "ana" })],
  ["opaque token", () => crypto.randomUUID()],
])("with a new %s for each call, messages keep their order and their own tokens", async (_, token) => {
  const { client, posts } = connectTo(node.url, slowFirst, { token });
  await Promise.all(numbers(5).map((n) => client.publish(topic, n)));
  expect([await texts(), new Set(posts.map((post) => post.token)).size]).toEqual([numbers(5), 5]);
});

it("when a client with one user gets a new token that is not a JWT, its messages are still stored in order", async () => {
  let token = "first";
  const { client, posts } = connectTo(node.url, (deliver, nth) => sleep(nth === 0 ? 200 : 0).then(deliver), {
    token: () => token,
  });
  const calls = [client.publish(topic, 0)];
  await until(() => posts.length === 1);
  for (token of ["second", "third"]) {
    calls.push(client.publish(topic, calls.length), client.publish(topic, calls.length + 1));
    await sleep(0);
  }
  await Promise.all(calls);
  expect(await texts()).toEqual(numbers(5));
});

it("when a failing token function recovers, a new publish is stored after the publishes that were waiting for a token", async () => {
  const token = vi.fn<() => Promise<string>>(expired);
  const { client } = connectTo(node.url, direct, { token });
  const calls = numbers(5).map((n) => client.publish(topic, n));
  await until(() => token.mock.calls.length >= 8);
  token.mockResolvedValue("ana");
  await Promise.all([...calls, client.publish(topic, 5)]);
  expect(await texts()).toEqual(numbers(6));
});

it("a publish that never gets a token fails with the function's error", async () => {
  const { client } = connectTo(node.url, direct, { token: expired });
  await expect(client.publish(topic, 0, { timeoutMs: 50 })).rejects.toMatchObject({
    code: "unreachable",
    message: expect.stringContaining("the session has expired"),
    mayBeDone: false,
  });
});

it("one user's rate limit does not shrink another user's batches", async () => {
  const network: Network = async (deliver) => {
    const body = (await (await deliver()).json()) as object;
    return Response.json({ ...body, rateLimit: { publishesPerSecond: 2, bytesPerSecond: 0 } });
  };
  const { client, posts } = connectTo(node.url, network, { token: name });
  for (const user of ["ana", "bia"])
    await Promise.all(numbers(10).map((n) => as(user, () => client.publish(topic, n))));
  expect(posts.map(({ lines }) => lines)).toEqual([10, 10]);
});

it("when a request hangs, close repeats it together with the publishes behind it", async () => {
  const { client, posts } = connectTo(node.url, (deliver, nth) => (nth === 0 ? never() : deliver()));
  const calls = [client.publish(topic, 0)];
  await until(() => posts.length === 1);
  calls.push(client.publish(topic, 1), client.publish(topic, 2, { ordered: true }));
  await client.close({ timeoutMs: 10 });
  await Promise.all(calls);
  expect([posts.map(({ lines }) => lines), await texts()]).toEqual([[1, 3], numbers(3)]);
});

it("when a request keeps hanging, close still sends the writes behind it, unless they have ordered: true", async () => {
  const network: Network = (deliver, _, url) => (url.pathname.endsWith("transactions") ? never() : deliver());
  const { client, posts } = connectTo(node.url, network);
  void outcomeOf(client.transaction({ publish: [{ topic, payload: "stuck" }] }));
  await until(() => posts.length === 1);
  for (const n of numbers(3)) void outcomeOf(client.publish(topic, n));
  const strict = outcomeOf(client.publish(topic, "strict", { ordered: true }));
  await client.close({ timeoutMs: 10 });
  expect([posts.map(({ lines }) => lines), await strict]).toEqual([[1, 1, 3], "client_closed"]);
  await expect.poll(texts).toEqual(numbers(3));
});
