/** Tests that the client batches publishes and keeps them in order. The node is real, and each test controls the network. */
import { AsyncLocalStorage } from "node:async_hooks";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, beforeEach, expect, it, onTestFinished, vi } from "vitest";
import * as z from "zod";
import { type ClientOptions, Jangada, type TopicMessage } from "../../../clients/js/src/index.ts";
import { queueFull, WriteQueue } from "../../../clients/js/src/writes/write-queue.ts";
import { seededRandom } from "../../../load/lib/support.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import { Admin } from "./closed-node.ts";
import {
  connectTo,
  type Deliver,
  direct,
  type Network,
  never,
  numbers,
  outcomeOf,
  refuseConnection,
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
  topic = `order/${tests}`;
});
afterAll(() => node.close());

const connect = (network?: Network, options?: ClientOptions, origin = node.url) =>
  connectTo(origin, network, options);

async function stored(): Promise<TopicMessage[]> {
  const messages: TopicMessage[] = [];
  for await (const message of new Jangada(node.url).history([topic])) messages.push(message);
  return messages;
}
const texts = async (): Promise<string[]> => (await stored()).map((message) => message.text());

it("publishes that are not awaited are batched into few requests, and stored in call order", async () => {
  const { client, posts } = connect(slowFirst);
  const results = await Promise.all(numbers(200).map((n) => client.publish(topic, n, { end: n === "199" })));
  const messages = await stored();
  expect(await texts()).toEqual(numbers(200));
  expect(messages.findIndex(({ end }) => end)).toBe(199);
  expect(results).toEqual(
    messages.map(({ id, offset, publishedAt }) => ({ topic, id, offset, timestamp: +publishedAt })),
  );
  expect(posts.length).toBeLessThanOrEqual(3);
});

it("a single publish is sent immediately to the messages route, without waiting for a batch", async () => {
  const { client, posts } = connect();
  const sent = new Promise((resolve) => setImmediate(() => resolve(posts.length)));
  await client.publish(topic, "x");
  expect([await sent, posts[0]?.path]).toEqual([1, expect.stringMatching(/messages$/)]);
});

it("a message is stored identically whether the client sends it alone or in a batch", async () => {
  const { client, posts } = connect();
  const options = {
    retain: true,
    event: "é",
    contentType: "text/plain; name=é%41",
    userProperties: [
      ["a,=", "é %"],
      ["a,=", ""],
    ],
    responseTopic: "re/é",
    correlationData: new Uint8Array([0, 255]),
  } as const;
  const payloads = ["", "a\r\nb", new Uint8Array([255, 10]), { a: 1 }];
  for (const payload of payloads) await client.publish(topic, payload, options);
  await Promise.all(payloads.map((payload) => client.publish(topic, payload, options)));
  const ignored = { id: "", offset: 0, timestamp: 0, publishedAt: 0, version: "" };
  const records = (await stored()).map((it) => ({ ...it.toJSON(), ...ignored }));
  expect([records.slice(4), posts.length]).toEqual([records.slice(0, 4), 5]);
});

it.each([0, 0.1])(
  "publishes are stored in order and once, despite lost responses and late requests (retained ratio %d)",
  async (ratio) => {
    const random = seededRandom(1);
    const late: Deliver[] = [];
    const { client, posts } = connect(async (deliver, nth) => {
      if (nth === 0) await deliver();
      if (nth === 2 || nth === 4) late.push(deliver);
      return nth <= 4 && nth % 2 === 0 ? new Response("", { status: 504 }) : deliver();
    });
    await Promise.all(numbers(60).map((n) => client.publish(topic, n, { retain: random() < ratio })));
    for (const deliver of late) await deliver();
    expect(await texts()).toEqual(numbers(60));
    expect(new Set(posts.map(({ path }) => path[1])).size).toBe(2);
  },
);

it.each(["timed out", "was aborted"])(
  "a publish that %s is discarded if it reaches the node after a later publish",
  async (how) => {
    const abort = new AbortController();
    let late: Deliver = never;
    const { client } = connect(async (deliver, nth) => {
      if (nth > 0) return deliver();
      late = deliver;
      if (how === "was aborted") abort.abort();
      return new Response("", { status: 504 });
    });
    await expect(client.publish(topic, "old", { timeoutMs: 0, signal: abort.signal })).rejects.toThrow();
    await client.publish(topic, "new");
    await late();
    expect(await texts()).toEqual(["new"]);
  },
);

