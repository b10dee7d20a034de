/** Tests the lifecycle of jobs on a real node, over HTTP. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { RawConnection } from "../../support/raw-http.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Api, payloadsOf, receiptsOf } from "./api.ts";

let node: TestNode;
let api: Api;
beforeAll(async () => {
  node = await startTestNode();
  api = new Api(node.url);
});
afterAll(() => node.close());

describe("a job", () => {
  it("contains the message's record, goes to one worker, and is not redelivered once it is done", async () => {
    await api.add("life");
    await api.publish("life/a", 'a "text"\n', "second");
    const [record] = (await api.do("GET /topic/messages?topic=life/a")).messages;
    const pulled = await api.do("POST /consumers/life/pull");
    expect(pulled).toEqual({
      messages: [{ ...record, receipt: expect.any(String), attempt: 1 }],
      ackWaitSeconds: 30,
    });
    const second = await api.pull("life");
    expect(payloadsOf(second)).toEqual(["second"]);
    expect(await api.pull("life")).toEqual([]);
    expect(await api.show("life")).toMatchObject({ lag: 2, open: 2, done: 0 });
    const done = receiptsOf([...pulled.messages, ...second]);
    expect(await api.ack("life", { done })).toEqual([]);
    expect(await api.ack("life", { done })).toEqual(done);
    expect(await api.show("life")).toMatchObject({ lag: 0, open: 0, done: 2, lastError: null });
  });

  it("is redelivered when its lease expires, and the first receipt becomes stale", async () => {
    await api.add("lease", { ackWaitSeconds: 0.1 });
    await api.publish("lease/a", "1");
    const first = await api.pull("lease");
    await api.do("PATCH /consumers/lease", { ackWaitSeconds: 600 });
    const second = await api.pull("lease", "wait=20");
    expect(second[0]?.attempt).toBeGreaterThan(first[0]!.attempt);
    expect(second[0]?.id).toBe(first[0]?.id);
    expect(await api.ack("lease", { done: receiptsOf(first), extend: receiptsOf(second) })).toEqual(
      receiptsOf(first),
    );
    expect(await api.show("lease")).toMatchObject({
      open: 1,
      lastError: { message: expect.stringContaining("ackWait") },
    });
  });

  it("gets a new lease after `extend`", async () => {
    await api.add("extend", { ackWaitSeconds: 600 });
    await api.publish("extend/a", "kept", "extended");
    const [, extended] = await api.pull("extend");
    // The new lease is shorter than the old one, so that the test can see it expire.
    await api.do("PATCH /consumers/extend", { ackWaitSeconds: 0.1 });
    await api.ack("extend", { extend: [extended?.receipt] });
    await api.do("PATCH /consumers/extend", { ackWaitSeconds: 600 });
    expect(await api.pull("extend", "max=2&wait=20")).toMatchObject([{ payload: "extended", attempt: 2 }]);
  });

  it("is redelivered after the backoff, or after the delay that the worker asks for", async () => {
    await api.add("retry", { backoffSeconds: [600] });
    await api.publish("retry/a", "slow", "quick");
    const [slow, quick] = receiptsOf(await api.pull("retry"));
    await api.ack("retry", { retry: [slow, { receipt: quick, afterSeconds: 0.01, reason: "busy" }] });
    expect(await api.pull("retry", "max=2&wait=20")).toMatchObject([{ payload: "quick", attempt: 2 }]);
    expect(await api.show("retry")).toMatchObject({
      lag: 2,
      open: 1,
      retried: 2,
      lastError: { message: "busy" },
    });
  });

  it("becomes a dead letter after maxAttempts, and a redrive restores its id and topic", async () => {
    await api.add("fails", { maxAttempts: 2, backoffSeconds: [0] });
    const [id] = await api.publish("fails/a", "poison");
    for (const attempt of [1, 2]) {
      const jobs = await api.pull("fails");
      expect(jobs).toMatchObject([{ attempt }]);
      await api.ack("fails", { retry: [{ receipt: jobs[0]?.receipt, reason: "no\nluck" }] });
    }
    const { messages } = await api.do("GET /topic/messages?topic=$dead/fails");
    expect(payloadsOf(messages)).toEqual(["poison"]);
    expect(Object.fromEntries(messages[0].userProperties)).toMatchObject({
      "jangada-topic": "fails/a",
      "jangada-id": id,
      "jangada-attempts": "2",
      "jangada-reason": expect.stringMatching(/^no.+luck$/),
    });
    expect(await api.show("fails")).toMatchObject({ lag: 0, dead: 1 });
    expect(await api.do("POST /consumers/fails/redrive")).toEqual({ redriven: 1 });
    expect(await api.show("fails")).toMatchObject({ lag: 1, dead: 0 });
    expect(await api.drain("fails")).toMatchObject([{ id, topic: "fails/a", payload: "poison", attempt: 1 }]);
    expect(await api.do("POST /consumers/fails/redrive")).toEqual({ redriven: 0 });
    expect(await api.pull("fails")).toEqual([]);
  });

  it("is not delivered while an earlier job of its topic is open (order: topic), or while maxOpen jobs are open", async () => {
    await api.add("order", { order: "topic", maxOpen: 2 });
    for (const topic of "abc") await api.publish(`order/${topic}`, `${topic}1`, `${topic}2`);
    const first = await api.pull("order");
    expect(payloadsOf(first)).toEqual(["a1", "b1"]);
    await api.ack("order", {
      done: [first[0]?.receipt],
      retry: [{ receipt: first[1]?.receipt, afterSeconds: 600 }],
    });
    expect(payloadsOf(await api.drain("order"))).toEqual(["a2", "c1", "c2"]);
  });
});

describe("a consumer", () => {
  it("starts where its `from` setting says, and ignores `from` once the consumer exists", async () => {
    const [, second] = await api.publish("from/a", "1", "2", "3");
    for (const [from, expected] of [
      [undefined, []],
      ["earliest", ["1", "2", "3"]],
      [second, ["3"]],
    ] as const) {
      const name = `from-${from}`;
      const put = (body: object) => api.ask(`PUT /consumers/${name}`, { filters: ["from/#"], ...body });
      expect(await put({ from })).toMatchObject({ status: 201, json: { lag: expected.length } });
      expect(payloadsOf(await api.drain(name))).toEqual(expected);
      expect(await put({ from: "earliest" })).toMatchObject({ status: 200, json: { lag: 0 } });
    }
  });

  it("delivers nothing while it is paused, and continues from the position that `seek` sets", async () => {
    await api.add("seek");
    const [first] = await api.publish("seek/a", "1", "2");
    const patch = (body: object) => api.do("PATCH /consumers/seek", body);
    const open = await api.pull("seek", "max=1");
    expect(await patch({ paused: true })).toMatchObject({ paused: true, state: "paused", lag: 2 });
    expect(await api.add("seek")).toMatchObject({ paused: true });
    expect(await api.pull("seek")).toEqual([]);
    expect(await patch({ paused: false, seek: "latest" })).toMatchObject({ state: "active", lag: 0 });
    expect(await api.ack("seek", { done: receiptsOf(open) })).toEqual(receiptsOf(open));
    await patch({ seek: first });
    expect(payloadsOf(await api.drain("seek"))).toEqual(["2"]);
    await patch({ seek: "earliest" });
    expect(payloadsOf(await api.drain("seek"))).toEqual(["1", "2"]);
  });

  it("starts at a time, and moves to one", async () => {
    await api.publish("clock/a", "1");
    const [first] = (await api.do("GET /topic/messages?topic=clock/a")).messages;
    const at = first.timestamp + 1;
    await expect.poll(() => Date.now()).toBeGreaterThan(at + 20);
    await api.publish("clock/b", "2", "3");
    await api.add("dated", { filters: ["clock/#"], from: new Date(at).toISOString() });
    expect(payloadsOf(await api.drain("dated"))).toEqual(["2", "3"]);
    for (const [seek, expected] of [
      ["1d", ["1", "2", "3"]],
      [String(at), ["2", "3"]],
      [String(at - 1), ["1", "2", "3"]],
      [String(Date.now() + 30_000), []],
    ] as const) {
      await api.do("PATCH /consumers/dated", { seek });
      expect(payloadsOf(await api.drain("dated")), seek).toEqual(expected);
    }
  });

  it("keeps omitted settings on PATCH, and resets them to their defaults on PUT", async () => {
    const defaults = await api.add("settings");
    expect(defaults).toMatchObject({
      to: null,
      as: null,
      order: "none",
      maxOpen: 1_000,
      backoffSeconds: [1, 5, 30, 120],
    });
    const changes = [
      { order: "topic" },
      { maxOpen: 3 },
      { maxAttempts: 9 },
      { backoffSeconds: [0.5] },
      { filters: ["s"] },
    ];
    // The PATCH requests are concurrent, and none may undo another.
    await Promise.all(changes.map((change) => api.do("PATCH /consumers/settings", change)));
    expect(await api.show("settings")).toEqual(Object.assign({}, defaults, ...changes));
    expect(await api.add("settings")).toEqual(defaults);
  });

  it("gets the webhook defaults when `to` is set, and keeps its secret until `to` is removed", async () => {
    await api.add("turn");
    const patch = (body: object) => api.do("PATCH /consumers/turn", body);
    // No message matches this consumer, so the address is never called.
    const pushed = await patch({ to: `${node.url}/hook?token=1` });
    expect(pushed).toMatchObject({ order: "topic", maxOpen: 16, secret: expect.stringMatching(/^whsec_/) });
    for (const act of ["pull", "ack"])
      expect((await api.ask(`POST /consumers/turn/${act}`, {})).outcome).toBe("consumer_pushed");
    const again = await api.add("turn", { to: pushed.to, body: "payload" });
    expect([again.to, again.body, again.secret]).toEqual([pushed.to, "payload", undefined]);
    expect((await api.do("POST /consumers/turn/rotate")).secret).not.toBe(pushed.secret);
    expect(await patch({ to: null })).toMatchObject({
      to: null,
      body: "record",
      order: "none",
      maxOpen: 1_000,
    });
  });

  it("counts the exact lag of a large backlog, and accepts 10,000 receipts in one request", async () => {
    await api.add("many", { maxOpen: 10_000 });
    for (const topic of ["many/a", "other", "many/b"]) await api.publishMany(topic, 7_000);
    expect(await api.show("many")).toMatchObject({ lag: 14_000, lagExact: true });
    const receipts: string[] = [];
    while (receipts.length < 10_000)
      receipts.push(
        ...receiptsOf(await api.pull("many", `max=${Math.min(1_000, 10_000 - receipts.length)}`)),
      );
    const retry = receipts.map((receipt) => ({ receipt, afterSeconds: 600, reason: "r".repeat(500) }));
    expect(await api.ack("many", { retry })).toEqual([]);
    expect(await api.show("many")).toMatchObject({ lag: 14_000, open: 0, retried: 10_000 });
    await api.do("DELETE /consumers/many");
  });

  it("is listed in pages, oldest first", async () => {
    for (const name of ["page-z", "page-a", "page-m"]) await api.add(name);
    const names: string[] = [];
    for (let cursor = ""; cursor !== null;) {
      const page = await api.do(`GET /consumers?limit=2&cursor=${cursor}`);
      names.push(...page.consumers.map(({ name }: { name: string }) => name));
      cursor = page.next;
    }
    expect(names.filter((name) => name.startsWith("page-"))).toEqual(["page-z", "page-a", "page-m"]);
  });
});

describe("a long-polling pull", () => {
  it("returns with the first message, or empty when its wait expires", async () => {
    await api.add("wait");
    expect(await api.pull("wait", "wait=20ms")).toEqual([]);
    const pulled = api.pull("wait", "max=100&wait=300");
    await api.shows("wait", { waitingPulls: 1 });
    await api.publish("wait/a", "1");
    expect(payloadsOf(await pulled)).toEqual(["1"]);
  });

  it("is cancelled when its client disconnects, and leases no message", async () => {
    await api.add("left");
    const worker = await RawConnection.open(node.httpPort);
    worker.sendHead("POST /consumers/left/pull?wait=300 HTTP/1.1", "Host: localhost");
    await api.shows("left", { waitingPulls: 1 });
    worker.close();
    await api.shows("left", { waitingPulls: 0 });
    await api.publish("left/a", "1");
    expect(await api.pull("left")).toMatchObject([{ attempt: 1 }]);
  });

  it("fails with consumer_not_found when its consumer is deleted", async () => {
    await api.add("gone");
    const pulled = api.ask("POST /consumers/gone/pull?wait=300");
    await api.shows("gone", { waitingPulls: 1 });
    expect((await api.ask("DELETE /consumers/gone")).status).toBe(204);
    expect((await pulled).outcome).toBe("consumer_not_found");
  });

  it("returns empty when the node stops", async () => {
    const stopping = await startTestNode();
    const there = new Api(stopping.url);
    await there.add("jobs");
    const pulled = there.ask("POST /consumers/jobs/pull?wait=300");
    await there.shows("jobs", { waitingPulls: 1 });
    await stopping.close();
    const { json, headers } = await pulled;
    expect([json.messages, headers.get("connection")]).toEqual([[], "close"]);
  });
});

it("when a pull's response is not fully written, its jobs are released without using an attempt", async () => {
  await api.add("unread", { ackWaitSeconds: 600 });
  // As JSON these are 24 MB, which is more than the socket buffers hold.
  await api.publish("unread/a", ...Array<string>(4).fill("\u0001".repeat(1_000_000)));
  const worker = await RawConnection.open(node.httpPort);
  worker.socket.once("data", () => worker.close());
  worker.sendHead("POST /consumers/unread/pull?max=4 HTTP/1.1", "Host: localhost");
  expect(await worker.closed()).toMatch(/^HTTP\/1.1 200/);
  await api.shows("unread", { open: 0, lag: 4, retried: 0 });
  expect((await api.pull("unread", "max=1"))[0]?.attempt).toBe(1);
});

it("curl's default content type is accepted, and a misspelled parameter is reported in a header", async () => {
  const form = new Api(node.url, { "content-type": "application/x-www-form-urlencoded" });
  await form.add("curl");
  await form.publish("curl/a", "1");
  const { json, headers } = await form.ask("POST /consumers/curl/pull?limit=5&timeout=1", "");
  expect(headers.get("jangada-unknown-parameters")).toBe("limit; nearest=max, timeout; nearest=wait");
  expect(await form.ack("curl", { done: receiptsOf(json.messages), dead: null })).toEqual([]);
});
