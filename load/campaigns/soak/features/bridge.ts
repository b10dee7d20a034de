/**
 * Bridges to another Jangada and, if it is installed, to mosquitto. The seed decides which bridge uses MQTT 5.0 and
 * which 3.1.1. In turn, the link is closed, the link falls silent, and the remote broker restarts. Every message must
 * cross in order, in both directions, and no message may come back as an echo.
 */

import { join } from "node:path";
import { connectAsync } from "mqtt";
import { findProgram } from "../../../lib/paths.ts";
import { type Address, startServer } from "../../../lib/server.ts";
import { delay, freePort, inParallel, waitUntil } from "../../../lib/support.ts";
import { TcpProxy } from "../../../lib/tcp-proxy.ts";
import { mosquittoIn } from "../../bridge-comparison/brokers.ts";
import { PATIENCE_MS, until } from "../../harness/campaign.ts";
import { judge, type SideName, type Taken, type Verdict, violationsOf } from "../bridge-checker.ts";
import { allOf, type Feature, RETRY_MS, type Stage } from "../stage.ts";

const PREFIX = "site-7/";
const SIDES = ["near", "far"] as const;
const OTHER = { near: "far", far: "near" } as const;
/** The link's latency, which ensures that messages and acknowledgements are in flight when a fault hits. */
const ROUND_TRIP_MS = 10;
/** The number of messages that are published to a topic in a row, so that several of them are in flight at once. */
const RUN = 3;
const OUTAGE = { everyRuns: 25, lastsMs: 1_000 } as const;
const BACKLOG_RUNS = 800;
/** How long to wait for a message that wrongly comes back across the bridge. */
const QUIET_MS = 2_000;

interface FarBroker {
  readonly mqtt: Address;
  /** Publishes a message exactly once, provided that the broker does not restart meanwhile. */
  publish(topic: string, payload: string): Promise<unknown>;
  restart(): Promise<void>;
}

/** Starts the remote broker. `take` is called each time that the broker accepts a message, including duplicates. */
type Start = (stage: Stage, take: (payload: string, topic: string) => void) => Promise<FarBroker>;

const jangada: Start = async (stage, take) => {
  const dataDir = join(stage.site.directory, "far-broker");
  const options = { dataDir, httpPort: await freePort(), mqttPort: await freePort() };
  let server = await startServer(options);
  await stage.follow("#", take, () => server.http);
  stage.cleanUps.push(() => server.child.stop());
  return {
    mqtt: server.mqtt,
    publish: (topic, payload) => stage.publish(topic, payload, "?qos=1", () => server.http),
    async restart() {
      await server.child.stop("SIGKILL");
      server = await startServer(options);
    },
  };
};

/** Starts mosquitto. It is restarted with SIGTERM, because it saves its queues only on a clean stop. */
const mosquitto: Start = async (stage, take) => {
  const broker = await mosquittoIn(join(stage.site.directory, "mosquitto"), ["max_queued_messages 0"]);
  await broker.start(true);
  const mqtt = { host: "127.0.0.1", port: broker.port };
  const client = await connectAsync({ ...mqtt, clientId: "witness", clean: false, resubscribe: false });
  const payloads = new Map<number | undefined, string>();
  client.on("error", () => undefined);
  client.on("message", (topic, payload, { messageId }) => {
    // Skip the broker's own redeliveries after a restart, which reuse their packet identifiers. A duplicate from the bridge gets a new identifier.
    if (payloads.get(messageId) !== String(payload)) take(String(payload), topic);
    payloads.set(messageId, String(payload));
  });
  await client.subscribeAsync("#", { qos: 1 });
  stage.cleanUps.push(broker.stop);
  return {
    mqtt,
    publish: (topic, payload) => client.publishAsync(topic, payload, { qos: 1 }),
    restart: () => broker.stop().then(() => broker.start(false)),
  };
};

export async function begin(stage: Stage): Promise<Feature> {
  const [one, other] = stage.random() < 0.5 ? ["5.0", "3.1.1"] : ["3.1.1", "5.0"];
  const parts = [await bridge(stage, "jangada", jangada, one)];
  if (findProgram("mosquitto") === null) console.log("mosquitto is not installed, so no bridge goes to it");
  else parts.push(await bridge(stage, "mosquitto", mosquitto, other));
  return allOf(parts);
}

