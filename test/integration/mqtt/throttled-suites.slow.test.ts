/**
 * Runs the tests of sessions, wills and keep-alive again, with every client over its rate limit. A backlog of
 * publishes is put ahead of everything that a client sends. Their topic is reserved, so they wait
 * for the rate limit like any others, but leave the broker's state as the tests expect it.
 */
import { afterAll, afterEach, beforeEach, describe, expect, vi } from "vitest";
import { NO_LIMITS } from "../../../src/base/access/model.js";
import { Permissions } from "../../../src/base/access/permissions.js";
import { systemClock } from "../../../src/base/runtime/clock.js";
import { Client } from "../../../src/protocols/mqtt/client.js";
import { Gate } from "../../../src/services/security/gate.js";
import { bytes } from "./support/raw-client.js";

const SUITES = ["will", "v5-will", "kept-session", "v5-session", "session-backlog", "displaced", "time"];
const LIMITED = new Permissions(["#"], ["#"], { ...NO_LIMITS, publishesPerSecond: 500 }, true);
/** The last byte is an empty list of properties in MQTT 5, and the payload in MQTT 3.1.1. */
const FILLER = bytes("00 07 '$filler' 00");
const BACKLOG = 5;
const { frame, resume } = Client.prototype;

/** For each client of the running suite, whether the rate limit has delayed one of its publishes. */
const throttled = new Map<Client, boolean>();
/** The clients that have received a backlog since the current chunk of input began. */
const filled = new Set<Client>();

function addBacklog(client: Client): void {
  if (filled.has(client)) return;
  filled.add(client);
  queueMicrotask(() => filled.delete(client));
  // The queue must move even in a test that stops the server's clock.
  Object.assign(client.context.gate.usage, { clock: systemClock });
  const { account } = client.access;
  // Freeze the clock, so that a busy machine cannot let the backlog through unthrottled.
  const frozen = vi.spyOn(systemClock, "monotonicMs").mockReturnValue(systemClock.monotonicMs());
  while (account.waitMs === 0) account.publish(1, 0);
  const { slowed } = account;
  for (let i = 0; i < BACKLOG; i += 1) frame.call(client, 0x30, FILLER, 0, FILLER.length, 0);
  frozen.mockRestore();
  throttled.set(client, throttled.get(client) || account.slowed > slowed);
}

beforeEach(() => {
  vi.spyOn(Gate.prototype, "permissionsOf").mockReturnValue(LIMITED);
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

// The query string creates a separate module instance, because this process may also run the file on its own.
describe.each(SUITES)("%s, throttled", async (suite) => {
  afterAll(() => {
    const results = new Set(throttled.values());
    throttled.clear();
    expect(results).toEqual(new Set([true]));
  });
  await import(/* @vite-ignore */ `./${suite}.test.ts?throttled`);
});
