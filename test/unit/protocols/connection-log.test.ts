/** Tests the rate limit on connect and disconnect log lines. test/integration/mqtt/connection-lines.test.ts tests their content. */
import { expect, it } from "vitest";
import { createLogger } from "../../../src/base/runtime/logger.ts";
import {
  ConnectionLog,
  DISCONNECTED,
  KICKED,
  LINES_PER_PERIOD_MAX,
  PERIOD_MS,
} from "../../../src/protocols/connection-log.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const CLIENT = { id: "c", user: "", address: "192.0.2.1:9" };

function crowded() {
  const lines: object[] = [];
  const clock = new ManualClock();
  const logger = createLogger("info", { write: (line) => void lines.push(JSON.parse(line)) });
  const log = new ConnectionLog(logger, clock, "mqtt");
  for (let i = 0; i < 18_000; i += 1) log.arrived(CLIENT, {});
  for (const departure of [KICKED, DISCONNECTED, KICKED]) log.left(CLIENT, departure);
  expect(lines.splice(0)).toHaveLength(LINES_PER_PERIOD_MAX);
  return { lines, clock, log };
}

const COUNTS = { connected: 18_000 - LINES_PER_PERIOD_MAX, disconnected: { kicked: 2, disconnected: 1 } };

it("connection log lines over the rate limit are replaced by a summary at the end of the period", () => {
  const { lines, clock, log } = crowded();
  clock.advance(PERIOD_MS);
  expect(lines).toMatchObject([COUNTS]);
  log.left(CLIENT, KICKED);
  clock.advance(PERIOD_MS);
  expect(lines).toMatchObject([COUNTS, { msg: "client disconnected", code: "kicked" }]);
});

it("a stopping server logs its summary of suppressed connection lines immediately, and only once", () => {
  const { lines, clock, log } = crowded();
  log.report();
  expect(lines).toMatchObject([COUNTS]);
  clock.advance(PERIOD_MS);
  expect(lines).toHaveLength(1);
});