it("when a batch is stored but its response is lost, new calls with the same payloads are stored as new messages", async () => {
  const { client } = connect((deliver, nth) => deliver().then((it) => (nth === 0 ? Promise.reject() : it)));
  const publishTwo = () =>
    Promise.all(numbers(2).map((n) => outcomeOf(client.publish(topic, n, { timeoutMs: 0 }))));
  expect([...(await publishTwo()), ...(await publishTwo())]).toEqual([
    "unreachable",
    "unreachable",
    "ok",
    "ok",
  ]);
  expect(await texts()).toEqual(["0", "1", "0", "1"]);
});

it("an oversized, invalid or aborted message fails alone, and the rest of its batch is stored", async () => {
  const { client } = connect();
  const abort = new AbortController();
  const bad = [
    () => client.publish(topic, "x".repeat(2_000)),
    () => client.publish(topic, "x".repeat(1_000_000)),
    () => client.publish(topic, "x", { event: "gap" }),
    () => client.publish(topic, "x", { userProperties: [["jangada-if-version", "1"]] }),
    () => client.publish(topic, "x", { schema: z.string().min(2) }),
    () => client.publish(topic, "x", { signal: abort.signal }),
  ];
  const calls = bad.flatMap((call, nth) => [call(), client.publish(topic, nth)]).map(outcomeOf);
  abort.abort({ code: "aborted" });
  const codes = [
    "payload_too_large",
    "payload_too_large",
    "invalid_request",
    "invalid_request",
    "invalid_payload",
    "aborted",
  ];
  expect(await Promise.all(calls)).toEqual(codes.flatMap((code) => [code, "ok"]));
  expect(await texts()).toEqual(numbers(6));
});

it("when one publish in a batch is aborted, the client still retries the other one", async () => {
  const abort = new AbortController();
  const { client } = connect((deliver, nth) => {
    abort.abort({ code: "aborted" });
    return nth === 0 ? Promise.reject() : deliver();
  });
  const calls = [{ signal: abort.signal }, {}].map((it, n) => client.publish(topic, n, it));
  expect(await Promise.all(calls.map(outcomeOf))).toEqual(["aborted", "ok"]);
});

it("publishing still works through a proxy that blocks the batch route, /records", async () => {
  const { client } = connect(async (deliver, _, url) =>
    url.pathname.endsWith("records") ? new Response("", { status: 403 }) : deliver(),
  );
  await Promise.all(numbers(5).map((n) => client.publish(topic, n)));
  expect(await texts()).toEqual(numbers(5));
});

it("all publishing methods keep their call order, even with a slow schema and a slow token function", async () => {
  let tokens = 0;
  const { client } = connect(slowFirst, { token: () => sleep(tokens++ === 0 ? 20 : 0, "token") });
  const schema = z.number().refine(() => sleep(20, true));
  await Promise.all([
    client.publish(topic, 0, { schema }),
    client.publish(topic, new Blob(["1"])),
    client.publishBatch(topic, [2, 3], { schema }),
    client.publish(topic, 4, { idempotencyKey: "k" }),
    client.publish(topic, 4, { idempotencyKey: "k" }),
    client.transaction({
      publish: [
        { topic: "other", payload: "" },
        { topic, payload: 5 },
      ],
    }),
    client.reply({ responseTopic: topic } as TopicMessage, 6),
    client.publish(topic, 7, { retain: true, ifVersion: null }),
    client.clear(topic),
    client.patch(topic, { n: 8 }),
    client.update<{ n: number }>(topic, async (value) => {
      await client.publish(topic, "inside");
      return { n: (value?.n ?? 0) + 1 };
    }),
  ]);
  expect(await texts()).toEqual([...numbers(8), "", '{"n":8}', "inside", '{"n":9}']);
});

it("client.request is sent after earlier publishes, and later publishes do not wait for its reply", async () => {
  const { client } = connect(slowFirst);
  void client.publish(topic, 0);
  const request = outcomeOf(client.request(topic, 1, { reply: `${topic}/reply` }));
  await expect.poll(texts).toEqual(numbers(2));
  await client.publish(topic, "not held up by the open request");
  await client.publish(`${topic}/reply`, "");
  expect(await request).toBe("ok");
});

it("a job has an order of its own, which does not wait for the client's calls", async () => {
  const { client } = connect((deliver, nth, url) =>
    url.search.includes("retain") ? never() : sleep(Math.max(0, 60 - 10 * nth)).then(deliver),
  );
  await client.consumers.set("work", { filters: ["work"] });
  await client.publish("work", "");
  for await (const job of client.consume("work")) {
    expect(JSON.parse(JSON.stringify(job))).toMatchObject({ payload: "", attempt: 1 });
    void outcomeOf(client.publish(topic, "stuck", { retain: true }));
    await Promise.all([
      job.publish(topic, 0),
      job.publish(topic, 1),
      job.done({ publish: [{ topic, payload: 2 }] }),
    ]);
    break;
  }
  expect(await texts()).toEqual(numbers(3));
});

