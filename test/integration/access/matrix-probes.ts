/**
 * Defines the probes of the permission tests. A probe attempts one action over one protocol, and reports whether the
 * action was permitted. To detect a message that was withheld, the tests publish to `PREFIX/a` and then to `PREFIX/z`,
 * which every user may read. If only the second message arrives, the first was withheld.
 */
import type { IClientOptions } from "mqtt";
import { expect } from "vitest";
import { StreamClient } from "../../support/stream-client.ts";
import {
  ask,
  Device,
  headersOf,
  NOT_AUTHORIZED,
  type Ports,
  type Proof,
  type Stage,
  type Transport,
  urlOf,
} from "./matrix-stage.ts";
import type { Act } from "./matrix-table.ts";

export interface Cell {
  readonly stage: Stage;
  readonly node: Ports;
  readonly proof: Proof;
  /** The HTTP status of a refusal: 403 with valid credentials, otherwise 401. */
  readonly refusal: number;
  /** An unused topic prefix that the client may access. Each check in the permission matrix gets its own. */
  readonly fresh: string;
  /** A topic prefix that the client may access. Its subtopics `/a` and `/z` already have retained messages. */
  readonly kept: string;
}

/** The probe for each action of one protocol. If the protocol lacks an action, the entry is a string that says why. */
type Probes = Readonly<Record<Act, ((cell: Cell) => Promise<boolean>) | string>>;

export const pairOf = (prefix: string): string[] => [`${prefix}/a`, `${prefix}/z`];

function mqttProbes(transport: Transport): Probes {
  const isOld = transport === "3.1.1";
  const connected =
    (
      probe: (device: Device, cell: Cell) => Promise<boolean>,
      options: (cell: Cell) => IClientOptions = () => ({}),
    ) =>
    async (cell: Cell): Promise<boolean> => {
      const device = new Device(cell.node, cell.proof, { clientId: cell.fresh, ...options(cell) }, transport);
      try {
        const code = await device.connected;
        if (code === 0) return await probe(device, cell);
        expect(isOld ? [4, 5] : [0x86, NOT_AUTHORIZED]).toContain(code);
        return false;
      } finally {
        await device.drop();
      }
    };
  const publishes = (retain: boolean): Probes[Act] =>
    connected(async (device, { stage, fresh }) => {
      const code = await device.publish(`${fresh}/a`, retain);
      const isStored = await stage.has(`${fresh}/a`);
      expect(code).toBe(isStored || isOld ? 0 : NOT_AUTHORIZED);
      if (isStored && retain) await stage.do(`GET /topic/retained?topic=${fresh}/a`);
      return isStored;
    });
  const receives = async (
    device: Device,
    { stage, fresh }: Cell,
    filter: string,
    topic: string,
  ): Promise<boolean> => {
    const code = await device.subscribe(filter);
    const isGranted = code < 0x80;
    if (!isGranted) expect(code).toBe(isOld ? 0x80 : NOT_AUTHORIZED);
    await device.subscribe(`${fresh}/z`);
    await stage.publish(pairOf(fresh));
    return (await device.through(isGranted ? topic : `${fresh}/z`)).includes(topic);
  };
  return {
    connect: connected(async () => true),
    publish: publishes(false),
    retain: publishes(true),
    will: connected(
      async (device, { stage, node, proof, fresh }) => {
        await device.drop();
        // Reconnect with the same client id: the node publishes or drops the will before it accepts this connection.
        await (await Device.open(node, proof, { clientId: fresh }, transport)).drop();
        return stage.has(`${fresh}/a`);
      },
      ({ fresh }) => ({ will: { topic: `${fresh}/a`, payload: Buffer.from("gone") } }),
    ),
    subscribe: connected((device, cell) => receives(device, cell, `${cell.fresh}/a`, `${cell.fresh}/a`)),
    share: connected((device, cell) => receives(device, cell, `$share/g/${cell.fresh}/#`, `${cell.fresh}/a`)),
    $SYS: connected((device, cell) => receives(device, cell, "$SYS/+/version", "$SYS/broker/version")),
    retained: connected(async (device, { kept }) => {
      await device.subscribe(`${kept}/#`);
      return (await device.through(`${kept}/z`)).includes(`${kept}/a`);
    }),
    replay: connected(
      async (device, { stage, node, proof, fresh }) => {
        await device.subscribe(`${fresh}/#`);
        await device.drop();
        await stage.publish(pairOf(fresh));
        const again = await Device.open(node, proof, { clientId: fresh, clean: false }, transport);
        const topics = await again.through(`${fresh}/z`);
        await again.drop();
        return topics.includes(`${fresh}/a`);
      },
      () => ({ clean: false }),
    ),
    history: "MQTT has only the replay of a kept session",
    list: "MQTT lists no topics",
    manage: "MQTT has no management",
    metrics: "MQTT has $SYS instead",
  };
}

