/** Measures how long a cluster of three nodes acknowledges no writes after its leader is killed. */
import { delay } from "../../lib/support.ts";
import { follow, machineMs } from "../clients/schedule.ts";
import { numberedPayload, WARM_UP_BASE } from "../clients/sequence.ts";
import type { Group } from "../contestants.ts";
import type { Columns, Sample } from "../report.ts";
import { contest, type Measure, PAYLOAD_BYTES, type Part } from "../rounds.ts";
import { jangadaReplicas } from "../stores/jangada.ts";
import { natsReplicas } from "../stores/nats.ts";
import { at, type FollowerClient, type Replicas } from "../stores/store.ts";

const SECONDS = 20;
/** Messages per second. New messages do not wait for earlier ones, so retries do not lengthen the outage. */
const RATE = 50;
/** The fraction of the run after which the leader is killed. */
const KILL_AFTER = 1 / 4;
/** The retry policy: the timeout of an attempt, the pause after it, and the time limit for a message. */
const RETRY = { timeoutMs: 1_000, pauseMs: 250, totalMs: 40_000 };

/** Returns the longest interval between two successive times. */
export function longestGap(times: readonly number[]): number {
  const sorted = [...times].sort((a, b) => a - b);
  return sorted.slice(1).reduce((longest, time, index) => Math.max(longest, time - at(sorted, index)), 0);
}

/** Returns "ok" if each acknowledged payload is stored exactly once, and otherwise the failure. */
export function judgePayloads(acknowledged: readonly string[], stored: readonly string[]): string {
  const distinct = new Set(stored);
  const lost = acknowledged.filter((payload) => !distinct.has(payload)).length;
  if (lost > 0) return `${lost} LOST`;
  return stored.length > distinct.size ? `${stored.length - distinct.size} DUPLICATED` : "ok";
}

/** Publishes a message with retries. Returns the time of its acknowledgement, or the last error. */
async function publish(client: FollowerClient, key: string, payload: string): Promise<number | Error> {
  const endMs = machineMs() + RETRY.totalMs;
  for (;;) {
    const outcome = await client
      .publish(key, payload, RETRY.timeoutMs)
      .then(machineMs, (error: Error) => error);
    if (typeof outcome === "number" || machineMs() > endMs) return outcome;
    await delay(RETRY.pauseMs);
  }
}

async function killUnderLoad(client: FollowerClient, group: Group, seconds: number): Promise<Sample> {
  const messages = Math.ceil(RATE * seconds);
  const payloads = Array.from({ length: messages }, (_, index) =>
    numberedPayload(WARM_UP_BASE + index, PAYLOAD_BYTES),
  );
  const pending: Promise<number | Error>[] = [];
  const sending = follow({ startMs: machineMs(), rate: RATE, messages }, (index) => {
    pending.push(publish(client, `key-${index}`, at(payloads, index)));
  });
  try {
    await delay(1000 * seconds * KILL_AFTER);
    await group.kill(await client.leader());
  } finally {
    // Finish the load after a failure too, so that it does not overlap the next run.
    await sending;
    await Promise.all(pending);
  }
  const times = (await Promise.all(pending)).map((outcome) => {
    if (typeof outcome === "number") return outcome;
    throw new Error(`a message was never acknowledged: ${outcome.message}`);
  });
  return { outage: longestGap(times), proof: judgePayloads(payloads, await client.readAll()) };
}

const TITLE = "Failover";
const COLUMNS: Columns = { outage: "longest time without an acknowledgement" };
const TEXT = `A client publishes ${RATE} messages a second to a follower, and the leader of three nodes gets \`kill -9\`. Both clusters have their default timeouts, and the client retries the same way. Every acknowledged message must be stored exactly once. Jangada detects the closed connections; a leader that only stops responding takes it one to two seconds to detect.`;

export const failover: Part = {
  title: TITLE,
  columns: COLUMNS,
  note: TEXT,
  page: { title: TITLE, text: TEXT, columns: COLUMNS, headlines: [{ figure: "outage" }] },
  run(settings) {
    const seconds = settings.given.number("duration", SECONDS);
    const measure: Measure<Replicas> = async (replicas, group) => {
      const client = await replicas.connect("failover");
      return killUnderLoad(client, group, seconds).finally(() => client.close());
    };
    return contest(settings, {
      contestants: [...jangadaReplicas(settings), natsReplicas()],
      works: [["leader killed", measure]],
    });
  },
};
