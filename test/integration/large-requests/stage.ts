/** Starts real processes with a small heap, and provides clients that send them raw requests and packets. */
import { writeFileSync } from "node:fs";
import { Agent, type IncomingMessage, request } from "node:http";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import { PacketReader, PUBLISH, packet, readPublish } from "../../../load/lib/mqtt-packets.ts";
import { type Server, startEdge, startServer } from "../../../load/lib/server.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";

export const CALLERS = 60;
export const MIB = 1024 * 1024;
const nodeArgs = ["--max-old-space-size=256"];

const agent = new Agent({ keepAlive: true });

export type Role = "member" | "edge" | "worker";

export interface Stage {
  /** The process that clients connect to. */
  readonly front: Server;
  /** Fails if a process has crashed or does not respond. `after` is included in the failure message. */
  assertAlive(after: string): Promise<void>;
}

export async function staged(role: Role): Promise<Stage> {
  const directory = temporaryDirectory("large-requests");
  const servers: Server[] = [];
  onTestFinished(async () => {
    for (const { child } of servers.toReversed()) await child.stop(role === "worker" ? "SIGTERM" : "SIGKILL");
    removeDirectory(directory);
  });
  writeFileSync(join(directory, "secret"), "s".repeat(32), { mode: 0o600 });
  const flags = ["--cluster-secret-file", join(directory, "secret")];
  // A crashed worker is replaced, so only its fatal log line reveals the crash.
  const fatal: string[] = [];
  const onLine = (line: string): void =>
    void (/FATAL ERROR|"level":(60|"fatal")/.test(line) && fatal.push(line));
  const workers = ["--workers", role === "worker" ? "1" : "0"];
  const dataDir = join(directory, "data");
  const member = await startServer({ dataDir, nodeArgs, onLine, flags: [...flags, ...workers] });
  servers.push(member);
  if (role === "edge") servers.push(await startEdge([member.http], { nodeArgs, onLine, flags }));
  return {
    front: servers.at(-1)!,
    async assertAlive(after) {
      for (const server of servers) {
        const { status } = await ask(server, { method: "GET", path: "/healthz" });
        expect({ status, fatal }, after).toEqual({ status: 200, fatal: [] });
      }
    },
  };
}

export interface Asked {
  readonly method: string;
  readonly path: string;
  readonly headers?: Readonly<Record<string, string | number>>;
  readonly body?: Buffer | string;
  readonly signal?: AbortSignal;
}

/** Resolves when the response headers arrive, leaving the body unread, or with `null` if the connection ends first. */
export function begin({ http }: Server, { body, signal, ...asked }: Asked): Promise<IncomingMessage | null> {
  return new Promise((resolve) => {
    // Use 100-continue, so that an early error response is not lost when the node resets the upload.
    const headers = {
      ...(body && { expect: "100-continue", "content-length": Buffer.byteLength(body) }),
      ...asked.headers,
    };
    const sent = request({ ...http, ...asked, headers, agent }, (answer) =>
      resolve(answer.on("error", () => undefined)),
    ).on("error", () => resolve(null));
    // Reset the connection, because a node still responds to a client that has only half-closed it.
    signal?.addEventListener("abort", () => void (sent.destroyed || sent.socket?.resetAndDestroy()));
    if (body) sent.once("continue", () => sent.end(body));
    else sent.end();
  });
}

/** Returns the status, or 0 if there is no response, and the beginning of the body. */
export async function ask(server: Server, asked: Asked): Promise<{ status: number; text: string }> {
  const answer = await begin(server, asked);
  // An event stream never ends.
  if (answer?.headers["content-type"]?.startsWith("text/event-stream"))
    return { status: answer.destroy().statusCode ?? 0, text: "" };
  let text = "";
  for await (const chunk of answer ?? []) if (text.length < MIB) text += chunk;
  return { status: answer?.statusCode ?? 0, text };
}

export function times<Item>(length: number, item: (at: number) => Item): Item[] {
  return Array.from({ length }, (_, at) => item(at));
}

/** Encodes ASCII text as an MQTT string (1.5.3), with one Latin-1 character per byte. */
const field = (text: string): string => String.fromCharCode(text.length >> 8, text.length & 255) + text;

export function subscribe(filters: readonly string[]): Buffer {
  return packet(
    0x82,
    Buffer.from(`\0\x01${filters.map((filter) => `${field(filter)}\x01`).join("")}`, "latin1"),
  );
}

export function unsubscribe(filters: readonly string[]): Buffer {
  return packet(0xa2, Buffer.from(`\0\x01${filters.map(field).join("")}`, "latin1"));
}

export function retain(topic: string, payload = "x"): Buffer {
  return packet(0x33, Buffer.from(`${field(topic)}\0\x01`, "latin1"), Buffer.from(payload));
}

export interface Conversation {
  readonly socket: Socket;
  /** The bodies of the node's response packets. Some are missing if the node closed the connection. */
  readonly answers: readonly Buffer[];
  /** The topics of the messages received so far. */
  readonly topics: readonly string[];
}

/** Sends MQTT packets, and waits for one response to each. The client acknowledges no message, and stays connected. */
export function converse({ mqtt }: Server, packets: readonly Buffer[]): Promise<Conversation> {
  const socket = connect(mqtt).on("error", () => undefined);
  onTestFinished(() => void socket.destroy());
  const answers: Buffer[] = [];
  const topics: string[] = [];
  return new Promise((resolve) => {
    const reader = new PacketReader((first, body) => {
      if (first >> 4 === PUBLISH) topics.push(readPublish(first, body).topic);
      else if (answers.push(Buffer.from(body)) === packets.length) resolve({ socket, answers, topics });
    });
    socket
      .on("data", (bytes: Buffer) => reader.feed(bytes))
      .once("close", () => resolve({ socket, answers, topics }));
    for (const bytes of packets) socket.write(bytes);
  });
}
