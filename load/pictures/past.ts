/** Fills a data directory with weeks of readings. A node timestamps messages itself, so its clock is fast-forwarded. */
import { pathToFileURL } from "node:url";
import mqtt from "mqtt";
import { sourceFile } from "../lib/paths.ts";
import { type Address, startServer } from "../lib/server.ts";
import { seededRandom } from "../lib/support.ts";
import { DEAD, type Reading, readingsAt, STATES, zigbee } from "./devices.ts";

const DAY_MS = 86_400_000;
const ROUNDS = 1_000;
/** A sensor that sends nothing between these two rounds, as if its battery were empty. */
const SILENCE = { topic: zigbee("Garden climate"), from: 560, to: 660 } as const;
const THAW = 825;
const DEATH = 850;
const RULES = {
  "cellar/#": { age: "30d" },
  "zigbee2mqtt/#": { age: "30d", bytes: "200MiB" },
  "solar/#": { age: "365d" },
  "tele/+/SENSOR": { age: "forever", bytes: "50MiB", whenFull: "refuse" },
  "frigate/+/snapshot": { last: 20 },
};

export function publish(client: mqtt.MqttClient, [topic, payload]: Reading): Promise<unknown> {
  const body = typeof payload === "string" || Buffer.isBuffer(payload) ? payload : JSON.stringify(payload);
  return client.publishAsync(topic, body, { qos: 1, retain: true });
}

async function setRules({ host, port }: Address): Promise<void> {
  for (const [filter, rule] of Object.entries(RULES)) {
    const answer = await fetch(`http://${host}:${port}/retention?${new URLSearchParams({ filter })}`, {
      method: "PUT",
      headers: { "content-type": "application/json" },
      body: JSON.stringify(rule),
    });
    if (!answer.ok) throw new Error(`the rule for ${filter}: ${await answer.text()}`);
  }
}

export async function writePast(dataDir: string, days: number): Promise<void> {
  const [spanMs, stepMs] = [days * DAY_MS, Math.floor((days * DAY_MS) / ROUNDS)];
  const clock = `${pathToFileURL(sourceFile("load/pictures/hurried-clock.ts"))}?spanMs=${spanMs}`;
  const node = await startServer({ dataDir, nodeArgs: ["--import", clock] });
  try {
    await setRules(node.http);
    // When the clock jumps, an internal command that is waiting for the disk misses its deadline, and so do the
    // publishes behind it. The node then closes the connection, and the client has to resend them.
    const client = await mqtt.connectAsync(`mqtt://${node.mqtt.host}:${node.mqtt.port}`, {
      keepalive: 0,
      reconnectPeriod: 100,
    });
    void node.child.exited.then(() => client.end(true));
    await Promise.all(STATES.map((state) => publish(client, state)));
    const random = seededRandom(7);
    for (let round = 1; round < ROUNDS; round += 1) {
      const passedMs = round * stepMs;
      const moved = node.child.waitForLine(
        (line) => line === `hurried by ${passedMs}` || undefined,
        60_000,
        "its clock",
      );
      node.child.write(String(passedMs));
      await moved;
      const readings = readingsAt(Date.now() - spanMs + passedMs, random).filter(
        ([topic]) => topic !== SILENCE.topic || round < SILENCE.from || round > SILENCE.to,
      );
      const tenths = -185 + 8 * random() + 2 * Math.max(0, round - THAW);
      if (round < DEATH) readings.push([DEAD, { temperature_C: Math.round(tenths) / 10 }]);
      await Promise.all(readings.map((reading) => publish(client, reading)));
    }
    await client.endAsync();
  } finally {
    await node.child.stop("SIGTERM");
  }
}
