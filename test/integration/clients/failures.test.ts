/** Tests how the client handles nodes that die, hang or refuse, and servers that are not nodes. */
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { type ConnectionState, Jangada } from "../../../clients/js/src/index.ts";
import { freePort } from "../../../load/lib/support.ts";
import { TcpProxy } from "../../../load/lib/tcp-proxy.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import { answer, hangUp, playNode, saysNothing, stream } from "./played-node.ts";
import { read } from "./reading.ts";

const PUBLISHED = { topic: "t", id: "1-0-a", offset: 0, timestamp: 1 };
const committed = answer(201, PUBLISHED);
const refused = (status: number, code: string, headers = {}) =>
  answer(status, { code, detail: code }, headers);

/** With `Math.random` fixed at 0, the client starts with the first node and retries without delay. */
beforeEach(() => {
  vi.spyOn(Math, "random").mockReturnValue(0);
});
afterEach(() => {
  vi.restoreAllMocks();
  vi.useRealTimers();
});

describe("a publish", () => {
  it.each([
    ["hangs up", hangUp],
    ["has no leader", refused(503, "no_leader", { "retry-after": "1" })],
    ["is behind a gateway that returns 502", answer(502, "<html>")],
    ["reports outcome_unknown", refused(504, "outcome_unknown")],
  ])("fails over with the same idempotency key when the node %s", async (_, deed) => {
    const keys: unknown[] = [];
    const noting = (then: typeof deed): typeof deed => {
      return (request, response) => {
        keys.push(request.headers["idempotency-key"]);
        then(request, response);
      };
    };
    const [first, second] = [await playNode(noting(deed)), await playNode(noting(committed))];
    const client = new Jangada([first.url, second.url]);
    expect(await client.publish("t", "x")).toEqual(PUBLISHED);
    expect(keys).toEqual([expect.stringMatching(/./), keys[0]]);
    // Later publishes stay with the second node.
    await client.publish("t", "y");
    expect([first.asked.length, second.asked.length]).toEqual([1, 2]);
  });

  it("fails over when a node accepts the connection but never responds", async () => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    const [first, second] = [await playNode(saysNothing), await playNode(committed)];
    const publishing = new Jangada([first.url, second.url]).publish("t", "x");
    await until(() => first.asked.length === 1);
    await vi.advanceTimersByTimeAsync(12_001);
    expect(await publishing).toEqual(PUBLISHED);
  });

  it("waits for Retry-After when there is only one node", async () => {
    const node = await playNode(refused(503, "overloaded", { "retry-after": "1" }), committed);
    const begunMs = performance.now();
    await new Jangada(node.url).publish("t", "x");
    expect(performance.now() - begunMs).toBeGreaterThan(990);
  });

  it("that times out after a lost response is marked as possibly stored (mayBeDone), even if its last attempt was refused", async () => {
    const node = await playNode(hangUp, refused(503, "no_leader", { "retry-after": "30" }));
    const publishing = new Jangada(node.url).publish("t", "x", { timeoutMs: 5_000 });
    await expect(publishing).rejects.toMatchObject({ code: "no_leader", status: 503, mayBeDone: true });
    expect(node.asked).toHaveLength(2);
  });

  it("that never connected is marked as certainly not stored (mayBeDone is false)", async () => {
    const nobody = `http://127.0.0.1:${await freePort()}`;
    const publishing = new Jangada(nobody).publish("t", "x", { timeoutMs: 0 });
    await expect(publishing).rejects.toMatchObject({ code: "unreachable", mayBeDone: false });
  });

  it("is not retried after a permanent refusal", async () => {
    const node = await playNode(refused(413, "payload_too_large"));
    const publishing = new Jangada(node.url).publish("t", "x");
    await expect(publishing).rejects.toMatchObject({ code: "payload_too_large", mayBeDone: false });
    expect(node.asked).toHaveLength(1);
  });

  it("can be aborted between retries", async () => {
    const node = await playNode(refused(503, "no_leader", { "retry-after": "30" }));
    const ending = new AbortController();
    const publishing = new Jangada(node.url).publish("t", "x", { signal: ending.signal });
    setTimeout(() => ending.abort(new Error("enough")), 50);
    await expect(publishing).rejects.toThrow("enough");
  });

  it.each([
    ["an HTML page", "<!doctype html>"],
    ["another program's JSON", '{"ok":true}'],
    ["nothing", ""],
  ])("fails with bad_answer when a 200 response contains %s", async (_, body) => {
    const node = await playNode(answer(200, body));
    await expect(new Jangada(node.url).publish("t", "x")).rejects.toMatchObject({ code: "bad_answer" });
  });
});

