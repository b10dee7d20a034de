/** Tests that unread HTTP responses use a limited amount of memory in total, and that further requests wait at that limit. */

import { IncomingMessage, ServerResponse } from "node:http";
import { Socket } from "node:net";
import { beforeEach, describe, expect, it } from "vitest";
import { BufferPool } from "../../../src/base/limits/buffer-pool.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { ResponseBudget } from "../../../src/protocols/http/response-budget.ts";
import { Transfer, type TransferQueue } from "../../../src/protocols/transfer-queue.ts";
import { buffersOf } from "../../support/buffers.ts";
import { HTTP_BUDGET_BYTES, HttpTestBroker, startHttpHost } from "../../support/http-host.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { parsedResponse, problemCodeIn, RawConnection } from "../../support/raw-http.ts";

const MIB = 1024 * 1024;
/** The timeout for transferring megabytes over sockets. */
const SOON = { timeout: 10_000 };

/** Creates a response on a socket. The tests only care about when it closes. */
function response(): ServerResponse {
  const answer = new ServerResponse(new IncomingMessage(new Socket()));
  answer.assignSocket(new Socket());
  return answer;
}

const isOverloaded = expect.objectContaining({ code: "overloaded" });

describe("the memory limit for unsent responses", () => {
  let clock: ManualClock;
  let budget: ResponseBudget;
  let transfers: TransferQueue;
  beforeEach(() => {
    clock = new ManualClock();
    ({ transfers } = buffersOf(clock, new BufferPool(100 * MIB)));
    budget = new ResponseBudget({ clock, transfers, userOf: () => "" });
  });

  /** Requests `mib` MiB for a response. When the memory is granted, `mib` is appended to `made`. Call `done` to finish the response. */
  function ask(mib: number, made: number[], answer = response()) {
    const { promise: gate, resolve: done } = Promise.withResolvers<void>();
    const outcome = budget.make(answer, mib * MIB, async () => {
      made.push(mib);
      await gate;
      return mib;
    });
    return { answer, outcome, done };
  }

  it("rejects a response that does not fit until another closes, but admits any response if it is the only one", () => {
    const [first, second] = [response(), response()];
    budget.count(first, 150 * MIB);
    expect(() => budget.count(second, 3 * MIB)).toThrow(isOverloaded);
    first.emit("close");
    budget.count(second, 60 * MIB);
    expect(transfers.bytes.response).toBe(60 * MIB);
  });

  it("never refuses a response that is within its estimate, or within its share", async () => {
    const { answer, outcome, done } = ask(30, []);
    done();
    await outcome;
    budget.count(response(), 100 * MIB);
    budget.count(response(), MIB);
    budget.count(answer, 20 * MIB);
    expect(transfers.bytes.response).toBe(121 * MIB);
  });

  it("does not count small responses, or those whose client has disconnected", () => {
    const gone = response();
    gone.destroy();
    budget.count(gone, 50 * MIB);
    budget.count(response(), 1_000);
    expect(transfers.bytes.response).toBe(0);
  });

  it("evicts the oldest response that has stalled for too long, to admit a new one", () => {
    const [old, newer, next] = [response(), response(), response()];
    budget.count(old, 60 * MIB);
    clock.advance(9_000);
    budget.count(newer, 40 * MIB);
    expect(() => budget.count(next, 50 * MIB)).toThrow("large responses");
    clock.advance(2_000);
    budget.count(next, 50 * MIB);
    expect([old.socket?.destroyed, newer.socket?.destroyed]).toEqual([true, false]);
    expect(transfers.bytes.response).toBe(90 * MIB);
    expect(() => budget.count(response(), 20 * MIB)).toThrow("large responses");
    old.emit("close");
    expect(transfers.bytes.response).toBe(90 * MIB);
  });

  it("admits waiting requests in order as capacity becomes free", async () => {
    const made: number[] = [];
    const first = ask(80, made);
    const second = ask(50, made);
    const third = ask(10, made);
    await expect.poll(() => made).toEqual([80]);
    expect(transfers.bytes.response).toBe(80 * MIB);
    first.done();
    expect(await first.outcome).toBe(80);
    clock.turn();
    clock.turn();
    await expect.poll(() => made).toEqual([80, 50, 10]);
    second.done();
    third.done();
    expect(await Promise.all([second.outcome, third.outcome])).toEqual([50, 10]);
    expect(transfers.bytes.response).toBe(0);
  });

  it("keeps a response's memory reserved until the response is built, even if its client disconnects", async () => {
    const { answer, outcome, done } = ask(80, []);
    answer.destroy();
    expect(transfers.bytes.response).toBe(80 * MIB);
    done();
    await outcome;
    expect(transfers.bytes.response).toBe(0);
  });

  it("rejects a request that has waited too long, and admits the later ones that fit", async () => {
    const made: number[] = [];
    budget.count(response(), 80 * MIB);
    const large = ask(30, made);
    clock.advance(1_000);
    const small = ask(20, made);
    clock.advance(9_000);
    await expect(large.outcome).rejects.toThrow(isOverloaded);
    clock.turn();
    await expect.poll(() => made).toEqual([20]);
    small.done();
    await small.outcome;
  });

  it("evicts a stalled response for a waiting request", async () => {
    const made: number[] = [];
    const old = response();
    budget.count(old, 80 * MIB);
    clock.advance(1_000);
    const { outcome, done } = ask(30, made);
    clock.advance(9_000);
    expect(made).toEqual([]);
    clock.advance(1_000);
    done();
    expect([await outcome, old.socket?.destroyed]).toEqual([30, true]);
  });

  it("admits a waiting request as soon as a stalled response times out", async () => {
    const made: number[] = [];
    budget.count(response(), 60 * MIB);
    clock.advance(1_000);
    budget.count(response(), 40 * MIB);
    clock.advance(8_000);
    const waiting = [ask(50, made), ask(45, made)];
    clock.advance(1_020);
    await expect.poll(() => made).toEqual([50]);
    clock.advance(1_020);
    await expect.poll(() => made).toEqual([50, 45]);
    clock.turn();
    expect(clock.nextTimerMs).toBe(null);
    for (const { done } of waiting) done();
    await Promise.all(waiting.map(({ outcome }) => outcome));
  });

  it("drops a waiting request whose client disconnects", async () => {
    const made: number[] = [];
    const standing = response();
    budget.count(standing, 100 * MIB);
    const { answer, outcome } = ask(30, made);
    answer.destroy();
    await expect(outcome).rejects.toThrow(isOverloaded);
    standing.emit("close");
    clock.advance(10_000);
    expect([made, transfers.bytes.response]).toEqual([[], 0]);
  });
});

