/**
 * Reruns the tests of sessions, wills and keep-alive while every client is over its rate limit. To keep a client over
 * the limit, extra publishes (fillers) are inserted before everything that it sends. Fillers go to a forbidden topic, so
 * they count towards the limit but are never stored.
 */
import { afterAll, afterEach, beforeEach, describe, expect, vi } from "vitest";
import { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import { NO_LIMITS } from "../../../src/base/access/model.ts";
import { Permissions } from "../../../src/base/access/permissions.ts";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { Client } from "../../../src/protocols/mqtt/client.ts";
import { Handover } from "../../../src/protocols/mqtt/handover.ts";
import { Gate } from "../../../src/services/security/gate.ts";
import { bytes } from "./support/raw-client.ts";

const SUITES = [
  "will",
  "v5-will",
  "persistent-session",
  "v5-session",
  "session-backlog",
  "displaced",
  "time",
];
const LIMITED = new Permissions(["#"], ["#"], { ...NO_LIMITS, publishesPerSecond: 500 }, true);
/** The body of a filler publish. Its last byte is an empty property list in MQTT 5, and the payload in MQTT 3.1.1. */
const FILLER = bytes("00 07 '_filler' 00");
const BACKLOG = 5;
const { frame, resume } = Client.prototype;
const { warn } = RateLimitedLog.prototype;

/** For each client of the running suite, whether the rate limit has delayed one of its publishes. */
const throttled = new Map<Client, boolean>();
/** The clients for which filler publishes have already been inserted in the current chunk of input. */
const filled = new Set<Client>();

function addBacklog(client: Client): void {
  if (filled.has(client)) return;
  filled.add(client);
  queueMicrotask(() => filled.delete(client));
  // Give the rate limiter the real clock, so that queued publishes proceed even in a test that stops the server's clock.
  Object.assign(client.context.gate.usage, { clock: systemClock });
  const { account } = client.access;
  // Freeze the clock, so that the filler publishes exceed the rate limit even on a slow machine.
  const frozen = vi.spyOn(systemClock, "monotonicMs").mockReturnValue(systemClock.monotonicMs());
  while (account.waitMs === 0) account.publish(1, 0);
  const { slowed } = account;
  // A session that comes from another node queues its publishes until that node has submitted its own.
  const handover = vi.spyOn(Handover.prototype, "isWaiting", "get");
  for (let i = 0; i < BACKLOG && client.admits(0x30, FILLER.length); i += 1)
    frame.call(client, 0x30, FILLER, 0, FILLER.length, 0);
  frozen.mockRestore();
  const isQueued = account.slowed > slowed || handover.mock.results.some(({ value }) => value === true);
  handover.mockRestore();
  throttled.set(client, throttled.get(client) || isQueued);
}

beforeEach(() => {
  vi.spyOn(Gate.prototype, "permissionsOf").mockReturnValue(LIMITED);
  vi.spyOn(LIMITED, "mayWrite").mockImplementation((topic) => topic !== "_filler");
  // A warning about a refused filler would start a timer, which the tests of keep-alive would take for theirs.
  vi.spyOn(RateLimitedLog.prototype, "warn").mockImplementation(function (this: RateLimitedLog, ...warning) {
    const [, facts] = warning;
    if (!Object.values(facts).includes("_filler")) warn.apply(this, warning);
  });
  vi.spyOn(Client.prototype, "resume").mockImplementation(function (this: Client, session) {
    resume.call(this, session);
    addBacklog(this);
  });
  vi.spyOn(Client.prototype, "frame").mockImplementation(function (this: Client, ...packet) {
    addBacklog(this);
    frame.apply(this, packet);
  });
});

afterEach(() => void vi.restoreAllMocks());

// Import each suite with a query string to get a fresh module, because this process may also run the same file on its own.
describe.each(SUITES)("%s, throttled", async (suite) => {
  afterAll(() => {
    const results = new Set(throttled.values());
    throttled.clear();
    expect(results).toEqual(new Set([true]));
  });
  await import(/* @vite-ignore */ `./${suite}.test.ts?throttled`);
});
