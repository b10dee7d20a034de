/** Tests that the fleet benchmark detects planted delivery faults, and that its clients work against real servers. */

import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import { floor, Group } from "../../load/bench/contestants.ts";
import type { FleetArgs, FleetReport } from "../../load/bench/loaders/fleet/main.ts";
import type { Plan, Shape } from "../../load/bench/loaders/fleet/plan.ts";
import { Pool } from "../../load/bench/loaders/fleet/stream-clients.ts";
import { FleetTally } from "../../load/bench/loaders/fleet/tally.ts";
import { withLoader } from "../../load/bench/rounds.ts";
import { needsLinux } from "../support/linux.ts";

const planOf = (shape: Shape): Plan => ({ shape, publishers: 2, subscribers: 2, rate: 200 });

it.each<[Shape, string, string, boolean]>([
  ["pairs", "0:0 1:1", "ok", true],
  ["pairs", "0:0", "overloaded: 1 undelivered", false],
  ["pairs", "1:1", "overloaded: 1 undelivered", false],
  ["pairs", "0:0 1:1 1:1", "1 DOUBLED", true],
  ["streams", "0:0 0:1", "1 ASTRAY", false],
  ["pairs", "0:0 1:1 0:2", "1 ASTRAY", true],
  ["share", "1:0 1:1", "ok", true],
  ["share", "0:0 1:0", "1 DOUBLED", false],
  ["broadcast", "0:0 1:0 0:1 1:1", "ok", true],
  ["broadcast", "0:0 0:0 0:1 1:1", "1 DOUBLED", false],
])(
  "the %s workload with the deliveries (subscriber:message) %s gets the verdict %s",
  (shape, deliveries, proof, isOver) => {
    const tally = new FleetTally(planOf(shape), 2);
    tally.acknowledge();
    tally.acknowledge();
    for (const one of deliveries.split(" ")) tally.deliver(Number(one[0]), Number(one[2]));
    expect([tally.proof, tally.isOver]).toEqual([proof, isOver]);
  },
);

it.each<Shape>(["pairs", "broadcast"])(
  "the fleet benchmark reports a gap in %s as a failure, even under overload",
  (shape) => {
    const tally = new FleetTally(planOf(shape), 4);
    tally.fail("a connection was closed");
    expect(tally.proof).toMatch(/^overloaded: .* 1 disconnected$/);
    tally.deliver(0, 2);
    expect(tally.proof).toBe("1 MISSING");
  },
);

it("the fleet benchmark keeps waiting for a missing acknowledgement, until a failure ends the run", () => {
  const tally = new FleetTally(planOf("pairs"), 1);
  tally.deliver(0, 0);
  expect([tally.proof, tally.isOver]).toEqual(["overloaded: 1 unacknowledged", false]);
  tally.fail("refused");
  expect([tally.proof, tally.isOver]).toEqual(["FAILED: refused", true]);
});

it("the publisher pool tolerates the close of an idle connection, but reports one with a request in flight", async () => {
  let connections = 0;
  const server = createServer((socket) => {
    connections += 1;
    const isFirst = connections === 1;
    socket.on("data", () => socket.end(isFirst ? "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n" : ""));
    if (isFirst) socket.on("close", () => setTimeout(() => pool.send("second"), 100));
  });
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const events: string[] = [];
  const pool = new Pool([{ host: "127.0.0.1", port: (server.address() as AddressInfo).port }], {
    onAcknowledged: () => events.push("acknowledged"),
    onFailure: (fault) => events.push(`${fault}: number ${connections}`),
  });
  pool.send("first");
  await vi.waitFor(() => expect(events).toHaveLength(2), 10_000);
  expect(events).toEqual(["acknowledged", "a publisher's connection was closed: number 2"]);
});

describe("on Linux", () => {
  beforeEach((context) => needsLinux(context, "/proc and all addresses of 127.0.0.0/8"));

  it.each<Shape>(["pairs", "share", "broadcast", "streams"])(
    "a small fleet with the %s workload passes its correctness check",
    async (shape) => {
      const group = new Group();
      onTestFinished(() => group.stop());
      const node = shape === "streams" ? (await group.serve({})).http : (await floor.start(group)).mqtt;
      const timing = { pids: group.pids, warmUpMs: 20, warmUpRate: 1_000, measureMs: 50 };
      const args: FleetArgs = { plan: planOf(shape), nodes: [node], dialect: "jangada", ...timing };
      const report = await withLoader("fleet/main", undefined, (loader) =>
        loader.ask<FleetReport>("run", args),
      );
      expect(report.proof).toBe("ok");
      expect(report.p50).toBeGreaterThan(0);
    },
  );
});
