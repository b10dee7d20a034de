/**
 * `npm run bench bridge -- [--messages 200000] [--rounds 3] [--round-trips 0,20] [--directions out,in] [--only jangada,mosquitto]
 * [--far-window 10000]`: a node's bridge and mosquitto's own take turns to drain a backlog to one far mosquitto, and from it.
 * docs/measuring.md has the method.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Child } from "../lib/children.js";
import { JSON_BODY } from "../lib/consumer-api.js";
import { askOnce } from "../lib/http-client.js";
import { LinkProxy } from "../lib/link-proxy.js";
import { cpuSeconds, describeCommit, describeMachine, output } from "../lib/machine.js";
import { PUBACK, publishPacket } from "../lib/mqtt-packets.js";
import { connectMqtt, openMqttDrain } from "../lib/mqtt-socket.js";
import { Options } from "../lib/options.js";
import type { Address } from "../lib/server.js";
import { median, spread } from "../lib/statistics.js";
import { freePort, runMain, waitUntil } from "../lib/support.js";
import { formatNumber, formatPercent, renderText } from "../lib/table.js";
import { Group, HOST, installed } from "./contestants.js";

const TOPICS = 100;
const PAYLOAD_BYTES = 100;
const FILTER = "sensors/#";
const CLIENT_ID = "measured-bridge";
const FILL_BATCH = 1_000;
const PATIENCE_MS = 300_000;

type Direction = "out" | "in";

interface Case {
  readonly direction: Direction;
  readonly roundTripMs: number;
  readonly messages: number;
  /** The far broker's `max_inflight_messages`, which is also its Receive Maximum. */
  readonly farWindow: number;
}

/** A running broker with a bridge. */
interface Near {
  readonly child: Child;
  readonly mqtt: Address;
  /** Lets a bridge connect that began paused. */
  resume?(): Promise<void>;
}

interface Bridger {
  readonly key: "jangada" | "mosquitto";
  readonly name: string;
  start(group: Group, to: Address, direction: Direction): Promise<Near>;
}

interface Turn {
  readonly rate: number;
  /** Of the bridging broker, for each message. */
  readonly processorMicros: number;
}

/** It keeps everything in memory, and drops nothing. */
async function startMosquitto(group: Group, port: number, more: readonly string[]): Promise<Near> {
  const file = join(group.directory(1), `${port}.conf`);
  const common = [`listener ${port} ${HOST}`, "allow_anonymous true", "max_queued_messages 0"];
  writeFileSync(file, [...common, ...more, ""].join("\n"));
  await group.listen(port, "mosquitto", ["-c", file]);
  return { child: group.children.at(-1) as Child, mqtt: { host: HOST, port } };
}

function mosquitto(protocol: "5.0" | "3.1.1", window: number): Bridger {
  return {
    key: "mosquitto",
    name: `mosquitto, ${protocol}, window ${formatNumber(window)}`,
    start: async (group, to, direction) =>
      startMosquitto(group, await freePort(), [
        `max_inflight_messages ${window}`,
        "connection far",
        `address ${to.host}:${to.port}`,
        `topic ${FILTER} ${direction} 1`,
        `remote_clientid ${CLIENT_ID}`,
        `bridge_protocol_version ${protocol === "5.0" ? "mqttv50" : "mqttv311"}`,
        "cleansession false",
        "notifications false",
        "restart_timeout 1",
      ]),
  };
}

const jangada: Bridger = {
  key: "jangada",
  name: "Jangada",
  async start(group, to, direction) {
    const { child, mqtt, http } = await group.serve({});
    const ask = async (method: "PUT" | "PATCH", fields: object): Promise<void> => {
      const { status, body } = await askOnce(
        http,
        method,
        "/consumers/far",
        JSON.stringify(fields),
        JSON_BODY,
      );
      if (status >= 300) throw new Error(`${method} of the bridge: ${status} ${body}`);
    };
    const filters = direction === "out" ? { filters: [FILTER] } : { in: [FILTER] };
    await ask("PUT", { to: `mqtt://${to.host}:${to.port}`, clientId: CLIENT_ID, ...filters });
    await ask("PATCH", { paused: true });
    return { child, mqtt, resume: () => ask("PATCH", { paused: false }) };
  },
};

/** The window decides mosquitto's speed, and the best one depends on the link. Ours has to match the best. */
const BRIDGERS = [jangada, mosquitto("3.1.1", 200), mosquitto("3.1.1", 10_000), mosquitto("5.0", 10_000)];

async function fill(address: Address, messages: number): Promise<void> {
  let answered = 0;
  const onPacket = (firstByte: number): void => {
    if (firstByte >> 4 === PUBACK) answered += 1;
  };
  const { socket } = await connectMqtt({
    ...address,
    clientId: "filler",
    onPacket,
    onClose: () => undefined,
  });
  for (let sent = 0; sent < messages; ) {
    const packets: Buffer[] = [];
    for (; packets.length < FILL_BATCH && sent < messages; sent += 1) {
      const payload = Buffer.alloc(PAYLOAD_BYTES, "x");
      payload.writeUInt32BE(sent);
      packets.push(publishPacket(`sensors/${sent % TOPICS}`, payload, packets.length + 1));
    }
    socket.write(Buffer.concat(packets));
    if (!(await waitUntil(() => answered === sent, PATIENCE_MS, 1)))
      throw new Error(`only ${answered} publishes of the backlog were answered`);
  }
  socket.destroy();
}

