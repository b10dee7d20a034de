/**
 * Tests the MQTT user property `jangada-last`, with which a subscriber asks for stored messages. The subscribers have
 * persistent sessions at QoS 2. They drop their connection every few messages, and subscribe again at any node. They
 * must get the stored messages and then the live ones, without a gap or a duplicate.
 */
import type { IPublishPacket } from "mqtt-packet";
import { waitUntil } from "../../../lib/support.ts";
import { ClientStore } from "../../harness/strict-client.ts";
import { type Feature, RETRY_MS, type Stage } from "../stage.ts";

const TOPIC = "past/readings";
const LAST = 20;
const LIVE_MESSAGES = 3;
const STAY_MS_MAX = 2_000;
const EXPIRY_SECONDS = 150;

export async function begin(stage: Stage): Promise<Feature> {
  const work = { "stored messages": 0, "readers that came to live messages": 0 };
  stage.repeat(RETRY_MS, (number) => stage.publish(TOPIC, String(number), "?qos=2"));
  stage.repeat(RETRY_MS, async (number) => {
    const options = { clientId: `past-${number}`, kept: true, clean: false, expirySeconds: EXPIRY_SECONDS };
    const store = new ClientStore();
    let previous: number | null = null;
    let live = 0;
    const onMessage = (payload: string, { properties }: IPublishPacket): void => {
      if (previous !== null && Number(payload) !== previous + 1)
        stage.report("gap", `${options.clientId} got ${payload} after ${previous}`);
      previous = Number(payload);
      if (properties?.userProperties?.["jangada-id"] === undefined) live += 1;
      else work["stored messages"] += 1;
    };
    while (live < LIVE_MESSAGES && stage.goesOn) {
      const client = await stage.connect(
        stage.anyNode(),
        { ...options, receiveMax: 3 },
        {
          onMessage(payload, packet) {
            onMessage(payload, packet);
            if (stage.random() < 0.15) setImmediate(() => client?.breakOff());
          },
        },
        store,
      );
      void client?.subscribe([TOPIC], 2, { "jangada-last": String(LAST) });
      await waitUntil(() => client?.isOpen !== true, STAY_MS_MAX * stage.throttle.stretch, RETRY_MS);
      client?.breakOff();
      await stage.rest(RETRY_MS);
    }
    if (live >= LIVE_MESSAGES) work["readers that came to live messages"] += 1;
    // End the session with a clean start. Otherwise it would keep retention from removing messages until it expires.
    (await stage.connect(stage.anyNode(), { clientId: options.clientId }))?.disconnect();
  });
  return { work: () => work };
}
