/** Tests that the per-protocol totals in `$SYS` match the counters in GET /metrics. */
import { expect, it } from "vitest";
import { createMetrics } from "../../../src/base/runtime/metrics.ts";

it("each protocol has its own totals, which match the exposed metrics", async () => {
  const metrics = createMetrics();
  const [mqtt, http] = [metrics.protocol("mqtt"), metrics.protocol("http")];
  mqtt.connections.inc();
  mqtt.connections.inc();
  mqtt.dropped("offline", 3);
  mqtt.dropped("expired", 4);
  http.dropped("expired", 5);
  expect([mqtt.connections.total, mqtt.droppedTotal()]).toEqual([2, 7]);
  expect([http.connections.total, http.droppedTotal()]).toEqual([0, 5]);
  const { text } = await metrics.expose();
  expect(text.split("\n").filter((line) => line.includes("jangada_connections_opened_total"))).toEqual([
    "# HELP jangada_connections_opened_total Connections opened",
    "# TYPE jangada_connections_opened_total counter",
    'jangada_connections_opened_total{edge="mqtt"} 2',
  ]);
});
