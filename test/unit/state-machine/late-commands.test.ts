/** Tests commands that arrive after their deadline or from a closed connection. The state is reloaded after every step. */
import { beforeEach, expect, it } from "vitest";
import type { Command, Envelope } from "../../../src/state-machine/command.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { started } from "../consumers/script.ts";
import type { Driver } from "./driver.ts";
import { close, open, TICK, willOf } from "./session-script.ts";

let driver: Driver;

beforeEach(() => {
  driver = started();
});

function step(origin: string, command: Command, header: Partial<Envelope> = {}): string {
  const { machine, timeMs } = driver;
  const sequence = machine.origins.lastOf(origin).sequence + 1;
  const result = driver.applyEnvelope({
    origin,
    incarnation: 1,
    sequence,
    timeMs,
    commands: [command],
    ...header,
  }).results[0]!;
  driver.checkpoint();
  driver.restart();
  expect(driver.machine.stateHash()).toBe(machine.stateHash());
  return result.kind === "failed" ? result.code : result.kind;
}

const publishBy = (epoch: number, topic = "door") => publishOf(topic, "x", { sessionNumber: 1, epoch });
const within = (ms: number, follows = false) => ({ deadline: { atMs: driver.timeMs + ms, follows } });
const endedConnections = () => driver.records().filter(({ key }) => key.startsWith("l/"));

it("a batch of commands that misses its deadline fails, as do the batches that depend on it, but a disconnect still applies", () => {
  step("a", open("c"));
  expect(step("a", publishBy(1), within(0))).toBe("published");
  expect(step("a", publishBy(1), within(-1))).toBe("no_leader");
  expect(step("a", publishBy(1), within(5_000, true))).toBe("no_leader");
  expect(step("a", close(1, 1), within(5_000, true))).toBe("done");
  expect(step("a", open("c"), within(5_000))).toBe("opened");
  expect(step("a", publishBy(2), within(5_000, true))).toBe("published");
});

it("after a session takeover, the old connection's publishes are accepted until a newer connection publishes", () => {
  step("a", open("c", { will: willOf("status") }));
  for (const node of ["b", "a"]) step(node, open("c"));
  expect(step("a", publishBy(1, "status"))).toBe("session_displaced");
  const outcomes = [1, 2, 1, 2, 3, 2].map((epoch) => step(epoch === 2 ? "b" : "a", publishBy(epoch)));
  expect(outcomes.map((outcome) => outcome === "published")).toEqual([true, true, false, true, true, false]);
  expect(endedConnections()).toEqual([]);
});

it.each([
  [12, ["a", "b"], ["b"], "session_displaced"],
  [11, [], [], "published"],
])(
  "in cluster version %i, the processes of old connections are %j, and %j once the first is closed",
  (clusterVersion, before, after, late) => {
    driver = started({}, clusterVersion);
    const owners = (): string[] =>
      driver.machine.endedConnections
        .ownersBefore({ number: 1, epoch: 3, clientId: "c" })
        .map(({ node }) => node);
    for (const node of ["a", "b", "c"]) step(node, open("c"));
    expect(step("a", publishBy(1))).toBe("published");
    expect(owners()).toEqual(before);
    expect(step("a", close(1, 1))).toBe("session_displaced");
    expect(owners()).toEqual(after);
    expect(step("a", publishBy(1))).toBe(late);
    expect(step("c", publishBy(3))).toBe("published");
  },
);

it("repeated takeovers of one client id leave at most 16 records of old connections, which expire within 20 seconds", () => {
  for (let i = 0; i < 40; i += 1) step("a", open("c"));
  expect(endedConnections()).toHaveLength(16);
  driver.timeMs += 20_000;
  expect(step("a", publishBy(39))).toBe("session_displaced");
  expect(endedConnections()).toEqual([]);
});

it.each([
  [8, 300, 100_300],
  [8, 60_000, 106_000],
  [9, 60_000, 100_000],
])(
  "in cluster version %i, when log time lags by %i ms, a 100-second session expiry takes %i ms of log time",
  (clusterVersion, lagMs, lastsMs) => {
    driver = started({}, clusterVersion);
    step("a", TICK, { lagMs });
    step("a", open("c", { expirySeconds: 100 }));
    step("a", close(1, 1));
    expect(driver.machine.nextDueMs()).toBe(driver.timeMs + lastsMs);
  },
);

it("a CONNECT that waited for a new leader does not take over a connection opened on another node meanwhile", () => {
  const seenMs = driver.timeMs;
  driver.timeMs += 5_000;
  // The cluster has restarted with a log time that is three seconds behind the clock of node a.
  const waited = open("c", { arrivedMs: driver.timeMs + 500, seenMs });
  expect(step("b", open("c", { arrivedMs: driver.timeMs }))).toBe("opened");
  const deadline = { ...within(5_000).deadline, hasOutlivedLeader: true } as const;
  expect(step("a", waited, { deadline })).toBe("not_ready");
  expect(step("b", waited, { deadline })).toBe("opened");
  expect(step("a", waited)).toBe("opened");
});

it("a CONNECT that waited through an outage does not take over a connection opened just after it", () => {
  const seenMs = driver.timeMs;
  expect(step("b", open("c", { arrivedMs: seenMs + 100 }))).toBe("opened");
  const deadline = { ...within(5_000).deadline, hasOutlivedLeader: true } as const;
  expect(step("a", open("c", { arrivedMs: seenMs + 50, seenMs }), { deadline })).toBe("not_ready");
});

it("while log time lags behind the clock, a CONNECT can take over only a connection that its node already knew about", () => {
  const seenMs = driver.timeMs;
  driver.timeMs += 900;
  const arrivedMs = driver.timeMs;
  expect(step("b", open("c", { arrivedMs }), { lagMs: 16_000 })).toBe("opened");
  expect(step("a", open("c", { arrivedMs, seenMs }))).toBe("not_ready");
  expect(step("a", open("c", { arrivedMs, seenMs: arrivedMs }))).toBe("opened");
  expect(step("b", open("c", { arrivedMs, seenMs }), { lagMs: 20 })).toBe("opened");
});

it("a delay is not extended when the proposing node's clock is ahead of log time", () => {
  const { timeMs } = driver;
  const delay = {
    ...publishOf("lamp", "off"),
    kind: "delay",
    key: "k",
    clientId: "",
    expirySeconds: null,
  } as const;
  expect(step("a", { ...delay, delayMs: 25_000, atMs: timeMs + 59_000 })).toBe("delayed");
  expect(driver.machine.nextDueMs()).toBe(timeMs + 25_101);
});
