/** Tests how the client batches publishes that have different idempotency keys or options, and which publishes it cannot batch. */
import { AsyncLocalStorage } from "node:async_hooks";
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished, vi } from "vitest";
import { Jangada, type TopicMessage } from "../../../clients/js/src/index.ts";
import { AdmissionControl } from "../../../src/replica/admission/admission.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Admin } from "./closed-node.ts";
import {
  connectTo,
  direct,
  freshJwt,
  type Network,
  numbers,
  outcomeOf,
  slowFirst,
} from "./controlled-network.ts";

let node: TestNode;
let topic = "";
let tests = 0;
beforeAll(async () => {
  node = await startTestNode({ payloadBytesMax: 1_024 });
});
beforeEach(() => {
  tests += 1;
  topic = `separate/${tests}`;
  vi.spyOn(console, "warn").mockReturnValue();
  return () => void vi.restoreAllMocks();
});
afterAll(() => node.close());

async function stored(): Promise<TopicMessage[]> {
  const messages: TopicMessage[] = [];
  for await (const message of new Jangada(node.url).history([topic])) messages.push(message);
  return messages;
}
const texts = async (): Promise<string[]> => (await stored()).map((message) => message.text());
const publishKeyed = (client: Jangada, count: number) =>
  Promise.all(numbers(count).map((n) => client.publish(topic, n, { idempotencyKey: n })));

/** Acts like a proxy that forwards only ordinary publishes. */
const withoutRecords: Network = async (deliver, _, url) =>
  url.pathname.endsWith("/records") ? new Response("", { status: 403 }) : deliver();

it("publishes with different idempotency keys and options are batched together, and stored in order", async () => {
  const { client, posts } = connectTo(node.url, slowFirst);
  const results = await Promise.all(
    numbers(100).map((text, n) =>
      client.publish(topic, text, {
        expiresSeconds: 3_600 * (n + 1),
        retain: n === 7,
        ...(n < 9 && { idempotencyKey: text }),
      }),
    ),
  );
  const messages = await stored();
  expect(results.map(({ id }) => id)).toEqual(messages.map(({ id }) => id));
  expect(messages.map((it) => `${Math.round((+it.expiresAt! - +it.publishedAt) / 3_600_000) - 1}`)).toEqual(
    numbers(100),
  );
  expect([(await client.retained(topic))?.text(), posts.length]).toEqual(["7", 2]);
});

it("an idempotency key prevents a duplicate whether its message is sent alone or in a batch", async () => {
  const { client, posts } = connectTo(node.url);
  const variants = [
    {},
    { retain: true, qos: 2, expiresSeconds: 600, end: false },
    { event: "é", end: true, contentType: " text/plain; name=é%41" },
    { userProperties: [["a,=", "é %"]], responseTopic: "re/é", correlationData: new Uint8Array([255]) },
  ] as const;
  const publishAll = (ordered: boolean) =>
    Promise.all(
      variants.map((it, n) =>
        client.publish(topic, "x", { ...it, ordered, idempotencyKey: ` é,%${n}\u00a0` }),
      ),
    );
  expect(await publishAll(true)).toEqual(await publishAll(false));
  expect([posts.length, (await stored()).length]).toEqual([5, 4]);
});

it("each publish in a batch gets its own result or error", async () => {
  const { client, posts } = connectTo(node.url);
  const calls = [
    client.publish(topic, 0, { idempotencyKey: "k" }),
    client.publish(topic, "other", { idempotencyKey: "k" }),
    client.publish(topic, "x".repeat(2_000)),
    client.publish(topic, "x", { expiresSeconds: -1 }),
    client.publish(topic, 1),
  ];
  expect(await Promise.all(calls.map(outcomeOf))).toEqual([
    "ok",
    "idempotency_conflict",
    "payload_too_large",
    "invalid_request",
    "ok",
  ]);
  expect([posts.length, await texts()]).toEqual([1, numbers(2)]);
});

it.each([
  ["overloaded", 0, [5, 5]],
  ["overloaded", 2, [5, 3]],
  ["shutting_down", 2, [5, 5]],
] as const)(
  "messages stay in order when the node reports %s for line %i of a batch",
  async (code, line, sizes) => {
    const { client, posts } = connectTo(node.url);
    const { reserve } = AdmissionControl.prototype;
    let publishes = 0;
    vi.spyOn(AdmissionControl.prototype, "reserve").mockImplementation(function (
      this: AdmissionControl,
      command,
      identity,
    ) {
      if (command.kind === "publish" && publishes++ === line) return { kind: "failed", code };
      return reserve.call(this, command, identity);
    });
    await publishKeyed(client, 5);
    expect([posts.map(({ lines }) => lines), await texts()]).toEqual([sizes, numbers(5)]);
  },
);

it("a batch that is already stored is not stored again when its retry meets a proxy that refuses batches", async () => {
  const { client } = connectTo(node.url, (deliver, nth, url) =>
    nth === 0 ? deliver().then(() => Promise.reject()) : withoutRecords(deliver, nth, url),
  );
  await Promise.all(numbers(5).map((n) => client.publish(topic, n, { retain: n === "4" })));
  expect(await texts()).toEqual(numbers(5));
});

