/** A bridge to another broker, over a link that breaks now and then. Every message crosses in order, in both directions, and none echoes. */
import { join } from "node:path";
import { LinkProxy } from "../../../lib/link-proxy.js";
import { startServer } from "../../../lib/server.js";
import { waitUntil } from "../../../lib/support.js";
import { judge, type SideName, type Taken, type Verdict, violationsOf } from "../../bridge/checker.js";
import { type Feature, PATIENCE_MS, RETRY_MS, type Stage } from "../stage.js";

const PATH = "/consumers/bridge";
const FILTER = "bridge/#";
const SIDES = ["near", "far"] as const;
const OTHER = { near: "far", far: "near" } as const;
const ROUND_TRIP_MS = 10;
const OUTAGE = { everyMs: 40_000, lastsMs: 1_000 } as const;

export async function begin(stage: Stage): Promise<Feature> {
  const far = await startServer({ dataDir: join(stage.site.directory, "far-broker") });
  const link = await LinkProxy.start(far.mqtt, ROUND_TRIP_MS);
  const to = `mqtt://${link.address.host}:${link.address.port}`;
  await stage.manage("PUT", PATH, { to, filters: [FILTER], in: [FILTER], as: stage.login.name });
  // The other broker keeps messages for the bridge only from its subscription on.
  await stage.until("the bridge is connected", async () => {
    return (await stage.manage<{ link: { connected: boolean } }>("GET", PATH)).link.connected;
  });
  const where = { near: () => stage.http(), far: () => far.http };
  const taken: Record<SideName, Taken[]> = { near: [], far: [] };
  const acknowledged: Record<SideName, number[]> = { near: [], far: [] };
  const crossed = { near: new Set<number>(), far: new Set<number>() };
  for (const side of SIDES) {
    const take = (payload: string, topic: string): void => {
      const [origin, serial] = payload.split("-") as [SideName, string];
      taken[side].push({ topic, origin, serial: Number(serial) });
      if (origin !== side) crossed[origin].add(Number(serial));
    };
    await stage.follow(FILTER, take, where[side]);
    stage.repeat(300, async (serial) => {
      await stage.publish(`bridge/${serial % 2}`, `${side}-${serial}`, "?qos=1", where[side]);
      acknowledged[side].push(serial);
    });
  }
  stage.repeat(OUTAGE.everyMs, async () => {
    link.set("closed");
    await stage.rest(OUTAGE.lastsMs);
    link.set("open");
  });
  const verdicts = (): Verdict[] =>
    SIDES.map((origin) =>
      judge({
        origin,
        acknowledged: acknowledged[origin],
        atOrigin: taken[origin],
        atDestination: taken[OTHER[origin]],
      }),
    );
  return {
    work: () => ({ "messages out": crossed.near.size, "messages in": crossed.far.size }),
    figures: () => ({ repeats: verdicts().reduce((sum, { repeats }) => sum + repeats, 0) }),
    async check() {
      await waitUntil(() => verdicts().flatMap(violationsOf).length === 0, PATIENCE_MS, RETRY_MS);
      for (const { kind, detail } of verdicts().flatMap(violationsOf)) stage.report(kind, detail);
      await far.child.stop();
    },
  };
}
