/**
 * A flood of full TLS handshakes: each connection is closed as soon as it is secure, and none resumes a session.
 *
 *   run HandshakeArgs -> HandshakeReport
 */
import { serveCommands } from "../../lib/loader.js";
import { threadMeter } from "../../lib/machine.js";
import type { Address } from "../../lib/server.js";
import { inParallel } from "../../lib/support.js";
import { dial } from "../../lib/tls.js";

export interface HandshakeArgs {
  readonly address: Address;
  readonly count: number;
  readonly pids: readonly number[];
}

export interface HandshakeReport {
  readonly seconds: number;
  /** The share of a core that each of the processes used. */
  readonly cores: readonly number[];
}

const AT_ONCE = 100;
const WARM_UP_SHARE = 0.2;

function shakeHands(address: Address): Promise<void> {
  return new Promise((resolve, reject) => {
    const socket = dial(address).on("error", reject).resume();
    socket.once("secureConnect", () => socket.end().once("close", () => resolve()));
  });
}

async function run({ address, count, pids }: HandshakeArgs): Promise<HandshakeReport> {
  await inParallel(Math.ceil(count * WARM_UP_SHARE), AT_ONCE, () => shakeHands(address));
  const [meters, startedAt] = [pids.map(threadMeter), performance.now()];
  await inParallel(count, AT_ONCE, () => shakeHands(address));
  return { seconds: (performance.now() - startedAt) / 1000, cores: meters.map((read) => read().core) };
}

serveCommands({ run });
