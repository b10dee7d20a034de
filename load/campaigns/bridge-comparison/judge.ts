/** Compares the messages that mosquitto's bridge and Jangada's bridge delivered at each end in each step. It does no I/O. */
import { isDeepStrictEqual } from "node:util";
import { ENDS, type End, type LineSet, NOTICES, type Protocol } from "./lines.ts";
import type { Publish, Step } from "./script.ts";

export interface Heard {
  readonly topic: string;
  readonly payload: string;
  readonly retain: boolean;
  readonly qos: number;
}

export interface Seen {
  readonly heard: readonly Heard[];
  readonly retained: Readonly<Record<string, string>>;
}

/** The ways in which Jangada's bridge may differ from mosquitto's. docs/reference/mosquitto-import.md has a row for each. */
export const BETTER = {
  repeats: "mosquitto repeats a retained message that the end already has",
  outdated: "mosquitto leaves or brings back a retained value that was replaced or deleted",
  "qos-0": "mosquitto loses a message that was published at QoS 0 during an outage",
  session:
    "over MQTT 5.0, mosquitto asks for no session expiry, and loses the incoming messages of an outage",
  restart: "with a clean session at the far end only, mosquitto loses its outgoing queue when it restarts",
  order: "mosquitto delivers a retained message of an outage out of order",
  acknowledged: "mosquitto passes a message on at QoS 0, and Jangada at QoS 1",
} as const;

export interface Difference {
  /** The accepted kind of difference, or `null` if it is a bug. */
  readonly better: keyof typeof BETTER | null;
  readonly detail: string;
}

type Bridge = "mosquitto" | "jangada";
type Both<Value> = Readonly<Record<Bridge, Value>>;
type Reason = Difference["better"];

const both = <Value>(of: (bridge: Bridge) => Value): Both<Value> => ({
  mosquitto: of("mosquitto"),
  jangada: of("jangada"),
});

const words = (heard: readonly Heard[]): string =>
  heard.map(({ topic, payload, retain, qos }) => `${topic}=${payload}${retain ? "r" : ""}q${qos}`).join(" ");

const isRising = (payloads: readonly string[]): boolean =>
  payloads.every((payload, at) => at === 0 || Number(payloads[at - 1]) < Number(payload));

export class Judge {
  readonly #set: LineSet;
  readonly #protocol: Protocol;
  readonly #published = new Map<string, Publish>();
  /** The sequence number of the publish that last cleared each topic's retained message. */
  readonly #deleted = new Map<string, number>();
  /** The publishes that were queued in the local mosquitto when it restarted without saving its queue. */
  readonly #forgotten = new Set<Publish>();
  /** The payloads that each broker has received since its data was last deleted. */
  readonly #known = both(() => ({ near: new Set<string>(), far: new Set<string>() }));

  constructor(set: LineSet, protocol: Protocol) {
    this.#set = set;
    this.#protocol = protocol;
  }

