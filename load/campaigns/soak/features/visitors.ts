/**
 * Creates and removes many short-lived things, so that even a small leak adds up: expiring sessions, QoS 0 messages,
 * members of a shared subscription, and topics. It also checks that QoS 0 messages arrive at most once and in order,
 * and that a deleted topic keeps no retained message.
 */
import { topicPath } from "../../../lib/http-client.ts";
import { type Feature, RETRY_MS, type Stage } from "../stage.ts";

const TOPIC = "visitors/loose";
const LOOSE = { payloadBytes: 200, burst: 20, pauseMs: 100 } as const;
const VISITORS = 4;
const VISIT_MS = 2_000;
const SESSION_SECONDS = 10;
const PUBLISHER_STAY_MS = 20_000;

export async function begin(stage: Stage): Promise<Feature> {
  await stage.grant("@anonymous", ["read"], TOPIC);
  const work = { "short sessions": 0, deliveries: 0, "QoS 0 publishes": 0, "topics made and deleted": 0 };
  for (let at = 0; at < VISITORS; at++) {
    const isShared = at >= VISITORS / 2;
    // In MQTT 3.1.1, a persistent session never expires.
    const session = at % 2 === 0 ? { kept: true, expirySeconds: SESSION_SECONDS } : ({ level: 4 } as const);
    stage.repeat(RETRY_MS, async (visit) => {
      const clientId = `visitor-${at}-${visit}`;
      let last = -1;
      const onMessage = (payload: string): void => {
        const number = Number(payload);
        // Skip the order check for a shared subscription, because it hands the unsent messages of a departing client to another client.
        if (number <= last && !isShared) stage.report("reordered", `${clientId} got ${number} after ${last}`);
        last = number;
        work.deliveries += 1;
      };
      const client = await stage.connect(
        stage.anyNode(),
        { clientId, login: undefined, ...session },
        { onMessage },
      );
      if (await stage.subscribe(client, isShared ? `$share/visitors/${TOPIC}` : TOPIC, 1)) {
        await stage.rest(VISIT_MS);
        work["short sessions"] += 1;
      }
      if (visit % 2 === 0) client?.breakOff();
      else client?.disconnect();
    });
  }
  stage.repeat(RETRY_MS, async () => {
    const client = await stage.connect(stage.anyNode(), { clientId: "loose", level: 4 });
    const endMs = performance.now() + PUBLISHER_STAY_MS * stage.random();
    for (; client?.isOpen && stage.goesOn && performance.now() < endMs; await stage.rest(LOOSE.pauseMs)) {
      for (let at = 0; at < LOOSE.burst; at++)
        client.publishLoose(TOPIC, String(work["QoS 0 publishes"] + at).padEnd(LOOSE.payloadBytes));
      work["QoS 0 publishes"] += LOOSE.burst;
    }
    client?.disconnect();
  });
  stage.repeat(1_500, async (number) => {
    const path = topicPath(`visitors/passing/${number}`);
    await stage.manage("POST", `${path}/messages?retain=true`, { number });
    await stage.remove(path);
    const { status } = await stage.insist(["GET", `${path}/retained`]);
    if (status !== 404)
      stage.report("phantom", `${path}/retained answers ${status} after the topic's deletion`);
    work["topics made and deleted"] += 1;
  });
  return { work: () => work };
}
