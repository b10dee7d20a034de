/**
 * One process of a large fleet: MQTT clients with persistent sessions, each subscribed to its own topic and to a
 * common one. A client that moves to another edge does not resubscribe, so it gets its messages only if its session
 * survived.
 *
 *   enter DevicesArgs -> null, when all are subscribed
 *   doom { edge } -> null: the clients of this edge may lose their connections. Half of them then reconnect at once.
 *   moved { isLate } -> null, when that half has reconnected; with `isLate`, reconnects the other half
 *   await AwaitArgs -> the number of clients that still miss the message
 *   report -> DevicesReport
 */
import { serveCommands } from "../../lib/loader.ts";
import { PUBLISH, pubackPacket, readPublish } from "../../lib/mqtt-packets.ts";
import { connectMqtt } from "../../lib/mqtt-socket.ts";
import type { Address } from "../../lib/server.ts";
import { delay, inParallel, waitUntil } from "../../lib/support.ts";
import { COMMON_TOPIC, clientIdOf, DeviceTally, isLate, topicOf } from "../edges/devices.ts";
import { nodeAt } from "./fleet/plan.ts";

export interface DevicesArgs {
  /** The edges' addresses. Client N first connects to edge N modulo their number. */
  readonly edges: readonly Address[];
  readonly first: number;
  readonly count: number;
}

export interface AwaitArgs {
  readonly message: number;
  /** The clients to wait for: all clients, the killed edge's clients, or only the killed edge's clients that reconnect at once. */
  readonly among: "all" | "doomed" | "prompt";
  readonly patienceMs: number;
}

export type DevicesReport = Record<"retried" | "dropped" | "repeated" | "disordered" | "astray", number>;

const JOINING_AT_ONCE = 200;
const RETRY_MS = 1_000;
const TRIES_MAX = 30;

let edges: readonly Address[] = [];
let devices: number[] = [];
let tally = new DeviceTally(0, 0);
let doomedEdge = -1;
const moves: Promise<void>[] = [];
const counts = { retried: 0, dropped: 0 };

const isDoomed = (device: number): boolean => device % edges.length === doomedEdge;
const doomed = (late: boolean): number[] =>
  devices.filter((device) => isDoomed(device) && isLate(device, edges.length) === late);

async function connect(device: number, isMoving: boolean): Promise<void> {
  const others = edges.filter((_, at) => at !== doomedEdge);
  const address = isMoving ? nodeAt(others, Math.floor(device / edges.length / 2)) : nodeAt(edges, device);
  let isIn = false;
  const { socket, subscribe } = await connectMqtt({
    ...address,
    clientId: clientIdOf(device),
    isClean: false,
    onPacket(firstByte, body, answers) {
      if (firstByte >> 4 !== PUBLISH) return;
      const { topic, packetId, payloadAt } = readPublish(firstByte, body);
      tally.hear(device, topic, body.toString("latin1", payloadAt));
      answers.push(pubackPacket(packetId));
    },
    onClose() {
      if (!isIn) return;
      if (isMoving || !isDoomed(device)) counts.dropped += 1;
      else if (!isLate(device, edges.length)) move(device);
    },
  });
  try {
    if (!isMoving) for (const topic of [topicOf(device), COMMON_TOPIC]) await subscribe(topic, 1);
  } catch (error) {
    socket.destroy();
    throw error;
  }
  isIn = true;
}

async function join(device: number, isMoving: boolean): Promise<void> {
  for (let tries = 1; ; tries++) {
    try {
      return await connect(device, isMoving);
    } catch (error) {
      if (tries === TRIES_MAX) throw error;
      counts.retried += 1;
      await delay(RETRY_MS);
    }
  }
}

/** Reconnects a client to another edge, with no limit on concurrency, because real clients reconnect at once too. */
function move(device: number): void {
  const moving = join(device, true);
  // The `moved` command reports any failure.
  moving.catch(() => undefined);
  moves.push(moving);
}

serveCommands({
  async enter({ first, count, ...args }: DevicesArgs) {
    edges = args.edges;
    devices = Array.from({ length: count }, (_, at) => first + at);
    tally = new DeviceTally(first, count);
    await inParallel(count, JOINING_AT_ONCE, (at) => join(first + at, false));
  },
  doom({ edge }: { edge: number }) {
    doomedEdge = edge;
  },
  async moved(args: { isLate: boolean }) {
    const prompt = doomed(false).length;
    if (args.isLate) doomed(true).forEach(move);
    else await waitUntil(() => moves.length >= prompt, Number.POSITIVE_INFINITY);
    await Promise.all(moves);
  },
  async await({ message, among, patienceMs }: AwaitArgs) {
    let missing = { all: devices, doomed: devices.filter(isDoomed), prompt: doomed(false) }[among];
    await waitUntil(
      () => {
        missing = missing.filter((device) => !tally.has(device, message));
        return missing.length === 0;
      },
      patienceMs,
      50,
    );
    return missing.length;
  },
  report: (): DevicesReport => ({ ...counts, ...tally.counts }),
});