it("a delayed message can be cancelled even if its publish was not awaited", async () => {
  const { client } = connect(slowFirst);
  void client.publish(topic, "x", { delay: "1h", key: "k" });
  expect(await client.cancelDelayed(topic, "k")).toBe(true);
});

it("a publish that hangs on one topic does not block publishes to other topics", async () => {
  const { client, posts } = connect((deliver, nth) => (nth === 0 ? never() : deliver()));
  const sent = client.publish(topic, "sent").catch((error) => error);
  await until(() => posts.length === 1);
  const wait = (timeoutMs: number) =>
    Promise.all(
      [client.publish(topic, "x", { timeoutMs }), client.patch(topic, {}, { timeoutMs })].map((call) =>
        call.catch(({ code, mayBeDone }) => `${code} ${mayBeDone}`),
      ),
    );
  const brief = wait(0);
  const endless = wait(Number.POSITIVE_INFINITY);
  await client.publish("other", "x");
  await client.publish(topic, "unordered", { ordered: false });
  expect(await brief).toEqual(["no_answer false", "no_answer false"]);
  await client.close({ timeoutMs: 0 });
  expect(await endless).toEqual(["client_closed false", "client_closed false"]);
  expect(await sent).toMatchObject({ code: "client_closed", mayBeDone: true });
  expect(await texts()).toEqual(["unordered"]);
});

it("the client sends its queued messages before it closes", async () => {
  const { client } = connect(slowFirst);
  for (const n of numbers(50)) void client.publish(topic, n);
  await client.close({ timeoutMs: 60_000 });
  expect(await texts()).toEqual(numbers(50));
});

it("the client sizes its batches to fit the user's rate limit", async () => {
  const limited = await startTestNode();
  onTestFinished(() => limited.close());
  const admin = await Admin.close(limited.url);
  const { client, posts } = connect(direct, await admin.addUser("ana", topic), limited.url);
  await new Jangada(limited.url, admin.account).limits.set("ana", { publishesPerSecond: 100 });
  await Promise.all(numbers(150).map((n) => client.publish(topic, n)));
  const refused = await Promise.all(numbers(50).map((n) => outcomeOf(client.publish("forbidden", n))));
  expect(new Set(refused)).toEqual(new Set(["not_authorized"]));
  expect(posts.map(({ lines }) => lines)).toEqual([16, 100, 34, 50]);
});

it("the client batches only publishes that use the same token", async () => {
  const user = new AsyncLocalStorage<string>();
  const contexts: unknown[] = [];
  const network: Network = (deliver, nth) => {
    contexts.push(user.getStore());
    return nth === 1 ? refuseConnection() : deliver();
  };
  const { client, posts } = connect(network, { token: () => user.getStore() ?? "" });
  await Promise.all(
    ["ana", "ana", "bia", "bia"].map((name, n) => user.run(name, () => client.publish(topic, n))),
  );
  expect(posts.map(({ token, lines }) => `${token} ${lines}`)).toEqual(["ana 2", "bia 2", "bia 2"]);
  expect([contexts, (await texts()).sort()]).toEqual([["ana", "bia", "bia"], numbers(4)]);
});

it("the client does not batch publishes when a custom fetch may add different credentials to each", async () => {
  const user = new AsyncLocalStorage<string>();
  const contexts: unknown[] = [];
  const { client } = connect((deliver) => {
    contexts.push(user.getStore());
    return deliver();
  }, {});
  await Promise.all(["ana", "bia"].map((name) => user.run(name, () => client.publish(topic, name))));
  expect(contexts).toEqual(["ana", "bia"]);
});

it.each(["login", "logout"])("the client sends its queued writes before a %s", async (route) => {
  const { client, posts } = connect(slowFirst, {});
  vi.stubGlobal("location", new URL(node.url));
  onTestFinished(() => void vi.unstubAllGlobals());
  const calls = numbers(2).map((n) => client.publish(topic, n, { ordered: true }));
  await Promise.allSettled([...calls, route === "login" ? client.logIn("ana", "secret") : client.logOut()]);
  expect(posts.slice(0, 3).map(({ path }) => path.split("/").at(-1))).toEqual([
    "messages",
    "messages",
    route,
  ]);
});

