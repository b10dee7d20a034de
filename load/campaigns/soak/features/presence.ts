/**
 * Browser tabs and devices announce their presence at every node. A client must count as online for as long as it is
 * connected, even if its node was declared down. Online and offline events must alternate, and a client goes offline
 * only after its grace period.
 */

import type { ClusterNode } from "../../../lib/cluster-node.ts";
import { eventsOf, openTab, payloadsOf } from "../../../lib/presence.ts";
import { openSse, type SseStream } from "../../../lib/sse-stream.ts";
import { delay } from "../../../lib/support.ts";
import { pick, until, untilEqual } from "../../harness/campaign.ts";
import { SLOTS } from "../site.ts";
import { type Feature, RETRY_MS, type Stage } from "../stage.ts";
import { expectWaited } from "../timetable.ts";

const GRACE_SECONDS = 2;
/** A grace period that is long enough for a member to come back after it was declared down. */
const LONG_GRACE_SECONDS = 12;
/** How long after a grace period the test still watches for a wrong end event. */
const WATCH_MS = 1_500;
const STAY_MS_MAX = 4_000;

interface Connection {
  isOpen(): boolean;
  close(): void;
}

/** Connects a client with a presence, or returns `null` on failure. The presence's `info` is the time just before connecting. */
type Connect = (stage: Stage, node: ClusterNode, topic: string) => Promise<Connection | null>;

const tab: Connect = async (stage, node, topic) => {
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

const device: Connect = async (stage, node, topic) => {
  const userProperties = {
    "jangada-presence": topic,
    "jangada-grace": String(GRACE_SECONDS),
    "jangada-info": String(performance.now()),
  };
  const client = await stage.connect(node, { clientId: topic, userProperties });
  return client && { isOpen: () => client.isOpen, close: () => client.breakOff() };
};

export async function begin(stage: Stage): Promise<Feature> {
  /** The `info` field of each client that is online, by presence topic. */
  const online = new Map<string, number>();
  /** The `since` field of each topic's presence. It stays the same if a reconnect only replaces the `info`. */
  const beginnings = new Map<string, number>();
  const work = { begun: 0, ended: 0, "looks that found all lasting tabs online": 0 };
  const compareMembers = await stage.follow("presence/#", (payload, topic) => {
    const sinceMs = online.get(topic);
    if (payload === "") {
      if (sinceMs === undefined) stage.report("doubled", `${topic} ended twice`);
      else expectWaited(stage.report, `${topic} ended`, sinceMs, GRACE_SECONDS * 1000);
      online.delete(topic);
      work.ended += 1;
    } else {
      const { since, info } = JSON.parse(payload) as { since: number; info: string };
      const isReplacement = since === beginnings.get(topic) && Number(info) !== sinceMs;
      online.set(topic, Number(info));
      if (sinceMs !== undefined && isReplacement) return;
      if (sinceMs !== undefined) stage.report("doubled", `${topic} began twice`);
      beginnings.set(topic, since);
      work.begun += 1;
    }
  });
  const visit = (connect: Connect, slot: number, topic: string, stayMs: () => number): void =>
    stage.repeat(RETRY_MS, async () => {
      const connection = await connect(stage, stage.nodeAt(slot), topic);
      if (connection === null) return;
      await until(`${topic} begins`, () => online.has(topic) || !connection.isOpen());
      await stage.rest(stayMs(), () => !connection.isOpen());
      connection.close();
      await until(`${topic} ends`, () => !online.has(topic));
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
  return {
    work: () => work,
    check: () => until("all presences have ended", () => online.size === 0).then(compareMembers),
    async close() {
      await stage.grant(stage.login.name, ["write"], "online/#");
      await stage.manage("PUT", "/presence/clients", { enabled: true });
      await loseMember(stage, "leader", "kill");
      await loseMember(stage, "follower", "kill");
      await loseMember(stage, "follower", "pause");
      await stage.manage("PUT", "/presence/clients", { enabled: false });
    },
  };
}

/**
 * Kills or pauses a member. A user whose connections were all at that member must go offline once, after the grace
 * period. A user must stay online if it has a connection elsewhere, or if it reconnects or the member resumes within
 * the grace period.
 */
async function loseMember(stage: Stage, role: "leader" | "follower", fault: "kill" | "pause"): Promise<void> {
  const { cluster } = stage.site;
  const victim = await cluster[role]();
  const other = pick(
    cluster.nodes.filter((node) => node !== victim),
    stage.random,
  );
  const clientId = `${fault}-${role}`;
  const topicOf = (name: string): string => `online/${clientId}/${name}`;
  const open = (node: ClusterNode, name: string, graceSeconds = GRACE_SECONDS): Promise<SseStream> =>
    openTab(node.http, topicOf(name), graceSeconds);
  const expectEvents = (name: string, events: string, { http } = other): Promise<void> =>
    untilEqual(topicOf(name), () => eventsOf(http, topicOf(name)), events);
  const expectEnd = async (name: string, sinceMs: number): Promise<void> => {
    await expectEvents(name, "arrives, ends");
    expectWaited(stage.report, `${topicOf(name)} ended`, sinceMs, 1_000 * GRACE_SECONDS);
  };
  await stage.untilAllApplied();
  const tabs = [await open(victim, "back", LONG_GRACE_SECONDS)];
  for (const name of ["gone", "gone"]) tabs.push(await open(victim, name));
  const shared = [await open(victim, "shared"), await open(other, "shared")];
  const userProperties = { "jangada-presence": topicOf("device"), "jangada-grace": String(GRACE_SECONDS) };
  await stage.connect(victim, { clientId, userProperties });
  (await open(other, "device")).close();
  await delay(1_000 * GRACE_SECONDS + WATCH_MS);
  for (const name of ["back", "gone", "shared", "device"]) await expectEvents(name, "arrives");

  const lostMs = performance.now();
  await victim[fault]();
  await Promise.all([expectEnd("gone", lostMs), expectEnd("device", lostMs)]);
  const longGrace = delay(1_000 * (LONG_GRACE_SECONDS - GRACE_SECONDS) + WATCH_MS);
  if (fault === "kill") tabs.push(await open(other, "back", LONG_GRACE_SECONDS));
  await (fault === "kill" ? victim.start() : victim.resume());
  await expectEvents("shared", "arrives");
  for (const stream of shared) stream.close();
  await Promise.all([expectEnd("shared", performance.now()), longGrace]);
  for (const node of cluster.nodes) {
    await expectEvents("back", "arrives", node);
    // The streams of a paused member are still open when it wakes up.
    await expectEvents("gone", fault === "kill" ? "arrives, ends" : "arrives, ends, arrives", node);
  }
  const reasons = async (): Promise<unknown[]> =>
    (await payloadsOf(other.http, `$clients/${clientId}`)).map((payload) => JSON.parse(payload).reason);
  await untilEqual(`the reasons in $clients/${clientId}`, reasons, [null, "node_down"]);
  for (const stream of tabs) stream.close();
}
