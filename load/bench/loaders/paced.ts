/**
 * As many publishers as subscribers, spread evenly over topics; each publisher sends one message a second at QoS 0.
 *
 *   connect PacedArgs                 until a first message of every publisher has reached its subscribers
 *   publish {seconds}
 *   prove -> "ok" or the fault
 */
import { Child } from "../../lib/children.js";
import { serveCommands } from "../../lib/loader.js";
import { publishPacket } from "../../lib/mqtt-packets.js";
import { connectMqtt, openMqttDrain } from "../../lib/mqtt-socket.js";
import type { Address } from "../../lib/server.js";
import { delay, inParallel, waitUntil } from "../../lib/support.js";
import { PacedTally } from "../clients/sequence.js";

export interface PacedArgs extends Address {
  readonly clients: number;
  readonly topics: number;
  readonly payloadBytes: number;
  /** Each client is a process of mosquitto_pub or mosquitto_sub. */
  readonly isReal: boolean;
}

/** Retained on every topic: mosquitto_sub gives no other sign that it has subscribed. */
const READY = "ready";
const RETAIN = 1;
const CONNECT_MS = 50_000;
const DRAIN_MS = 15_000;
const LATE_MS_MAX = 1_000;

const publishers: (() => void)[] = [];
let tally = new PacedTally(0, 1);
let [closed, lateMs] = [0, 0];
const onClose = (): number => closed++;
const topicOf = ({ topics }: PacedArgs, client: number): string => `paced/${client % topics}`;

async function spawn(program: string, args: PacedArgs, client: number, ...flags: string[]): Promise<Child> {
  const target = ["-h", args.host, "-p", String(args.port), "-t", topicOf(args, client)];
  // A loader ends by SIGKILL, after which its clients would reconnect for ever.
  const child = await Child.start("setpriv", ["--pdeathsig", "KILL", program, ...target, ...flags]);
  void child.exited.then(onClose);
  return child;
}

async function subscribe(args: PacedArgs, client: number, hear: (text: string) => void): Promise<unknown> {
  if (args.isReal) return (await spawn("mosquitto_sub", args, client)).onLine(hear);
  const onPayload = (payload: Buffer): void => hear(payload.toString("latin1"));
  return openMqttDrain({
    ...args,
    clientId: `sub-${client}`,
    filter: topicOf(args, client),
    qos: 0,
    onPayload,
    onClose,
  });
}

async function openPublisher(args: PacedArgs, client: number): Promise<() => void> {
  const next = (): string => tally.send(client).padEnd(args.payloadBytes, "x");
  if (args.isReal) {
    const child = await spawn("mosquitto_pub", args, client, "-l");
    return () => child.write(next());
  }
  const { socket } = await connectMqtt({ ...args, clientId: `pub-${client}`, onClose });
  return () => socket.write(publishPacket(topicOf(args, client), Buffer.from(next())));
}

async function connect(args: PacedArgs): Promise<void> {
  tally = new PacedTally(args.clients, args.topics);
  const { socket } = await connectMqtt({ ...args, clientId: READY, onClose: () => undefined });
  for (let topic = 0; topic < args.topics; topic++) {
    const packet = publishPacket(topicOf(args, topic), Buffer.from(READY));
    packet[0] = packet.readUInt8(0) | RETAIN;
    socket.write(packet);
  }
  const ready = new Set<number>();
  await inParallel(args.clients, 50, async (client) => {
    await subscribe(args, client, (text) => (text === READY ? ready.add(client) : tally.hear(client, text)));
    publishers[client] = await openPublisher(args, client);
  });
  if (!(await waitUntil(() => ready.size === args.clients, CONNECT_MS)))
    throw new Error(`only ${ready.size} clients subscribed`);
  socket.destroy();
  for (const send of publishers) send();
  await waitUntil(() => tally.outstanding <= 0, CONNECT_MS);
}

async function publish({ seconds }: { readonly seconds: number }): Promise<void> {
  const startedAt = performance.now();
  for (let message = 0; message < seconds * publishers.length; message++) {
    const earlyMs = startedAt + (message * 1000) / publishers.length - performance.now();
    if (earlyMs > 0) await delay(earlyMs);
    lateMs = Math.max(lateMs, -earlyMs);
    publishers[message % publishers.length]?.();
  }
}

async function prove(): Promise<string> {
  await waitUntil(() => tally.outstanding <= 0, DRAIN_MS);
  if (closed > 0) return `${closed} CLOSED`;
  return tally.proof === "ok" && lateMs > LATE_MS_MAX ? "THE LOAD FELL BEHIND" : tally.proof;
}

serveCommands({ connect, publish, prove });
