/**
 * Publishes over HTTP, over MQTT and as a will. Each payload names its true publisher, and every node has to report
 * that publisher for each stored and each retained message.
 */
import { isDeepStrictEqual } from "node:util";
import type { Page } from "../../../lib/http-client.ts";
import { SLOTS } from "../site.ts";
import { counterIn, type Feature, type Stage } from "../stage.ts";

const FILTER = "publishers/%23";
const WAYS = ["http", "mqtt", "will"] as const;

export async function begin(stage: Stage): Promise<Feature> {
  // The rule keeps the first messages, so that those of an older build are checked after an upgrade.
  await stage.manage("PUT", `/retention?filter=${FILTER}`, { age: "forever", bytes: "256KiB" });
  const user = stage.login.name;
  await stage.publish("publishers/first", JSON.stringify({ publisher: { user } }), "?retain=true");
  const work: Record<string, number> = {};
  for (const way of WAYS) {
    const count = counterIn(work, way);
    await stage.follow(`publishers/${way}`, count);
  }
  stage.repeat(1_000, async (number) => {
    await stage.publish("publishers/http", JSON.stringify({ number, publisher: { user } }), "?retain=true");
    const clientId = `publisher-${number}`;
    const payload = JSON.stringify({ publisher: { user, clientId } });
    const will = { topic: "publishers/will", payload, qos: 1 } as const;
    const client = await stage.connect(stage.anyNode(), { clientId, level: number % 2 === 0 ? 4 : 5, will });
    client?.publish("publishers/mqtt", payload, 1, true);
    await stage.rest(500);
    client?.breakOff();
  });
  const checkAt = async (slot: number, path: string): Promise<void> => {
    const query = `topic=${FILTER}&publisher=true&limit=1000`;
    const { messages } = await stage.ask<Page>(["GET", `${path}${query}`], () => stage.nodeAt(slot).http);
    if (!WAYS.slice(0, 2).every((way) => messages.some(({ topic }) => topic === `publishers/${way}`)))
      stage.report("missing", `${path} lacks messages at slot ${slot}`);
    for (const { id, payload = "", publisher } of messages)
      if (!isDeepStrictEqual(publisher, JSON.parse(payload).publisher))
        stage.report("wrong_answer", `slot ${slot} has ${JSON.stringify(publisher)} for ${id}: ${payload}`);
  };
  return {
    work: () => work,
    async check() {
      for (const slot of SLOTS) for (const path of ["/retained?", "/messages?"]) await checkAt(slot, path);
    },
  };
}