describe("after a lost response", () => {
  const topic = {
    name: "t",
    messages: 0,
    bytes: 0,
    nextOffset: 0,
    newestId: null,
    createdAt: 1,
    retention: { ageMs: 60_000 },
  };

  it("topics.create succeeds if the retry finds the topic with the requested retention", async () => {
    const node = await playNode(hangUp, refused(409, "topic_exists"), answer(200, topic));
    expect(await new Jangada(node.url).topics.create("t", { ageMs: 60_000 })).toEqual(topic);
  });

  it.each([{}, { ageMs: 1 }, { ageMs: 60_000, bytes: 1 }])(
    "topics.create with the retention %j fails if the retry finds a topic with a different one",
    async (retention) => {
      const node = await playNode(hangUp, refused(409, "topic_exists"), answer(200, topic));
      const making = new Jangada(node.url).topics.create("t", retention);
      await expect(making).rejects.toMatchObject({ code: "topic_exists" });
    },
  );

  it("topics.delete succeeds if the retry finds that the topic is gone", async () => {
    const node = await playNode(hangUp, refused(404, "topic_not_found"));
    expect(await new Jangada(node.url).topics.delete("t")).toBeUndefined();
  });
});

it("a slow response does not time out while its bytes keep arriving", async () => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  const record = { id: "1", topic: "t", offset: 0, timestamp: 1, payload: "olá" };
  const parts = Buffer.from(JSON.stringify({ messages: [record], next: null }));
  const sent: (() => void)[] = [];
  const node = await playNode((_, response) => {
    // One of the parts ends in the middle of a character.
    for (const part of [parts.subarray(0, -15), parts.subarray(-15, -5), parts.subarray(-5)]) {
      sent.push(() => response.write(part));
    }
    sent.push(() => response.end());
    response.writeHead(200).flushHeaders();
  });
  const reading = read(new Jangada(node.url).history("t"));
  await until(() => sent.length === 4);
  for (const send of sent) {
    send();
    for (let turn = 0; turn < 10; turn += 1) await new Promise((resolve) => setImmediate(resolve));
    await vi.advanceTimersByTimeAsync(5_000);
  }
  expect((await reading).map((message) => message.text())).toEqual(["olá"]);
  expect(node.asked).toHaveLength(1);
});

it("every request carries the token, and a token function is called for each", async () => {
  const tokens: unknown[] = [];
  const node = await playNode((request, response) => {
    tokens.push(request.headers.authorization);
    committed(request, response);
  });
  let number = 0;
  const client = new Jangada(node.url, { token: () => `t${++number}` });
  await client.publish("t", "x");
  await client.publish("t", "x");
  await new Jangada(node.url, { token: "fixed" }).publish("t", "x");
  expect(tokens).toEqual(["Bearer t1", "Bearer t2", "Bearer fixed"]);
});

it("a token function that hangs does not block an abort", async () => {
  const node = await playNode(committed);
  const client = new Jangada(node.url, { token: () => new Promise<string>(() => undefined) });
  await expect(client.publish("t", "x", { signal: AbortSignal.timeout(50) })).rejects.toThrow("timeout");
  for await (const _ of client.subscribe("t", { signal: AbortSignal.timeout(50) })) expect.unreachable();
});

it("a token function that throws is retried, and its error becomes the cause of the final failure", async () => {
  const node = await playNode(committed);
  const cause = new Error("the login is gone");
  const token = vi.fn<() => string>().mockImplementationOnce(() => {
    throw cause;
  });
  const client = new Jangada(node.url, { token: token.mockReturnValue("t") });
  expect(await client.publish("t", "x")).toEqual(PUBLISHED);
  token.mockImplementation(() => {
    throw cause;
  });
  const publishing = client.publish("t", "x", { timeoutMs: 0 });
  await expect(publishing).rejects.toMatchObject({ code: "unreachable", cause, mayBeDone: false });
});