/** Resolves with the response body, or `null` if the request is refused. */
async function answered(
  { node, proof, refusal }: Cell,
  request: string,
  body?: unknown,
): Promise<string | null> {
  const answer = await ask(node, proof, request, body);
  const text = await answer.text();
  if (answer.ok) return text;
  expect(answer.status, text).toBe(refusal);
  return null;
}

async function shows(cell: Cell, path: string, text = `${cell.kept}/a`): Promise<boolean> {
  return (await answered(cell, `GET ${path}`))?.includes(text) ?? false;
}

async function makesTopic(cell: Cell, path: string): Promise<boolean> {
  const name = `${cell.fresh}/a`;
  const isAnswered = (await answered(cell, `POST ${path}`, { name })) !== null;
  expect(await cell.stage.has(name)).toBe(isAnswered);
  return isAnswered;
}

const HTTP: Probes = {
  connect: (cell) => shows(cell, "/node", "version"),
  publish: (cell) => makesTopic(cell, `/topic/messages?topic=${cell.fresh}/a`),
  retain: (cell) => makesTopic(cell, `/topic/messages?topic=${cell.fresh}/a&retain=true`),
  retained: (cell) => shows(cell, `/topic/retained?topic=${cell.kept}/a`),
  history: (cell) => shows(cell, `/topic/messages?topic=${cell.kept}/a`),
  list: (cell) => shows(cell, `/topics?prefix=${cell.kept}`),
  manage: (cell) => makesTopic(cell, "/topics"),
  metrics: (cell) => shows(cell, "/metrics", "jangada_"),
  subscribe: "a subscription over HTTP is SSE",
  replay: "a replay over HTTP is SSE",
  will: "only MQTT has wills",
  share: "only MQTT has shares",
  $SYS: "only MQTT has $SYS",
};

export function follow({ node, proof }: Cell, prefix: string, query = ""): Promise<StreamClient> {
  return StreamClient.open(urlOf(node, `/stream?topic=${prefix}/%23${query}`), headersOf(proof), node.http2);
}

/** Reads a stream until the final `/z` message arrives and returns its text, or "" if the stream is refused. */
async function streamed(cell: Cell, prefix: string, query = ""): Promise<string> {
  const stream = await follow(cell, prefix, query).catch(({ message }: Error) => message);
  if (typeof stream === "string") {
    expect(Number.parseInt(stream, 10), stream).toBe(cell.refusal);
    return "";
  }
  if (prefix === cell.fresh) await cell.stage.publish(pairOf(prefix));
  await stream.until(({ text }) => text.includes(`${prefix}/z`));
  stream.close();
  return stream.text;
}

const ONLY_READS = "a stream only delivers messages";

const SSE: Probes = {
  connect: async (cell) => (await streamed(cell, cell.kept, "&from=earliest")) !== "",
  subscribe: async (cell) => (await streamed(cell, cell.fresh)).includes(`${cell.fresh}/a`),
  retained: async (cell) => (await streamed(cell, cell.kept, "&retained=true")).includes(`${cell.kept}/a`),
  replay: async (cell) => (await streamed(cell, cell.kept, "&from=earliest")).includes(`${cell.kept}/a`),
  history: "the history of a stream is its replay",
  publish: ONLY_READS,
  retain: ONLY_READS,
  list: ONLY_READS,
  manage: ONLY_READS,
  metrics: ONLY_READS,
  will: HTTP.will,
  share: HTTP.share,
  $SYS: HTTP.$SYS,
};

export const TRANSPORTS: readonly Transport[] = ["3.1.1", "5.0", "WebSocket"];

/** The probes for the HTTP-based protocols. They are listed separately because they also run over HTTP/2. */
export const HTTP_PROBES: readonly (readonly [string, Probes])[] = [
  ["HTTP", HTTP],
  ["SSE", SSE],
];

export const PROBES: readonly (readonly [string, Probes])[] = [
  ...TRANSPORTS.map((transport) => [`MQTT ${transport}`, mqttProbes(transport)] as const),
  ...HTTP_PROBES,
];
