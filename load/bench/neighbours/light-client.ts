/** A light client, which does everything that a device or a web app does, but rarely. */
import type { Account } from "../../lib/accounts.ts";
import { HttpConnection } from "../../lib/http-client.ts";
import { PACKET_IDS, PUBACK, publishPacket } from "../../lib/mqtt-packets.ts";
import { connectMqtt } from "../../lib/mqtt-socket.ts";
import type { Address } from "../../lib/server.ts";
import { delay, waitUntil } from "../../lib/support.ts";

const PERIOD_MS = 100;
/** A ping, a CONNECT of another connection and an HTTP publish accompany every so many publishes. */
const OTHERS_EVERY = 10;
const TIMEOUT_MS = 15_000;
const PINGREQ = Buffer.from([0xc0, 0]);
const PINGRESP = 13;
const READING = Buffer.alloc(64, "x");

export interface LightOptions {
  readonly name: string;
  readonly mqtt: Address;
  /** The HTTP address, unless the broker has none. */
  readonly http: Address | undefined;
  readonly account: Account | undefined;
}

export interface LightResult {
  /** The waits for the acknowledgements of publishes at QoS 1. */
  readonly waitsMs: number[];
  /** The waits of the pings, CONNECTs and HTTP publishes. */
  readonly otherWaitsMs: number[];
  readonly errors: string[];
}

/** Connects, and returns a function that runs the client for some seconds. */
export async function connectLightClient({
  name,
  mqtt,
  http,
  account,
}: LightOptions): Promise<(seconds: number) => Promise<LightResult>> {
  const result: LightResult = { waitsMs: [], otherWaitsMs: [], errors: [] };
  const [publishedAtMs, pingedAtMs]: [number[], number[]] = [[], []];
  const { socket } = await connectMqtt({
    ...{ ...mqtt, account, clientId: name },
    onPacket(firstByte) {
      const nowMs = performance.now();
      if (firstByte >> 4 === PUBACK) result.waitsMs.push(nowMs - (publishedAtMs.shift() ?? 0));
      if (firstByte >> 4 === PINGRESP) result.otherWaitsMs.push(nowMs - (pingedAtMs.shift() ?? 0));
    },
    onClose: () => undefined,
  });
  const web = http && new HttpConnection({ ...http, login: account }, TIMEOUT_MS);
  let pending = 0;
  const timed = async (work: () => Promise<unknown>): Promise<void> => {
    const beganMs = performance.now();
    pending += 1;
    await work().then(
      () => result.otherWaitsMs.push(performance.now() - beganMs),
      (error: Error) => result.errors.push(error.message),
    );
    pending -= 1;
  };
  const connectAnother = async (nth: number): Promise<void> => {
    const other = await connectMqtt({
      ...mqtt,
      account,
      clientId: `${name}-${nth}`,
      onClose: () => undefined,
    });
    other.socket.destroy();
  };
  const post = async (connection: HttpConnection): Promise<void> => {
    const { status, body } = await connection.ask("POST", "/topics/light/messages", READING);
    if (status !== 201) throw new Error(`${status} ${/"code":"(\w+)"/.exec(body)?.[1]}`);
  };

  return async (seconds) => {
    const beganMs = performance.now();
    for (let nth = 0; nth < (seconds * 1_000) / PERIOD_MS; nth += 1) {
      await delay(beganMs + nth * PERIOD_MS - performance.now());
      publishedAtMs.push(performance.now());
      socket.write(publishPacket("light", READING, 1 + (nth % PACKET_IDS)));
      if (nth % OTHERS_EVERY > 0) continue;
      pingedAtMs.push(performance.now());
      socket.write(PINGREQ);
      void timed(() => connectAnother(nth));
      if (web !== undefined) void timed(() => post(web));
    }
    const unanswered = (): number => pending + publishedAtMs.length + pingedAtMs.length;
    await waitUntil(() => unanswered() === 0 || socket.destroyed, TIMEOUT_MS);
    if (socket.destroyed) result.errors.push("disconnected");
    if (unanswered() > 0) result.errors.push("no response");
    // A publish without an acknowledgement has waited at least until now.
    result.waitsMs.push(...publishedAtMs.map((atMs) => performance.now() - atMs));
    socket.destroy();
    web?.close();
    return result;
  };
}
