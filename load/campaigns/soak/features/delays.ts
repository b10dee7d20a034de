/** Tests delayed messages over HTTP and over MQTT at QoS 2. Each must arrive once and not early, and a cancelled one must never arrive. */

import { repeatable } from "../../../lib/retained-api.ts";
import { delay, inParallel } from "../../../lib/support.ts";
import { untilEqual } from "../../harness/campaign.ts";
import { KeptSession } from "../../harness/kept-session.ts";
import { type Feature, jsonOf, type Request, type Stage } from "../stage.ts";
import { Timetable } from "../timetable.ts";

const TOPIC = "delays/due";
const DELAY_MS = { min: 500, max: 12_000 } as const;
const BURST = { topic: "delays/burst", messages: 2_000, senders: 32 } as const;
const DOWN_MS = 3_000;

export async function begin(stage: Stage): Promise<Feature> {
  const { login, report, random } = stage;
  const timetable = new Timetable(stage.report);
  const compareMembers = await stage.follow(TOPIC, (payload) => timetable.take(payload));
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
    // A 404 means that the message was already due, or that an earlier attempt cancelled it and lost its response.
    if (answer.status === 404) return;
    jsonOf(request, answer);
    entry.fate = "cancelled";
    work.cancelled += 1;
  });
  const onDone = (): void => {
    work["sent over MQTT"] += 1;
  };
  const session = new KeptSession({ name: "delayer", level: 5, login, report, events: { onDone } });
  await session.settle(stage.anyNode(), true);
  session.roam(stage.anyNode);
  stage.repeat(5_000, () => session.hop(false));
  stage.repeat(500, (number) => {
    if (session.client === undefined) return;
    const delayMs = nextDelayMs();
    const entry = timetable.add(`mqtt-${number}`, delayMs);
    // The message is certain to be stored, because the session resends it until it is acknowledged.
    entry.fate = "due";
    session.client.publish(`$delayed/${delayMs}ms/${TOPIC}`, entry.payload, 2);
  });
  return {
    work: () => ({ ...work, published: timetable.count }),
    check: () => timetable.check().then(compareMembers),
    close: () => killAllWhileWaiting(stage),
  };
}

/** Kills the leader, and then all members, while thousands of delayed messages are waiting. */
async function killAllWhileWaiting(stage: Stage): Promise<void> {
  const { nodes } = stage.site.cluster;
  const timetable = new Timetable(stage.report);
  const [dueMs, stampedMs] = [new Map<string, number>(), new Map<string, number>()];
  const compareMembers = await stage.follow(BURST.topic, (payload, _, { timestamp }) => {
    timetable.take(payload);
    stampedMs.set(payload, Number(timestamp));
  });
  const send = (name: string, count: number, delayMsMax: number): Promise<void> =>
    inParallel(count, BURST.senders, async (number) => {
      const delayMs = Math.ceil(delayMsMax * stage.random());
      const entry = timetable.add(`${name}-${number}`, delayMs);
      const path = `/topic/messages?topic=${BURST.topic}&delay=${delayMs}ms`;
      const { due } = await stage.ask<{ due: number }>(repeatable(["POST", path, entry.payload]));
      dueMs.set(entry.payload, due);
      entry.fate = "due";
    });
  await send("first", BURST.messages, DELAY_MS.max);
  await Promise.all([stage.killLeader(), send("second", BURST.messages, DELAY_MS.max)]);
  await send("third", BURST.senders, DELAY_MS.max);
  await Promise.all(nodes.map((node) => node.kill()));
  if (timetable.isComplete) throw new Error("no message waited when all members were killed");
  await delay(DOWN_MS);
  await Promise.all(nodes.map((node) => node.start()));
  // Log time is now catching up with the downtime. That must not shorten the delays of new messages.
  await send("last", BURST.messages, DOWN_MS);
  await timetable.check().then(compareMembers);
  for (const [payload, ms] of stampedMs)
    if (ms < Number(dueMs.get(payload))) stage.report("early", `${payload} is stamped before its due time`);
  for (const node of nodes)
    await untilEqual(`delayed messages at node ${node.id}`, () => node.metric("jangada_delayed_messages"), 0);
}
