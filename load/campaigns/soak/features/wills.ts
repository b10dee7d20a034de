import { SLOTS } from "../site.ts";
import type { Feature, Stage } from "../stage.ts";
import { Timetable } from "../timetable.ts";

const TOPIC = "wills/gone";
const DELAY_SECONDS = 5;
const STAY_MS_MAX = 3_000;

export async function begin(stage: Stage): Promise<Feature> {
  const timetable = new Timetable(stage.report);
  await stage.follow(TOPIC, (payload) => timetable.take(payload));
  for (const slot of SLOTS) {
    stage.repeat(500, async (number) => {
      // Measure the will's delay from before the CONNECT, because the client's node may fail at any time after that.
      const entry = timetable.add(`mortal-${slot}-${number}`, DELAY_SECONDS * 1000);
      // Every other will has a delay that outlasts its session. It is published when the session expires, which tests the expiry time.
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
