/**
 * Tabs and devices that hold presences at every node. A presence is there while its connection is, also after the node was declared down.
 * It begins and ends in turns, and ends after its grace and not before.
 */
import type { ClusterNode } from "../../../lib/cluster-node.js";
import { openSse } from "../../../lib/sse-stream.js";
import { SLOTS } from "../site.js";
import { type Feature, RETRY_MS, type Stage } from "../stage.js";
import { expectWaited } from "../timetable.js";

const GRACE_SECONDS = 2;
const STAY_MS_MAX = 4_000;

interface Holder {
  isOpen(): boolean;
  close(): void;
}

/** `null` if the connection fails. Its info is the time before it began, which is the earliest start of its grace. */
type Hold = (stage: Stage, node: ClusterNode, topic: string) => Promise<Holder | null>;

const tab: Hold = async (stage, node, topic) => {
  let isOpen = true;
  const onClose = (): void => {
    isOpen = false;
  };
  const path = `/stream?topic=presence/news&presence=${topic}&grace=${GRACE_SECONDS}&info=${performance.now()}`;
  const stream = await openSse(stage.http(node), path, null, { onEvent: () => undefined, onClose }).catch(
    () => null,
  );
  return stream && { isOpen: () => isOpen, close: stream.close };
};

const device: Hold = async (stage, node, topic) => {
  const userProperties = {
    "jangada-presence": topic,
    "jangada-grace": String(GRACE_SECONDS),
    "jangada-info": String(performance.now()),
  };
  const client = await stage.connect(node, { clientId: topic, userProperties });
  return client && { isOpen: () => client.isOpen, close: () => client.breakOff() };
};

export async function begin(stage: Stage): Promise<Feature> {
  /** The info of each presence, by topic. */
  const online = new Map<string, number>();
  const work = { begun: 0, ended: 0, "looks that found all lasting tabs online": 0 };
  await stage.follow("presence/#", (payload, topic) => {
    const sinceMs = online.get(topic);
    if (payload === "") {
      if (sinceMs === undefined) stage.report("doubled", `${topic} ended twice`);
      else expectWaited(stage.report, `${topic} ended`, sinceMs, GRACE_SECONDS * 1000);
      online.delete(topic);
      work.ended += 1;
    } else {
      if (sinceMs !== undefined) stage.report("doubled", `${topic} began twice`);
      online.set(topic, Number((JSON.parse(payload) as { info: string }).info));
      work.begun += 1;
    }
  });
  const visit = (hold: Hold, slot: number, topic: string, stayMs: () => number): void =>
    stage.repeat(RETRY_MS, async () => {
      const holder = await hold(stage, stage.nodeAt(slot), topic);
      if (holder === null) return;
      await stage.until(`${topic} begins`, () => online.has(topic) || !holder.isOpen());
      await stage.rest(stayMs(), () => !holder.isOpen());
      holder.close();
      await stage.until(`${topic} ends`, () => !online.has(topic));
    });
  const shortStayMs = (): number => STAY_MS_MAX * stage.random() ** 2;
  for (const slot of SLOTS) {
    visit(tab, slot, `presence/tab-${slot}`, shortStayMs);
    visit(device, slot, `presence/device-${slot}`, shortStayMs);
    visit(tab, slot, `presence/lasting-${slot}`, () => Number.POSITIVE_INFINITY);
  }
  stage.repeat(1_000, () => {
    if (SLOTS.every((slot) => online.has(`presence/lasting-${slot}`)))
      work["looks that found all lasting tabs online"] += 1;
  });
  return { work: () => work, check: () => stage.until("all presences have ended", () => online.size === 0) };
}
