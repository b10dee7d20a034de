import { SLOTS } from "../site.js";
import type { Feature, Stage } from "../stage.js";
import { Timetable } from "../timetable.js";

const TOPIC = "wills/gone";
const DELAY_SECONDS = 5;
const STAY_MS_MAX = 3_000;

export async function begin(stage: Stage): Promise<Feature> {
  const timetable = new Timetable(stage.report);
  await stage.follow(TOPIC, (payload) => timetable.take(payload));
  for (const slot of SLOTS) {
    stage.repeat(500, async (number) => {
      // The delay counts from the CONNECT here, because the cluster may lose the node at any time after it.
      const entry = timetable.add(`mortal-${slot}-${number}`, DELAY_SECONDS * 1000);
      // Every second will has a delay longer than its session's expiry. Such a will is published at the expiry, and so reveals its time.
      const [willDelayInterval, expirySeconds] =
        number % 2 === 0 ? [DELAY_SECONDS, 2 * DELAY_SECONDS] : [3_600, DELAY_SECONDS];
      const will = {
        topic: TOPIC,
        payload: entry.payload,
        qos: 1,
        properties: { willDelayInterval },
      } as const;
      const client = await stage.connect(stage.nodeAt(slot), {
        clientId: entry.payload,
        kept: true,
        expirySeconds,
        will,
      });
      if (client === null) return;
      entry.fate = "due";
      await stage.rest(STAY_MS_MAX * stage.random() ** 2);
      client.breakOff();
    });
  }
  return { work: () => ({ published: timetable.count }), check: () => timetable.check() };
}