it("calls with ordered: false are in flight together", async () => {
  const { client, posts } = connect(never);
  const unordered = { ordered: false };
  for (const n of numbers(2)) {
    void outcomeOf(client.publish(topic, n, unordered));
    void outcomeOf(client.publishBatch(topic, [n], unordered));
    void outcomeOf(client.transaction({ publish: [{ topic, payload: n }] }, unordered));
  }
  await expect.poll(() => posts.map(({ lines }) => lines)).toEqual([1, 1, 1, 1, 1, 1]);
});

it("a publish that passes default options explicitly is batched with one that omits them", async () => {
  const { client, posts } = connect();
  await Promise.all([client.publish(topic, 0), client.publish(topic, 1, { retain: false, qos: 1 })]);
  expect(posts).toHaveLength(1);
});

it("an aborted message is removed from its batch if the batch has not reached any node", async () => {
  const abort = new AbortController();
  const { client, posts } = connect((deliver, nth) => {
    abort.abort({ code: "aborted" });
    return nth === 0 ? refuseConnection() : deliver();
  });
  const calls = [{ signal: abort.signal }, {}].map((it, n) => outcomeOf(client.publish(topic, n, it)));
  expect([await Promise.all(calls), posts[0]?.lines, await texts()]).toEqual([["aborted", "ok"], 2, ["1"]]);
});

it("a publish that has timed out is left out when the rest of its batch is retried", async () => {
  const { client } = connect((deliver, nth) => (nth === 0 ? Promise.reject() : deliver()));
  const calls = [{ timeoutMs: 0 }, {}].map((it, n) => outcomeOf(client.publish(topic, n, it)));
  expect([await Promise.all(calls), await texts()]).toEqual([["unreachable", "ok"], ["1"]]);
});

it("after a 413 splits a batch, a publish that is still waiting for its turn times out", async () => {
  const { client } = connect(async (_, nth) => (nth === 0 ? new Response("", { status: 413 }) : never()));
  const calls = numbers(2).map((n) => outcomeOf(client.publish(topic, n, { timeoutMs: 0 })));
  expect(await calls[1]).toBe("no_answer");
});

it("when a batch is retried after a connection failure, only its oversized message fails", async () => {
  const { client } = connect((deliver, nth) => (nth === 0 ? Promise.reject() : deliver()));
  const calls = ["0", "x".repeat(2_000), "1"].map((payload) => outcomeOf(client.publish(topic, payload)));
  expect([await Promise.all(calls), await texts()]).toEqual([["ok", "payload_too_large", "ok"], numbers(2)]);
});

it("when the retry of an already stored batch gets a 413, the client does not store its messages again", async () => {
  const { client } = connect(async (deliver, nth) => {
    if (nth === 0) await deliver();
    return nth < 2 ? new Response("", { status: nth === 0 ? 502 : 413 }) : deliver();
  });
  const calls = numbers(3).map((n) => client.publish(topic, n).catch(({ mayBeDone }) => mayBeDone));
  expect(await Promise.all(calls)).toEqual([true, true, true]);
  await client.publish(topic, 3);
  expect(await texts()).toEqual(numbers(4));
});

it("client.request sends nothing if its timeout expires while it waits behind earlier publishes", async () => {
  const { client, posts } = connect(slowFirst);
  void client.publish(topic, 0);
  const request = client.request(topic, 1, { timeoutSeconds: 0.01 });
  await expect(request).rejects.toMatchObject({ code: "no_answer", mayBeDone: false });
  expect(posts).toHaveLength(1);
});

it("after a proxy blocks the batch route once, the client stops using that route for single messages", async () => {
  const { client, posts } = connect(async (deliver, nth, url) => {
    if (nth === 0) return Promise.reject();
    return url.pathname.endsWith("records") ? new Response("", { status: 405 }) : deliver();
  });
  for (const n of numbers(3)) await outcomeOf(client.publish(topic, n, { timeoutMs: 0 }));
  expect(posts.filter(({ path }) => path.endsWith("records"))).toHaveLength(1);
  expect(await texts()).toEqual(["1", "2"]);
});

it("a job is not acknowledged if its publish failed with queue_full", async () => {
  const { client } = connect();
  await client.consumers.set("full", { filters: ["full"] });
  await client.publish("full", "");
  for await (const job of client.consume("full")) {
    const reserve = vi.spyOn(WriteQueue.prototype, "reserve").mockImplementationOnce(() => {
      throw queueFull();
    });
    const calls = [job.publish(topic, 0), job.done()].map(outcomeOf);
    onTestFinished(() => reserve.mockRestore());
    expect(await Promise.all(calls)).toEqual(["queue_full", "queue_full"]);
    break;
  }
});
