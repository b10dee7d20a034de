/** How long a stranger may take over HTTP, where nobody says otherwise. */
import { expect, it } from "vitest";
import { systemClock } from "../../../src/base/runtime/clock.js";
import { createMetrics } from "../../../src/base/runtime/metrics.js";
import { HttpListener } from "../../../src/protocols/http/server/listener.js";
import { SocketBudget } from "../../../src/protocols/socket-budget.js";

it("half a minute for the head of a request", () => {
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