it("a failed publish does not use up its idempotency key, so the caller can retry with that key", async () => {
  const { client } = connectTo(node.url, (deliver, nth) => (nth === 0 ? Promise.reject() : deliver()));
  await outcomeOf(client.publish(topic, 1, { idempotencyKey: "k", timeoutMs: 0 }));
  await client.publish(topic, 0);
  await client.publish(topic, 1, { idempotencyKey: "k" });
  expect(await texts()).toEqual(numbers(2));
});

it("behind a proxy that refuses batches, publishes are stored in order, also one with large headers", async () => {
  const { client } = connectTo(node.url, withoutRecords, { token: "token" });
  await publishKeyed(client, 20);
  await client.publish(topic, "20", { userProperties: [["large", "x".repeat(5_000)]] });
  expect(await texts()).toEqual(numbers(21));
});

const user = new AsyncLocalStorage<string>();

it.each([
  ["a custom fetch", direct, {}],
  ["changing tokens", direct, { token: () => freshJwt({ sub: "ana" }) }],
])(
  "with %s, the client cannot batch, so it sends 200 publishes one at a time, each in its own async context",
  async (_, network, options) => {
    let open = 0;
    let openMax = 0;
    const callers = new Set<unknown>();
    const counting: Network = (...request) => {
      callers.add(user.getStore());
      openMax = Math.max(openMax, ++open);
      return network(...request).finally(() => open--);
    };
    const { client } = connectTo(node.url, counting, options);
    const sent = numbers(200);
    await Promise.all(sent.map((n) => user.run(n, () => client.publish(topic, n, { idempotencyKey: n }))));
    expect([openMax, callers.size, await texts()]).toEqual([1, sent.length, sent]);
  },
);

it("200 patches, batches and transactions that are not awaited are stored in call order", async () => {
  const { client } = connectTo(node.url, slowFirst);
  const write = [
    (n: number) => client.patch(topic, { n }),
    (n: number) => client.publishBatch(topic, [{ n }]),
    (n: number) => client.transaction({ publish: [{ topic, payload: { n } }] }),
    (n: number) => client.patch(topic, { n }),
  ];
  await Promise.all(numbers(200).map((_, n) => write[n % write.length]!(n)));
  expect(await texts()).toEqual(numbers(200).map((n) => `{"n":${n}}`));
});

it("a user property of 20 KB is stored whether its publish is alone, unordered or in a burst", async () => {
  const { client } = connectTo(node.url);
  const options = { userProperties: [["note", "n".repeat(20_000)]] } as const;
  await client.publish(topic, 0, options);
  await client.publish(topic, 1, { ...options, ordered: false, idempotencyKey: topic });
  await client.publish(topic, 1, { ...options, idempotencyKey: topic });
  await Promise.all([2, 3, 4].map((n) => client.publish(topic, n, options)));
  const stored = [];
  for await (const message of client.history(topic)) stored.push([message.text(), message.userProperties]);
  expect(stored).toEqual(numbers(5).map((n) => [n, options.userProperties]));
});

it("the user's permissions and rate limit apply to each message of a batch", async () => {
  const closed = await startTestNode();
  onTestFinished(() => closed.close());
  const admin = await Admin.close(closed.url);
  const { client, posts } = connectTo(closed.url, direct, await admin.addUser("ana", topic));
  const other = new Jangada(closed.url, admin.account);
  await other.limits.set("ana", { publishesPerSecond: 100 });
  const results = [...(await publishKeyed(other, 2)), ...(await publishKeyed(client, 120))];
  expect([new Set(results.map(({ id }) => id)).size, posts.map(({ lines }) => lines)]).toEqual([
    122,
    [16, 100, 4],
  ]);
  topic = "forbidden";
  expect(await outcomeOf(publishKeyed(client, 2))).toBe("not_authorized");
});

it("the records route with separate=true refuses unsupported options and invalid lines", async () => {
  const post = async (lines: readonly unknown[], query = "", headers = {}) => {
    const body = lines.map((line) => JSON.stringify(line)).join("\n");
    const url = `${node.url}/topic/records?topic=${topic}&separate=true${query}`;
    return JSON.parse(await (await fetch(url, { method: "POST", body, headers })).text());
  };
  const message = { payload: "x" };
  const invalid = { code: "invalid_request" };
  expect(await post([{ message }], "&delay=5")).toMatchObject(invalid);
  expect(await post([{ message }], "", { "idempotency-key": "k" })).toMatchObject(invalid);
  expect(await post(Array(1_001).fill({ message }))).toMatchObject({ code: "batch_too_large" });
  const bad = [
    null,
    message,
    { message, é: 1 },
    { message, qos: {} },
    { message, idempotencyKey: "\nk" },
    { message, idempotencyKey: "" },
    { message: { ...message, ifVersion: null } },
  ];
  const { results } = await post([...bad, { message, retain: true, expires: 600, qos: null }]);
  expect(results).toMatchObject([...bad.map(() => invalid), { topic }]);
  expect(await texts()).toEqual(["x"]);
});