/** A broker whose history pages are as large as a real node's, and which a test can delay. */
class RoomyBroker extends HttpTestBroker {
  /** The number of topic lookups. */
  lookUps = 0;
  /** History reads wait for this promise. */
  gate: Promise<void> = Promise.resolve();
  /** The size that every topic reports, or null for the real size. */
  topicBytes: number | null = null;

  constructor() {
    super();
    const get = this.topics.get.bind(this.topics);
    this.topics.get = (name) => {
      this.lookUps += 1;
      const topic = get(name);
      return topic === undefined || this.topicBytes === null ? topic : { ...topic, bytes: this.topicBytes };
    };
    this.messages.history = async (
      topic,
      after,
      limit,
      _through,
      _hasExpired,
      bytesMax = limits.historyBytesMax,
    ) => {
      await this.gate;
      const query = { topics: { ids: [topic.id] }, after, through: this.head };
      const page = this.store.readRecent({ ...query, messagesMax: limit, bytesMax });
      return page ?? { messages: [], next: after, trimmedThrough: 0 };
    };
  }

  /** Delays history reads until the returned function is called. */
  hold(): () => void {
    let open: () => void = () => undefined;
    this.gate = new Promise((resolve) => {
      open = resolve;
    });
    return open;
  }
}

async function fill(url: string): Promise<void> {
  for (let i = 0; i < 8; i += 1) await fetch(url, { method: "POST", body: Buffer.alloc(1_000_000, "x") });
}

it.each([1, 1_000])(
  "concurrent requests for pages of a large topic all succeed (limit=%i)",
  async (limit) => {
    const broker = new RoomyBroker();
    const host = await startHttpHost({}, broker);
    const url = `${host.url}/topics/large/messages`;
    await fetch(url, { method: "POST", body: "x" });
    broker.topicBytes = 10 * limits.historyBytesMax;
    broker.lookUps = 0;
    const open = broker.hold();
    const pages = Array.from({ length: 30 }, () => fetch(`${url}?limit=${limit}`));
    await expect.poll(() => broker.lookUps, SOON).toBe(30);
    open();
    expect(new Set((await Promise.all(pages)).map(({ status }) => status))).toEqual(new Set([200]));
    await host.close();
  },
);