/** Subscribes at the destination. `arrived` gives the time of the last message, and rejects unless each came once and in order. */
async function openSink(address: Address, messages: number): Promise<{ arrived(): Promise<number> }> {
  let [count, lastMs, fault] = [0, 0, ""];
  const onPayload = (payload: Buffer): void => {
    if (payload.readUInt32BE(0) !== count) fault ||= `message ${payload.readUInt32BE(0)} came as ${count}`;
    count += 1;
    if (count === messages) lastMs = performance.now();
  };
  const onClose = (): void => {
    fault ||= "the subscriber's connection was closed";
  };
  await openMqttDrain({ ...address, clientId: "sink", filter: FILTER, qos: 0, onPayload, onClose });
  return {
    async arrived() {
      await waitUntil(() => count >= messages || fault !== "", PATIENCE_MS);
      if (count !== messages || fault !== "") throw new Error(fault || `only ${count} messages arrived`);
      return lastMs;
    },
  };
}

async function takeTurn(
  bridger: Bridger,
  { direction, roundTripMs, messages, farWindow }: Case,
): Promise<Turn> {
  const group = new Group();
  const address = { host: HOST, port: await freePort() };
  const proxy = roundTripMs > 0 ? await LinkProxy.start(address, roundTripMs) : undefined;
  const startFar = (): Promise<Near> =>
    startMosquitto(group, address.port, [`max_inflight_messages ${farWindow}`]);
  const startNear = (): Promise<Near> => bridger.start(group, proxy?.address ?? address, direction);
  try {
    const source = await (direction === "out" ? startNear() : startFar());
    if (direction === "in") {
      // The bridge's session, as an earlier connection would have left it.
      const session = { ...address, clientId: CLIENT_ID, isClean: false, onClose: () => undefined };
      (await openMqttDrain({ ...session, filter: FILTER, qos: 1 })).destroy();
    }
    await fill(source.mqtt, messages);
    // Nothing may cross before the subscriber is there.
    source.child.signal("SIGSTOP");
    const destination = await (direction === "out" ? startFar() : startNear());
    const [near, far] = direction === "out" ? [source, destination] : [destination, source];
    const sink = await openSink(destination.mqtt, messages);
    const connected = far.child.waitForLine(
      (line) => (line.includes(` as ${CLIENT_ID} `) ? performance.now() : undefined),
      PATIENCE_MS,
      "the bridge connected",
    );
    const before = cpuSeconds(near.child.pid);
    source.child.signal("SIGCONT");
    const [startMs, endMs] = await Promise.all([connected, sink.arrived(), near.resume?.()]);
    const processorMicros = (1e6 * (cpuSeconds(near.child.pid) - before)) / messages;
    return { rate: (1_000 * messages) / (endMs - startMs), processorMicros };
  } catch (error) {
    console.error(`${bridger.name} failed. The last lines of the brokers:\n${group.tail}`);
    throw error;
  } finally {
    proxy?.close();
    await group.stop();
  }
}

/** Prints the table of one case. False if a turn of Jangada failed. */
async function measure(one: Case, bridgers: readonly Bridger[], rounds: number): Promise<boolean> {
  const entries = bridgers.map((bridger) => ({ ...bridger, turns: [] as Turn[], failure: "" }));
  for (let round = 0; round < rounds; round += 1) {
    for (const entry of round % 2 === 0 ? entries : [...entries].reverse()) {
      await takeTurn(entry, one).then(
        (turn) => entry.turns.push(turn),
        (error: Error) => Object.assign(entry, { failure: error.message }),
      );
    }
  }
  const ratesOf = (turns: readonly Turn[]): number[] => turns.map(({ rate }) => rate);
  const best = (key: Bridger["key"]): number =>
    Math.max(
      0,
      ...entries.filter((entry) => entry.key === key).map(({ turns }) => median(ratesOf(turns)) || 0),
    );
  const rows = entries.map(({ name, turns, failure }) => [
    name,
    formatNumber(median(ratesOf(turns))),
    formatPercent(spread(ratesOf(turns))),
    `${formatNumber(median(turns.map(({ processorMicros }) => processorMicros)))} µs`,
    failure || "ok",
  ]);
  const ratio = best("jangada") / best("mosquitto");
  const link = one.roundTripMs === 0 ? "on loopback" : `with a round trip of ${one.roundTripMs} ms`;
  const title = `\nA backlog of ${formatNumber(one.messages)} messages goes ${one.direction}, ${link}`;
  const columns = ["bridge", "messages/s", "spread", "processor each", "proof"];
  const notes =
    ratio > 0 && Number.isFinite(ratio) ? [`Jangada over mosquitto's best: ${ratio.toFixed(2)}`] : [];
  console.log(renderText({ title, columns, rows, notes }));
  return entries.every(({ key, failure }) => key !== "jangada" || failure === "");
}

runMain(async () => {
  const given = new Options(["messages", "rounds", "round-trips", "directions", "only", "far-window"]);
  const { version, missing } = installed("mosquitto", (path) => output(path, ["-h"]));
  if (missing !== undefined) throw new Error(`${missing}, and it is the far broker of every bridge here`);
  const keys = given.words("only", ["jangada", "mosquitto"] as const);
  const bridgers = BRIDGERS.filter(({ key }) => keys.includes(key));
  const [messages, rounds] = [given.number("messages", 200_000), given.number("rounds", 3)];
  const farWindow = given.number("far-window", 10_000);
  console.log(`${describeCommit()} beside ${version}; ${describeMachine()}`);
  console.log(
    `QoS 1, ${PAYLOAD_BYTES} bytes, ${TOPICS} topics, far window ${farWindow}; the median of ${rounds} rounds`,
  );
  let isProved = true;
  for (const direction of given.words("directions", ["out", "in"] as const)) {
    for (const roundTripMs of given.numbers("round-trips", [0, 20])) {
      if (!(await measure({ direction, roundTripMs, messages, farWindow }, bridgers, rounds)))
        isProved = false;
    }
  }
  return isProved ? 0 : 1;
});