async function bridge(stage: Stage, name: string, start: Start, protocol: string): Promise<Feature> {
  const [path, root] = [`/consumers/${name}`, `bridge/${name}`];
  const taken: Record<SideName, Taken[]> = { near: [], far: [] };
  const acknowledged: Record<SideName, number[]> = { near: [], far: [] };
  const crossed = { near: new Set<number>(), far: new Set<number>() };
  const takeAt =
    (side: SideName, prefix: string) =>
    (payload: string, topic: string): void => {
      const [origin, serial] = payload.split("-") as [SideName, string];
      if (!SIDES.includes(origin) || !topic.startsWith(prefix))
        return void stage.report("phantom", `${topic}: ${payload}`);
      taken[side].push({ topic: topic.slice(prefix.length), origin, serial: Number(serial) });
      if (origin !== side) crossed[origin].add(Number(serial));
    };
  await stage.follow(`${root}/#`, takeAt("near", ""));
  const far = await start(stage, takeAt("far", PREFIX));
  const link = await TcpProxy.start(far.mqtt, ROUND_TRIP_MS);
  await stage.manage("PUT", path, {
    to: `mqtt://${link.address.host}:${link.address.port}`,
    prefix: PREFIX,
    filters: [`${root}/near`, `${root}/both`],
    in: [`${root}/far`, `${root}/both`],
    protocol: protocol === "5.0" ? "auto" : protocol,
    keepAliveSeconds: 3,
    as: stage.login.name,
  });
  // Wait for the bridge to subscribe, because the remote broker keeps messages for it only from then on.
  await until(`the bridge to ${name} is connected with ${protocol}`, async () => {
    const shown = await stage.manage<{ link: { connected: boolean; protocol: string } }>("GET", path);
    return shown.link.connected && shown.link.protocol === protocol;
  });
  const publishRun = async (side: SideName, run: number): Promise<void> => {
    for (let serial = run * RUN; serial < (run + 1) * RUN; serial++) {
      const [topic, payload] = [`${root}/${run % 2 === 0 ? side : "both"}`, `${side}-${serial}`];
      await (side === "near"
        ? stage.publish(topic, payload, "?qos=1")
        : far.publish(PREFIX + topic, payload));
      acknowledged[side].push(serial);
    }
  };
  stage.repeat(900, (run) => publishRun("near", run));
  stage.repeat(900, async (run) => {
    await publishRun("far", run);
    if (run % OUTAGE.everyRuns !== 0) return;
    const outage = (["closed", "silent", "restart"] as const)[(run / OUTAGE.everyRuns) % 3] ?? "closed";
    if (outage === "restart") return far.restart();
    link.set(outage);
    setTimeout(() => link.set("open"), OUTAGE.lastsMs);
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
  const title = `${name} with ${protocol}`;
  const check = async (): Promise<void> => {
    const done = acknowledged.near.length;
    await stage.expectConsumer(path, { state: "active", done, lag: 0, dead: 0, lost: 0, refused: 0 });
    await delay(QUIET_MS);
    await waitUntil(() => verdicts().flatMap(violationsOf).length === 0, PATIENCE_MS, RETRY_MS);
    for (const { kind, detail } of verdicts().flatMap(violationsOf)) stage.report(kind, detail);
  };
  return {
    work: () => ({ [`${title}, out`]: crossed.near.size, [`${title}, in`]: crossed.far.size }),
    figures: () => ({ [`${title}, repeats`]: verdicts().reduce((sum, { repeats }) => sum + repeats, 0) }),
    check,
    // The final scenario builds a backlog at both ends, and then kills the member that runs the bridge while many messages are in flight.
    async close() {
      link.set("closed");
      for (const side of SIDES) {
        const runs = acknowledged[side].length / RUN;
        await inParallel(BACKLOG_RUNS, 32, (nth) => publishRun(side, runs + nth));
      }
      const leader = await stage.site.cluster.leader();
      const before = crossed.near.size;
      link.set("open");
      await waitUntil(() => crossed.near.size > before, PATIENCE_MS, 1);
      await leader.kill();
      await leader.start();
      await check();
    },
  };
}
