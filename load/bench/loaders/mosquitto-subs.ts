/**
 * One publisher at QoS 0, and subscribers that are each a process of mosquitto_sub.
 *
 *   subscribe SubscribeArgs                       starts processes until `count` have subscribed
 *   publish PublishArgs -> "ok" or the failure    publishes, and checks that all receive each message once
 */
import { Child } from "../../lib/children.ts";
import { serveCommands } from "../../lib/loader.ts";
import { publishPacket } from "../../lib/mqtt-packets.ts";
import { connectMqtt, type MqttSocket } from "../../lib/mqtt-socket.ts";
import type { Address } from "../../lib/server.ts";
import { inParallel, waitUntil } from "../../lib/support.ts";
import { follow, machineMs } from "../clients/schedule.ts";
import { numberedPayload, sequenceIn, WARM_UP_BASE } from "../clients/sequence.ts";
import { FleetTally } from "./fleet/tally.ts";

export interface SubscribeArgs extends Address {
  readonly count: number;
}

export interface PublishArgs {
  /** The number of messages per second. */
  readonly rate: number;
  readonly seconds: number;
  readonly payloadBytes: number;
}

const TOPIC = "readings";
/** The payload of a retained message, whose arrival shows that a mosquitto_sub has subscribed. */
const READY = "ready";
const RETAIN_FLAG = 1;
const STARTING_AT_ONCE = 10;
const SUBSCRIBE_TIMEOUT_MS = 30_000;
const DRAIN_TIMEOUT_MS = 15_000;

let publisher: MqttSocket | undefined;
let tally: FleetTally | undefined;
let subscribers = 0;

async function connectPublisher({ host, port }: Address): Promise<MqttSocket> {
  const onClose = (): void => tally?.fail("the publisher was disconnected");
  const client = await connectMqtt({ host, port, clientId: "publisher", onClose });
  const packet = publishPacket(TOPIC, Buffer.from(READY));
  packet[0] = packet.readUInt8(0) | RETAIN_FLAG;
  client.socket.write(packet);
  return client;
}

async function addSubscriber({ host, port }: Address): Promise<void> {
  const index = subscribers++;
  const command = ["mosquitto_sub", "-h", host, "-p", String(port), "-t", TOPIC];
  // setpriv kills the subscriber when this process dies, even by SIGKILL. Otherwise mosquitto_sub would keep reconnecting for ever.
  const child = await Child.start("setpriv", ["--pdeathsig", "KILL", ...command]);
  await child.waitForLine((line) => line === READY || undefined, SUBSCRIBE_TIMEOUT_MS, "it subscribed");
  child.onLine((line) => {
    if (line !== READY) tally?.deliver(index, sequenceIn(line) - WARM_UP_BASE);
  });
}

async function subscribe(args: SubscribeArgs): Promise<void> {
  publisher ??= await connectPublisher(args);
  await inParallel(args.count - subscribers, STARTING_AT_ONCE, () => addSubscriber(args));
}

async function publish({ rate, seconds, payloadBytes }: PublishArgs): Promise<string> {
  const messages = rate * seconds;
  const current = new FleetTally(
    { shape: "broadcast", publishers: 1, subscribers, rate, isQos0: true },
    messages,
  );
  tally = current;
  // Start half an interval late, so that no message falls on the boundary between two one-second samples.
  await follow({ startMs: machineMs() + 500 / rate, rate, messages }, (message) => {
    const payload = numberedPayload(WARM_UP_BASE + message, payloadBytes);
    publisher?.socket.write(publishPacket(TOPIC, Buffer.from(payload)));
  });
  await waitUntil(() => current.isOver, DRAIN_TIMEOUT_MS);
  return current.proof;
}

serveCommands({ subscribe, publish });
