/**
 * The load generator of the one-hour benchmark. It has its own process, so that sampling the node does not delay it.
 *
 *   start StartArgs -> null, once all clients are connected and the schedule runs
 *   measure -> null; ends the warm-up
 *   sample -> Notes
 *   finish -> Finish, once all expected messages have arrived
 */
import { serveCommands } from "../../../lib/loader.ts";
import type { Address } from "../../../lib/server.ts";
import { delay, waitUntil } from "../../../lib/support.ts";
import { watchCollections } from "../collections.ts";
import { byKind, KIND_NAMES, type Kind, type Outcome, type Plan } from "../run.ts";
import { Flow } from "./flow.ts";
import { consumer, resumers, streams } from "./http.ts";
import { pairs, sessions, visitors } from "./mqtt.ts";
import type { Begin, Send } from "./stage.ts";
import { type Notes, Watch } from "./watch.ts";

export interface StartArgs {
  readonly plan: Plan;
  readonly mqtt: Address;
  readonly http: Address;
}

export interface Finish extends Notes {
  readonly outcomes: Readonly<Record<Kind, Outcome>>;
}

const BEGIN: Readonly<Record<Kind, Begin>> = {
  pairs,
  streams,
  common: streams,
  consumer,
  visitors,
  sessions,
  resumers,
};
const DRAIN_MS_MAX = 60_000;
/** An extra wait at the end, to catch duplicates of the last messages. */
const LINGER_MS = 500;

const watch = new Watch();
watchCollections((collection) => watch.collected(collection));
let flows: Readonly<Record<Kind, Flow>>;

async function start({ plan, mqtt, http }: StartArgs): Promise<void> {
  flows = byKind((kind) => {
    const { count, rate } = plan.sizes[kind];
    const seconds = plan.warmUpSeconds + plan.seconds;
    return new Flow(kind === "common" ? 1 : count, rate, seconds, (ms) => watch.delivered(kind, ms));
  });
  let begin = (): void => undefined;
  const started = new Promise<void>((resolve) => {
    begin = resolve;
  });
  const senders: (readonly [Flow, Send])[] = [];
  for (const kind of KIND_NAMES) {
    const flow = flows[kind];
    senders.push([flow, await BEGIN[kind]({ kind, plan, flow, mqtt, http, started })]);
  }
  // Stagger the schedules, so that the kinds of load do not all publish at the same instant.
  senders.forEach(([flow], at) => {
    flow.startMs = performance.now() + 7.3 * at;
  });
  begin();
  setInterval(() => {
    const nowMs = performance.now();
    watch.tick(nowMs);
    for (const [flow, send] of senders) flow.sendDue(nowMs, send);
  }, 1);
}

async function finish(): Promise<Finish> {
  await waitUntil(() => KIND_NAMES.every((kind) => flows[kind].isOver), DRAIN_MS_MAX);
  await delay(LINGER_MS);
  watch.closePeak();
  const outcomes = byKind((kind) => ({ latency: watch.whole(kind), proof: flows[kind].proof }));
  return { ...watch.take(), outcomes };
}

serveCommands({ start, measure: () => watch.clear(), sample: () => watch.take(), finish });