  compare(step: Step, seen: Both<Readonly<Record<End, Seen>>>): Difference[] {
    for (const publish of [...step.before, ...step.publishes]) {
      this.#published.set(String(publish.serial), publish);
      if (publish.kind === "deletion") this.#deleted.set(publish.topic, publish.serial);
    }
    if (step.fault === "restart-near" && this.#set.restartLosesQueue)
      for (const publish of step.before) if (publish.end === "near") this.#forgotten.add(publish);
    return ENDS.flatMap((end) => {
      const here = both((bridge) => seen[bridge][end]);
      if (step.fault === `wipe-${end}`) both((bridge) => this.#known[bridge][end].clear());
      const found = [
        ...(step.fault === null ? this.#ofLive(end, here) : this.#ofOutage(step, end, here)),
        ...this.#ofRetained(here),
      ];
      both((bridge) => here[bridge].heard.map(({ payload }) => this.#known[bridge][end].add(payload)));
      return found.map(({ better, detail }) => ({ better, detail: `at the ${end} end, ${detail}` }));
    });
  }

  /** Compares a step in which the link was up. Both bridges must then deliver the same messages in the same order, even across topics. */
  #ofLive(end: End, seen: Both<Seen>): Difference[] {
    const { mosquitto, jangada } = both((bridge) => seen[bridge].heard);
    if (isDeepStrictEqual(mosquitto, jangada)) return [];
    const raised = mosquitto.map((one, at) => {
      const isRaised = jangada[at]?.qos === 1 && this.#published.get(one.payload)?.end !== end;
      return isRaised ? { ...one, qos: 1 } : one;
    });
    const better = isDeepStrictEqual(raised, jangada) ? "acknowledged" : null;
    return [{ better, detail: `mosquitto gave [${words(mosquitto)}] and Jangada [${words(jangada)}]` }];
  }

  /** Compares a step with an outage. Each topic is compared separately, because retained messages are resent in no particular order. */
  #ofOutage(step: Step, end: End, seen: Both<Seen>): Difference[] {
    const topics = new Set([...seen.mosquitto.heard, ...seen.jangada.heard].map(({ topic }) => topic));
    return [...topics].flatMap((topic) => {
      const heard = both((bridge) => seen[bridge].heard.filter((one) => one.topic === topic));
      const reasons = NOTICES.test(topic)
        ? this.#ofNotices(step, end, heard)
        : [
            ...this.#ofMessages(end, heard, this.#ageOf(topic, seen.jangada), this.#isNewer(topic, seen)),
            ...this.#ofDeletions(step, end, topic, heard),
          ];
      const detail = `mosquitto gave [${words(heard.mosquitto)}] and Jangada [${words(heard.jangada)}]`;
      return [...new Set(reasons)].map((better) => ({ better, detail }));
    });
  }

  /** Compares the changes of the bridges' status messages. A broker that restarted is skipped, because its subscriber missed some. */
  #ofNotices({ fault }: Step, end: End, heard: Both<readonly Heard[]>): Reason[] {
    const { mosquitto, jangada } = both((bridge) =>
      heard[bridge].map(({ payload }) => payload).filter((payload, at, all) => payload !== all[at - 1]),
    );
    return fault?.endsWith(end) || isDeepStrictEqual(mosquitto, jangada) ? [] : [null];
  }

  /** Compares a topic's messages. `age` is the sequence number of Jangada's retained value, and `isNewer` is true if mosquitto's is older. */
  #ofMessages(end: End, heard: Both<readonly Heard[]>, age: number, isNewer: boolean): Reason[] {
    const all = both((bridge) => heard[bridge].filter(({ payload }) => payload !== ""));
    const firsts = both((bridge) =>
      all[bridge].filter(
        ({ payload }, at, list) =>
          !this.#known[bridge][end].has(payload) && list.findIndex((one) => one.payload === payload) === at,
      ),
    );
    const payloads = both((bridge) => firsts[bridge].map(({ payload }) => payload));
    const repeats = both((bridge) => all[bridge].length - firsts[bridge].length);
    const reasons: Reason[] = [];
    if (repeats.jangada !== repeats.mosquitto)
      reasons.push(repeats.jangada < repeats.mosquitto ? "repeats" : null);
    for (const { payload, retain } of firsts.mosquitto) {
      const ours = firsts.jangada.find((one) => one.payload === payload);
      const publish = this.#published.get(payload);
      // Jangada's bridge delivered this message in an earlier step, and mosquitto's bridge delivers it only now.
      if (ours === undefined && this.#known.jangada[end].has(payload)) reasons.push("outdated");
      else if (ours === undefined)
        reasons.push(
          publish?.kind === "retained" && publish.serial < age && !this.#waited(publish) ? "outdated" : null,
        );
      else if (ours.retain !== retain) reasons.push(retain && Number(payload) < age ? "outdated" : null);
    }
    for (const payload of payloads.jangada.filter((one) => !payloads.mosquitto.includes(one))) {
      const publish = this.#published.get(payload);
      const loss = publish && this.#crosses(publish) ? this.#lossOf(publish) : null;
      reasons.push(loss ?? (isNewer && publish?.serial === age ? "outdated" : null));
    }
    const shared = both((bridge) =>
      payloads[bridge].filter((one) => payloads.mosquitto.includes(one) && payloads.jangada.includes(one)),
    );
    if (!isDeepStrictEqual(shared.mosquitto, shared.jangada))
      reasons.push(isRising(shared.jangada) ? "order" : null);
    return reasons;
  }

  /** Compares the number of deletions, which all have the same empty payload. The check of the retained values covers their order. */
  #ofDeletions(step: Step, end: End, topic: string, heard: Both<readonly Heard[]>): Reason[] {
    const counts = both((bridge) => heard[bridge].filter(({ payload }) => payload === "").length);
    const extra = counts.jangada - counts.mosquitto;
    if (extra === 0) return [];
    const lost = [...step.before, ...step.publishes].filter(
      (one) => one.kind === "deletion" && one.topic === topic && one.end !== end && !this.#waited(one),
    );
    if (extra < 0 || extra > lost.length) return [null];
    return lost.map((one) => this.#lossOf(one) ?? "outdated");
  }

  #ofRetained(seen: Both<Seen>): Difference[] {
    const topics = new Set(Object.keys({ ...seen.mosquitto.retained, ...seen.jangada.retained }));
    return [...topics].flatMap((topic) => {
      const { mosquitto, jangada } = both((bridge) => seen[bridge].retained[topic] ?? "nothing");
      if (mosquitto === jangada) return [];
      const detail = `${topic} retains ${mosquitto} with mosquitto and ${jangada} with Jangada`;
      return [{ better: !NOTICES.test(topic) && this.#isNewer(topic, seen) ? "outdated" : null, detail }];
    });
  }

  #isNewer(topic: string, seen: Both<Seen>): boolean {
    return this.#ageOf(topic, seen.jangada) > this.#ageOf(topic, seen.mosquitto);
  }

  /** Returns the sequence number of the publish that last set or cleared the topic's retained value at this broker. */
  #ageOf(topic: string, { retained }: Seen): number {
    const value = retained[topic];
    if (value === undefined) return this.#deleted.get(topic) ?? 0;
    const publish = this.#published.get(value);
    return publish?.topic === topic && publish.kind === "retained" ? publish.serial : -1;
  }

  #keeps({ end }: Publish): boolean {
    return this.#set.drops?.includes(end) !== true;
  }

  #crosses({ end, topic }: Publish): boolean {
    return topic.startsWith("both/") || topic.startsWith(end === "near" ? "out/" : "in/");
  }

  /** Returns whether mosquitto queues this publish during an outage. */
  #waited(publish: Publish): boolean {
    return this.#keeps(publish) && this.#lossOf(publish) === null;
  }

  /** Returns the reason why mosquitto loses this publish during an outage, although its configuration says to keep it. */
  #lossOf(publish: Publish): Reason {
    if (!this.#keeps(publish)) return null;
    if (publish.qos === 0) return "qos-0";
    if (this.#forgotten.has(publish)) return "restart";
    return this.#protocol === "5.0" && publish.end === "far" ? "session" : null;
  }
}