it("clients that disconnect while the node reads their pages free the memory reserved for the responses", async () => {
  const broker = new RoomyBroker();
  const host = await startHttpHost({}, broker);
  const url = `${host.url}/topics/large/messages`;
  await fill(url);
  broker.lookUps = 0;
  const open = broker.hold();
  const raws: RawConnection[] = [];
  for (let i = 0; i < 8; i += 1) {
    const raw = await RawConnection.open(host.port);
    raws.push(raw.sendHead("GET /topics/large/messages?limit=1000 HTTP/1.1", "Host: x"));
  }
  await expect.poll(() => broker.lookUps, SOON).toBe(8);
  const before = host.httpServer.connectionsOpen;
  for (const raw of raws) raw.close();
  await expect.poll(() => host.httpServer.connectionsOpen, SOON).toBe(before - 8);
  open();
  const next = await fetch(url);
  expect([next.status, (await next.arrayBuffer()).byteLength > 8_000_000]).toEqual([200, true]);
  await host.close();
});

it("when unread responses reach the memory limit, a large request waits and gets a 503, while small ones succeed", async () => {
  const clock = new ManualClock();
  const broker = new RoomyBroker();
  // Only the timeouts wait for the test.
  clock.soon = systemClock.soon;
  const host = await startHttpHost({ clock, ...buffersOf(clock, new BufferPool(HTTP_BUDGET_BYTES)) }, broker);
  const url = `${host.url}/topics/large/messages`;
  await fill(url);
  const raws: RawConnection[] = [];
  const ask = async (): Promise<RawConnection> => {
    const raw = await RawConnection.open(host.port);
    raws.push(raw.sendHead("GET /topics/large/messages?limit=1000 HTTP/1.1", "Host: x", "Connection: close"));
    return raw;
  };
  const standing = Math.floor(HTTP_BUDGET_BYTES / limits.historyBytesMax) - 1;
  for (let i = 0; i < standing; i += 1) {
    const raw = await ask();
    await raw.until((text) => text !== "");
    raw.socket.pause();
  }
  const before = broker.lookUps;
  const late = await ask();
  await expect.poll(() => broker.lookUps, SOON).toBeGreaterThan(before);
  expect(late.text).toBe("");
  const isAnswered = (): boolean => {
    clock.advance(1_000);
    return late.text !== "";
  };
  await expect.poll(isAnswered, SOON).toBe(true);
  await late.closed();
  expect(problemCodeIn(late.text)).toBe("overloaded");
  expect((await fetch(`${host.url}/topics`)).status).toBe(200);
  for (const raw of raws) raw.close();
  await expect.poll(() => host.httpServer.connectionsOpen, SOON).toBeLessThan(standing);
  const next = await fetch(url);
  expect([next.status, (await next.arrayBuffer()).byteLength > 8_000_000]).toEqual([200, true]);
  await host.close();
});

it("a small page of a large topic does not wait for the memory that a full page would need", async () => {
  const broker = new RoomyBroker();
  const shared = buffersOf(systemClock, new BufferPool(HTTP_BUDGET_BYTES));
  const host = await startHttpHost(shared, broker);
  const url = `${host.url}/topics/door/messages`;
  for (const body of ["open", "closed"]) await fetch(url, { method: "POST", body });
  broker.topicBytes = 10 * limits.historyBytesMax;
  const upload = new Transfer("body", "cameras", { start: () => undefined, drop: () => undefined });
  shared.transfers.reserve(upload, HTTP_BUDGET_BYTES);
  expect(await (await fetch(`${url}?limit=50`)).json()).toMatchObject({
    messages: [{ payload: "open" }, { payload: "closed" }],
  });
  await host.close();
});

it("a response that is being sent is completed although the node stops", async () => {
  const host = await startHttpHost({}, new RoomyBroker());
  await fill(`${host.url}/topics/large/messages`);
  const raw = await RawConnection.open(host.port);
  raw.sendHead("GET /topics/large/messages?limit=1000 HTTP/1.1", "Host: x");
  await raw.until((text) => text !== "");
  raw.socket.pause();
  const closing = host.close();
  // Wait long enough for the server to check for idle connections.
  await new Promise((resolve) => setTimeout(resolve, 100));
  raw.socket.resume();
  const { headers, body } = parsedResponse(await raw.closed());
  expect([Number(headers["content-length"]) > 8_000_000, body.length]).toEqual([
    true,
    Number(headers["content-length"]),
  ]);
  await closing;
});
