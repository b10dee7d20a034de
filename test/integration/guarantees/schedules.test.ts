/** Tests that schedules stay on time in a cluster whose leaders die and whose clocks are wrong. */
import { expect, it } from "vitest";
import { HOUR_MS, StagedCluster } from "./staged-cluster.ts";

const RULES = [
  { "jangada-every": "20s" },
  { "jangada-cron": "*/20 * * * * *", "jangada-zone": "Europe/Berlin" },
];

it.each(RULES)(
  "the schedule %o stays on time through a wrong clock, a leader crash and a full outage",
  async (rule) => {
    const cluster = await new StagedCluster().found();
    const count = (): number => cluster.payloadsOf("tick").length;
    cluster.edge.wallOffsetMs = HOUR_MS;
    const { connection } = await cluster.connect(cluster.edge);
    const properties = { userProperties: { ...rule, "jangada-key": "k" } };
    connection.send({
      cmd: "publish",
      topic: "$delayed/0/tick",
      payload: "x",
      qos: 0,
      retain: false,
      dup: false,
      properties,
    });
    expect(await cluster.until(() => count() === 1)).toBeLessThan(20_100);
    const firstMs = cluster.world.nowMs;
    const secondsUntil = async (wanted: number): Promise<number> => {
      await cluster.until(() => count() >= wanted);
      return Math.round((cluster.world.nowMs - firstMs) / 1_000);
    };
    const { leader } = cluster;
    leader.wallOffsetMs = HOUR_MS;
    expect(await secondsUntil(2)).toBe(20);
    leader.crash("by the test");
    leader.wallOffsetMs = 0;
    expect(await secondsUntil(3)).toBe(40);
    for (const node of cluster.nodes) if (!node.isDown) node.crash("by the test");
    await cluster.pass(200_000);
    await cluster.start(...cluster.nodes);
    expect(await secondsUntil(4)).toBeLessThan(250);
    expect(await secondsUntil(5)).toBe(260);
  },
);