describe("a subscription", () => {
  const event = (number: number): string => {
    const record = { id: `${number}`, topic: "t", offset: number, timestamp: 1, payload: `p${number}` };
    return `id: ${number}\ndata: ${JSON.stringify(record)}\n\n`;
  };

  it("resumes at another address without loss or duplicates when its connection dies", async () => {
    vi.mocked(Math.random).mockRestore();
    const node = await startTestNode();
    const doors = new Map<string, TcpProxy>();
    for (let i = 0; i < 3; i += 1) {
      const door = await TcpProxy.to(`127.0.0.1:${node.httpPort}`);
      doors.set(`http://${door.authority}`, door);
    }
    try {
      const client = new Jangada([...doors.keys()]);
      const publisher = new Jangada(node.url);
      const open: string[] = [];
      const onConnection = (state: ConnectionState): void => {
        if (state.state === "open") open.push(state.node);
      };
      const texts: string[] = [];
      for (let i = 0; i < 300; i += 1) texts.push(`n${i}`);
      const reading = read(client.subscribe("moves", { onConnection }), texts.length);
      await expect.poll(() => open).toHaveLength(1);
      for (const [i, text] of texts.entries()) {
        await publisher.publish("moves", text);
        // Close two of the three proxies while the subscription is using them.
        if (i !== 100 && i !== 200) continue;
        // Wait for the reconnect, because its random delay may be longer than a hundred publishes take.
        await expect.poll(() => open).toHaveLength(i / 100);
        doors.get(open.at(-1) ?? "")?.close();
      }
      expect((await reading).map((message) => message.text())).toEqual(texts);
      expect(new Set(open).size).toBe(3);
    } finally {
      for (const door of doors.values()) door.close();
      await node.close();
    }
  });

  it("resumes after the last event id, also when the node ends the stream", async () => {
    const node = await playNode(stream(event(1) + event(2), "ends"), hangUp, stream(event(3)));
    const messages = await read(new Jangada(node.url).subscribe(["t", "u/#"]), 3);
    expect(messages.map(({ offset }) => offset)).toEqual([1, 2, 3]);
    expect(node.asked).toEqual([
      "/stream?topic=t&topic=u%2F%23&format=json",
      "/stream?topic=t&topic=u%2F%23&format=json&from=2",
      "/stream?topic=t&topic=u%2F%23&format=json&from=2",
    ]);
  });

  it("reconnects when a stream stops sending even keep-alive comments", async () => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
    const node = await playNode(stream(event(1)), stream(event(2)));
    const states: ConnectionState[] = [];
    const onConnection = (state: ConnectionState) => states.push(state);
    const reading = read(new Jangada(node.url).subscribe("t", { onConnection }), 2);
    await until(() => states.length === 1);
    await eventually(async () => {
      await vi.advanceTimersByTimeAsync(15_000);
      expect(states).toHaveLength(2);
    });
    await vi.advanceTimersByTimeAsync(1);
    expect((await reading).map(({ offset }) => offset)).toEqual([1, 2]);
    expect(states[1]).toMatchObject({ state: "lost", code: "no_answer", retryInMs: 0 });
  });

  it("continues after its token function fails once", async () => {
    const node = await playNode(stream(event(1), "ends"), stream(event(2)));
    const states: ConnectionState[] = [];
    const onConnection = (state: ConnectionState) => states.push(state);
    const token = vi
      .fn(async () => "t")
      .mockResolvedValueOnce("t")
      .mockRejectedValueOnce(new Error("no login now"));
    const messages = await read(new Jangada(node.url, { token }).subscribe("t", { onConnection }), 2);
    expect(messages.map(({ offset }) => offset)).toEqual([1, 2]);
    expect(states[2]).toMatchObject({
      state: "lost",
      code: "unreachable",
      reason: expect.stringMatching(/no login now/),
    });
  });

  it("reports a gap in order, between the messages around it", async () => {
    const gap = 'event: gap\nid: 7\ndata: {"after":"1","resumedAt":"7"}\n\n';
    const node = await playNode(stream(event(1) + gap + event(8)));
    const told: unknown[] = [];
    const onGap = (gap: unknown) => told.push(gap);
    for await (const { offset } of new Jangada(node.url).subscribe("t", { onGap })) {
      told.push(offset);
      if (offset === 8) break;
    }
    expect(told).toEqual([1, { after: "1", resumedAt: "7" }, 8]);
  });

  it("requests retained messages again on reconnect, until it has received them all", async () => {
    const retained = event(1).replace("id: 1\n", "");
    const node = await playNode(
      stream(`:\n\n${retained}`, "ends"),
      stream(`:\n\n${retained}:1\nid: 1\n\n`, "ends"),
      stream(event(2)),
    );
    const messages = await read(new Jangada(node.url).subscribe("t", { retained: true }), 3);
    expect(messages.map(({ offset, isRetained }) => [offset, isRetained])).toEqual([
      [1, true],
      [1, true],
      [2, false],
    ]);
    expect(node.asked.map((target) => target.includes("retained=true"))).toEqual([true, true, false]);
  });

  it("fails with bad_answer on an event that is not a message record", async () => {
    const node = await playNode(stream("data: tick\n\n"));
    const reading = read(new Jangada(node.url).subscribe("t"));
    await expect(reading).rejects.toMatchObject({ code: "bad_answer" });
  });
});
