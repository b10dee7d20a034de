/**
 * Writers at every node update retained values. When a node does not respond, a writer abandons the write and continues
 * at another node. An abandoned write must never overtake a later write, and the last value must be the retained value.
 */

import type { ClusterNode } from "../../../lib/cluster-node.ts";
import { type HistoryRecord, topicPath } from "../../../lib/http-client.ts";
import type { Address } from "../../../lib/server.ts";
import { waitUntil } from "../../../lib/support.ts";
import { until } from "../../harness/campaign.ts";
import { isSuccess } from "../../harness/publishers.ts";
import { ClientStore, type Outbound } from "../../harness/strict-client.ts";
import { Register } from "../register.ts";
import { SLOTS } from "../site.ts";
import { counterIn, type Feature, isPassing, RETRY_MS, type Stage } from "../stage.ts";

const PAUSE_MS = 500;
const ACK_TIMEOUT_MS = 1_000;
/** How long a device stays at another node before it tries its own again. */
const AWAY_MS = 4_000;
/** A write that gets a 504 after this long can no longer take effect. Other failures take `SETTLED_MS` (docs/protocols/guarantees.md). */
const DEADLINE_MS = 10_000;
const SETTLED_MS = 12_000;

interface Writer {
  readonly stage: Stage;
  readonly slot: number;
  /** Creates a new topic for a writer, with the checker (`Register`) for its values. */
  readonly addRegister: () => Register;
  readonly onAcknowledged: () => void;
  readonly givenUp: { mqtt: number; http: number };
}

export async function begin(stage: Stage): Promise<Feature> {
  const all: Register[] = [];
  const givenUp = { mqtt: 0, http: 0 };
  const work: Record<string, number> = {};
  const writer = (kind: string, slot: number): Writer => {
    const addRegister = (): Register => {
      const register = new Register(`order/${kind}-${slot}/${all.length}`, stage.report);
      all.push(register);
      return register;
    };
    return {
      stage,
      slot,
      givenUp,
      addRegister,
      onAcknowledged: counterIn(work, `${kind} writer of slot ${slot}`),
    };
  };
  for (const slot of SLOTS) {
    writeOverMqtt(writer("kept", slot), true);
    writeOverMqtt(writer("clean", slot), false);
    writeOverHttp(writer("http", slot));
  }
  await stage.follow("order/#", (payload, topic) =>
    all.find((one) => one.topic === topic)?.take(Number(payload)),
  );
  const onRead = counterIn(work, "reads of the retained values");
  stage.repeat(PAUSE_MS, async () => {
    await readRetained(stage, all, () => stage.http());
    onRead();
  });
  return {
    work: () => work,
    figures: () => ({ "given up over MQTT": givenUp.mqtt, "given up over HTTP": givenUp.http }),
    async check() {
      for (const slot of SLOTS) await readRetained(stage, all, () => stage.http(stage.nodeAt(slot)));
      await until("the last values have come", () => all.every((one) => one.stored >= one.acknowledged));
      for (const register of all) register.judge();
    },
  };
}

async function readRetained(
  stage: Stage,
  registers: readonly Register[],
  where: () => Address,
): Promise<void> {
  const reads = registers.map((register) => [register.topic, register.beginRead()] as const);
  const { messages } = await stage.ask<{ messages: HistoryRecord[] }>(
    ["GET", "/retained?limit=1000&topic=order/%23"],
    where,
  );
  for (const [topic, take] of reads) take(Number(messages.find((one) => one.topic === topic)?.payload ?? 0));
}

/** Writes at QoS 1. With a persistent session, the device resends an unacknowledged value after reconnecting. Otherwise it drops the value. */
function writeOverMqtt({ stage, slot, givenUp, addRegister, onAcknowledged }: Writer, kept: boolean): void {
  const register = addRegister();
  const options = { clientId: register.topic, level: slot % 2 === 0 ? 4 : 5, kept, clean: !kept } as const;
  const onDone = ({ payload }: Outbound, reason: number): void => {
    // After a refusal, an earlier copy of the value may still be stored.
    if (reason >= 0x80) return;
    register.settle(Number(payload), "ok");
    onAcknowledged();
  };
  let store = new ClientStore();
  stage.repeat(RETRY_MS, async (connection) => {
    const home = stage.nodeAt(slot);
    const node = connection % 2 === 0 ? home : stage.anyNode(home);
    if (!kept) store = new ClientStore();
    const client = await stage.connect(node, options, { onDone }, store);
    if (client === null) return;
    const endMs =
      node === home ? Number.POSITIVE_INFINITY : performance.now() + AWAY_MS * stage.throttle.stretch;
    while (client.isOpen && stage.goesOn && performance.now() < endMs) {
      if (store.outboundCount === 0) client.publish(register.topic, String(register.next()), 1, true);
      await stage.rest(PAUSE_MS);
      if (
        !(await waitUntil(() => store.outboundCount === 0, ACK_TIMEOUT_MS * stage.throttle.stretch, RETRY_MS))
      )
        break;
    }
    givenUp.mqtt += store.outboundCount;
    client.breakOff();
  });
}

/**
 * Writes over HTTP without an Idempotency-Key. After a failure, the next value goes to another node. If the failed
 * write can still take effect, the next value also goes to another topic.
 */
function writeOverHttp({ stage, slot, givenUp, addRegister, onAcknowledged }: Writer): void {
  const settledAtMs = new Map<Register, number>();
  const write = async (node: ClusterNode): Promise<boolean> => {
    const sentMs = performance.now();
    const register = [...settledAtMs].find(([, atMs]) => atMs <= sentMs)?.[0] ?? addRegister();
    const number = register.next();
    const path = `${topicPath(register.topic)}/messages?retain=true`;
    const answer = await stage.tryAt(stage.http(node), ["POST", path, String(number)]);
    settledAtMs.set(register, 0);
    if (isSuccess(answer)) {
      register.settle(number, "ok");
      onAcknowledged();
    } else if (!isPassing(answer)) throw new Error(`${path}: ${answer.status} ${answer.body}`);
    else if (answer.status === 503 || answer.body.includes("ECONNREFUSED"))
      register.settle(number, "refused");
    else {
      givenUp.http += 1;
      const isSettled = answer.status === 504 && performance.now() - sentMs >= DEADLINE_MS;
      if (!isSettled) settledAtMs.set(register, performance.now() + SETTLED_MS);
    }
    return isSuccess(answer);
  };
  stage.repeat(PAUSE_MS, async () => {
    const home = stage.nodeAt(slot);
    if (!(await write(home))) await write(stage.anyNode(home));
  });
}
