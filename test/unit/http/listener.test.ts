/** Tests the HTTP listener's default timeout for unauthenticated clients. */
import { expect, it } from "vitest";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { createMetrics } from "../../../src/base/runtime/metrics.ts";
import { HttpListener } from "../../../src/protocols/http/server/listener.ts";
import { SocketBudget } from "../../../src/protocols/socket-budget.ts";

it("the default timeout for request headers is 30 seconds", () => {
  const { server } = new HttpListener({
    host: "127.0.0.1",
    port: 0,
    clock: systemClock,
    connectionsMax: 1,
    sockets: new SocketBudget(1),
    metrics: createMetrics().protocol("http"),
    corsOrigins: [],
  });
  expect(server.headersTimeout).toBe(30_000);
});
