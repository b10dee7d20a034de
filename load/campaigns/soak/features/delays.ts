/** Delayed messages over HTTP, and over MQTT at QoS 2. Each comes once and not early, and a cancelled one never comes. */
import { waitUntil } from "../../../lib/support.js";
import { Seat } from "../../harness/seat.js";
import { type Feature, jsonOf, PATIENCE_MS, RETRY_MS, type Request, type Stage } from "../stage.js";
import { Timetable } from "../timetable.js";

const TOPIC = "delays/due";
const DELAY_MS = { min: 500, max: 12_000 } as const;

export async function begin(stage: Stage): Promise<Feature> {
  const { login, report, random } = stage;
  const timetable = new Timetable(stage.report);
  await stage.follow(TOPIC, (payload) => timetable.take(payload));
  const nextDelayMs = (): number => Math.round(DELAY_MS.min + random() ** 2 * (DELAY_MS.max - DELAY_MS.min));
  const work = { "sent over HTTP": 0, "sent over MQTT": 0, cancelled: 0 };
  stage.repeat(300, async (number) => {
    const delayMs = nextDelayMs();
    const entry = timetable.add(`http-${number}`, delayMs);
    await stage.publish(TOPIC, entry.payload, `?delay=${delayMs}ms&key=${entry.payload}`);
    work["sent over HTTP"] += 1;
    if (number % 3 !== 0) {
      entry.fate = "due";
      return;
    }
    const request: Request = ["DELETE", `/delayed?topic=${TOPIC}&key=${entry.payload}`];
    const answer = await stage.insist(request);
    // The message was due already, or an attempt without an answer has cancelled it.
    if (answer.status === 404) return;
    jsonOf(request, answer);
    entry.fate = "cancelled";
    work.cancelled += 1;
  });
  const onDone = (): void => {
    work["sent over MQTT"] += 1;
  };
  const seat = new Seat({ name: "delayer", level: 5, login, report, events: { onDone } });
  await seat.settle(stage.anyNode(), true);
  seat.roam(stage.anyNode);
  stage.repeat(5_000, () => seat.hop(false));
  stage.repeat(500, (number) => {
    if (seat.client === undefined) return;
    const delayMs = nextDelayMs();
    const entry = timetable.add(`mqtt-${number}`, delayMs);
    // The session repeats it until it is stored.
    entry.fate = "due";
    seat.client.publish(`$delayed/${delayMs}ms/${TOPIC}`, entry.payload, 2);
  });
  return {
    work: () => ({ ...work, published: timetable.count }),
    async check() {
      await waitUntil(() => timetable.isComplete, PATIENCE_MS, RETRY_MS);
      timetable.judge();
    },
  };
}
