/** Tests the overview's figures (rates, history, subscriber lag and rankings) with a manual clock. */
import * as fc from "fast-check";
import { expect, it, onTestFinished } from "vitest";
import { createMetrics } from "../../../src/base/runtime/metrics.ts";
import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import { Ranking } from "../../../src/protocols/http/routes/ranking.ts";
import { History } from "../../../src/services/overview/statistics/history.ts";
import { type ConnectionBacklog, Lags } from "../../../src/services/overview/statistics/lags.ts";
import { Meters, STEP_MS } from "../../../src/services/overview/statistics/meters.ts";
import { FakeBroker } from "../../support/fake-broker.ts";
import { startHttpHost } from "../../support/http-host.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const metrics = createMetrics();
const NO_BYTES = new Uint8Array(0);
const MESSAGE = {
  payload: NO_BYTES,
  properties: NO_BYTES,
  contentType: "",
  qos: 1,
  retain: false,
  expiresAtMs: 0,
} as const;

function publish(broker: FakeBroker, topic: string, count = 1): void {
  const rest = { autoCreate: true, idempotency: null, sessionNumber: 0, receipt: null };
  broker.performElsewhere("2", { kind: "publish", topic, messages: Array(count).fill(MESSAGE), ...rest });
}

function stage(isWide = false) {
  const clock = new ManualClock();
  const broker = new FakeBroker();
  const name = { id: "c", edge: "sse", user: "", address: "" } as const;
  let backlog: ConnectionBacklog;
  const meters = new Meters(clock);
  broker.brokers.onPublish = (messages) => meters.applied(messages);
  const lags = new Lags({
    clock,
    meters,
    store: broker.store,
    machine: () => broker.machine,
    selection: (filters) => (isWide ? { accepts: () => true } : broker.brokers.selection(filters)),
    clients: () => [{ ...name, meter: null, view: () => name, backlog: () => backlog }],
    connectionsAt: async () => null,
  });
  const lagOf = async (cursor: number, ...filters: string[]) => {
    backlog = { cursor, subscriptions: filters.map((filter) => ({ filter, qos: 1 })), unacknowledged: 0 };
    return [...(await lags.ofConnections()).values()][0];
  };
  const lagExcept = async (filter: string, ...except: string[]) => {
    backlog = { cursor: 0, subscriptions: [{ filter, qos: 1, within: [filter], except }], unacknowledged: 0 };
    return [...(await lags.ofConnections()).values()][0];
  };
  return { clock, broker, lagOf, lagExcept };
}

it("a subscriber's lag equals the number of matching messages, even if its filters overlap", () => {
  const topics = fc.array(fc.constantFrom("a", "a/b", "a/c", "d/b"), { minLength: 20, maxLength: 40 });
  const filters = fc.subarray(["#", "a/#", "+/b", "a", "none"]);
  const property = fc.property(
    topics,
    filters,
    fc.nat(30),
    fc.boolean(),
    async (all, asked, cursor, isWide) => {
      const { broker, lagOf } = stage(isWide);
      const unread = [...all, ...all]
        .slice(cursor)
        .filter((name) => asked.some((it) => filterMatches(it, name)));
      for (const topic of all) publish(broker, topic);
      await lagOf(cursor, ...asked);
      for (const topic of all) publish(broker, topic);
      expect((await lagOf(cursor, ...asked))?.lag ?? 0).toBe(unread.length);
    },
  );
  return fc.assert(property, { numRuns: 50 });
});

it("a subscriber's lag leaves out the topics that are denied to it", async () => {
  const { broker, lagExcept } = stage();
  publish(broker, "house/camera/1", 50);
  publish(broker, "house/light", 3);
  expect(await lagExcept("house/#", "house/camera/#")).toMatchObject({ lag: 3, lagExact: true });
});

it("lag over 1,500 topics is a close estimate, and is marked as inexact", async () => {
  const { broker, lagOf } = stage();
  for (let at = 0; at < 1_500; at += 1) publish(broker, `fleet/${at}`, at === 700 ? 500 : 1);
  publish(broker, "other", 500);
  const lag = await lagOf(0, "fleet/#");
  expect(lag?.lagExact).toBe(false);
  expect(Math.abs(Number(lag?.lag) - 1_999)).toBeLessThan(10);
});

it("the trend of a subscriber's lag is first estimated from message rates, and later from the change in lag", async () => {
  const { broker, clock, lagOf } = stage();
  publish(broker, "a", 100);
  expect(await lagOf(0, "a")).toEqual({ lag: 100, lagExact: true, lagTrend: 20 });
  clock.spend(10_000);
  expect(await lagOf(70, "a")).toEqual({ lag: 30, lagExact: true, lagTrend: -7 });
});

it("a publisher's message rate is averaged over two samples, and an idle publisher is dropped from the list", () => {
  const clock = new ManualClock();
  const meters = new Meters(clock);
  const rates = [100, 300, 0].map((count) => {
    const meter = meters.ofHttpPublisher("ana", "::1");
    meter.received(count, count);
    clock.spend(STEP_MS);
    const { messagesIn } = meters.rates(meter);
    meters.step();
    return messagesIn;
  });
  expect([rates, meters.clients.size, meters.httpPublishers.size]).toEqual([[20, 40, 30], 0, 0]);
});

it("the overview keeps one hour of data points, each with its own message rate and latency", async () => {
  const clock = new ManualClock();
  const history = new History({ metrics, clock, meters: new Meters(clock), clientCount: () => 3 });
  for (let step = 1; step <= 730; step += 1) {
    metrics.protocol("mqtt").messagesIn.inc(5 * step);
    metrics.publishSeconds.observe(step === 730 ? 0.15 : 0.001);
    clock.advance(STEP_MS);
    await history.step();
  }
  expect(history.since(0)).toHaveLength(720);
  const last = { messagesIn: 730, clients: 3, publishP50Ms: 150, diskP99Ms: null };
  expect(history.since(clock.nowMs() - STEP_MS)).toMatchObject([last]);
});

it("sorted pages neither repeat nor skip a row while the values change", async () => {
  const ranking = new Ranking(new ManualClock());
  const values = [3, 0, 9, 3, 0, 5, 1];
  const found: string[] = [];
  for (let cursor: string | null = ""; cursor !== null; values.reverse()) {
    const { rows, next } = await ranking.page({ limit: 2, cursor }, async (visit) => {
      for (const [at, value] of values.entries()) visit(`row\n${at}`, value);
    });
    found.push(...rows);
    cursor = next;
  }
  expect(found).toEqual([2, 5, 0, 3, 6, 1, 4].map((at) => `row\n${at}`));
});

it("deleting by prefix rejects an ambiguous request, reports a failure, and can delete 600 topics", async () => {
  const { broker, url, close } = await startHttpHost();
  onTestFinished(close);
  for (let at = 0; at < 600; at += 1) publish(broker, `a/${at}`);
  publish(broker, "ab");
  const remove = async (query: string) => (await fetch(`${url}/topics${query}`, { method: "DELETE" })).json();
  for (const query of ["", "/", "?prefix=", "?prefix=a&dryRun=true", "?prefix=a&preview", "?prefix=a/%23"])
    expect(await remove(query), query).toMatchObject({ code: "invalid_request" });
  broker.refusal = "no_leader";
  expect(await remove("?prefix=a/")).toMatchObject({ detail: expect.stringContaining("at least 0 of 600") });
  broker.refusal = null;
  expect(await remove("?prefix=a/")).toMatchObject({ topics: 600 });
  expect(broker.machine.topics.size).toBe(1);
});
