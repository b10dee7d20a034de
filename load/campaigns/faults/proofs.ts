/**
 * Tests the fault injection tools without a cluster, because a fault that has no effect would pass every check. A cut
 * must block only its own direction, and a power loss must drop only unsynced data.
 */

import { closeSync, existsSync, fsyncSync, mkdirSync, openSync, readFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import type { Child } from "../../lib/children.ts";
import type { Address } from "../../lib/server.ts";
import { accepts, delay, temporaryDirectory, waitUntil } from "../../lib/support.ts";
import type { Cut } from "../../lib/testbed.ts";
import { NamespaceTestbed } from "./namespaces.ts";
import { PowerTestbed } from "./power.ts";
import { startScript } from "./tool-testbed.ts";

const UDP_PORT = 9000;
const HEARD_WITHIN_MS = 1_000;
/** A host that prints each datagram's sender, sends one on request, and accepts TCP connections. */
const HOST_PROGRAM = `
const [host, port] = [process.argv[1], Number(process.argv[2])];
const udp = require("node:dgram").createSocket("udp4");
udp.on("message", (_, from) => console.log("heard " + from.address));
udp.bind(port, host, () => require("node:net").createServer((s) => s.destroy()).listen(port, host, () => console.log("up")));
require("node:readline").createInterface(process.stdin).on("line", (to) => udp.send("hello", port, to.trim()));
`;

/** For each cut of host 1: whether 2 still receives from 1, and whether 1 still receives from 2. */
const LEFT: Readonly<Record<Cut | "none", readonly [boolean, boolean]>> = {
  none: [true, true],
  both: [false, false],
  hearing: [true, false],
  speaking: [false, true],
};

class Host {
  readonly address: Address;
  readonly #child: Child;
  #heard = 0;

  private constructor(address: Address, child: Child) {
    this.address = address;
    this.#child = child;
    child.onLine((line) => {
      if (line.startsWith("heard ")) this.#heard += 1;
    });
  }

  static async start(testbed: NamespaceTestbed, id: number): Promise<Host> {
    const { launcher } = await testbed.place(id);
    const address = { host: testbed.addressOf(id), port: UDP_PORT };
    const child = await startScript(launcher, HOST_PROGRAM, address.host, String(address.port));
    const host = new Host(address, child);
    await child.waitForLine((line) => (line === "up" ? true : undefined), 10_000, "up");
    return host;
  }

  async hears(other: Host): Promise<boolean> {
    const before = this.#heard;
    other.#child.write(this.address.host);
    return waitUntil(() => this.#heard > before, HEARD_WITHIN_MS, 5);
  }

  /** Has the other host send `sent` datagrams, and resolves with the number that arrive. */
  async hearsOf(other: Host, sent: number): Promise<number> {
    const before = this.#heard;
    for (let at = 0; at < sent; at++) {
      other.#child.write(this.address.host);
      if (at % 20 === 19) await delay(5);
    }
    await delay(HEARD_WITHIN_MS);
    return this.#heard - before;
  }

  stop(): Promise<number | null> {
    return this.#child.stop("SIGKILL");
  }
}

async function withTwoHosts(
  prove: (testbed: NamespaceTestbed, one: Host, two: Host, complaints: string[]) => Promise<void>,
): Promise<readonly string[]> {
  const testbed = await NamespaceTestbed.create(temporaryDirectory("proof"));
  const complaints: string[] = [];
  try {
    const [one, two] = [await Host.start(testbed, 1), await Host.start(testbed, 2)];
    await prove(testbed, one, two, complaints).finally(() => Promise.all([one.stop(), two.stop()]));
  } finally {
    await testbed.close();
  }
  return complaints;
}

/** Checks that each kind of cut blocks the right directions, and resolves with the checks that failed. */
export async function proveNamespaces(): Promise<readonly string[]> {
  return withTwoHosts(async (testbed, one, two, complaints) => {
    for (const cut of ["none", "both", "hearing", "speaking", "none"] as const) {
      if (cut !== "none") await testbed.cut(1, cut);
      const left = [await two.hears(one), await one.hears(two)];
      if (String(left) !== String(LEFT[cut])) {
        complaints.push(`cut "${cut}": 2 hears 1, 1 hears 2: ${left}, not ${LEFT[cut]}`);
      }
      for (const { address } of [one, two]) {
        if (!(await accepts(address.port, address.host))) {
          complaints.push(`cut "${cut}": ${address.host} cannot be reached by its clients`);
        }
      }
      await testbed.heal();
    }
  });
}

const DATAGRAMS = 500;

/** Checks that packet loss drops some datagrams but not all, and that duplication adds some. Resolves with the checks that failed. */
export async function proveLossy(doubles: boolean): Promise<readonly string[]> {
  return withTwoHosts(async (testbed, one, two, complaints) => {
    const share = async (lost: number, doubled: number): Promise<number> => {
      await testbed.disturb(1, lost, doubled);
      await testbed.disturb(2, lost, doubled);
      const heard = await two.hearsOf(one, DATAGRAMS);
      await testbed.heal();
      return heard / DATAGRAMS;
    };
    const [calm, lossy] = [await share(0, 0), await share(0.3, 0)];
    if (calm !== 1) complaints.push(`${calm} of all datagrams arrive where nothing is lost`);
    if (lossy < 0.5 || lossy > 0.9) complaints.push(`${lossy} of all datagrams arrive where 0.3 are lost`);
    const doubled = doubles ? await share(0, 0.3) : 2;
    if (doubled < 1.1) complaints.push(`${doubled} of all datagrams arrive where 0.3 are doubled`);
  });
}

/** Writes a file in small steps. */
function write(file: string, sync: boolean): void {
  const handle = openSync(file, "w");
  for (let at = 0; at < 100; at++) writeSync(handle, `line ${at}\n`);
  if (sync) fsyncSync(handle);
  closeSync(handle);
}

function readOrEmpty(file: string): string {
  return existsSync(file) ? readFileSync(file, "utf8") : "";
}

/** Checks that a power loss drops only unsynced data, and resolves with the checks that failed. */
export async function provePowerLoss(): Promise<readonly string[]> {
  const testbed = new PowerTestbed(temporaryDirectory("proof"));
  const complaints: string[] = [];
  try {
    for (const id of [1, 2]) {
      const { dataDir } = await testbed.place(id);
      mkdirSync(dataDir);
      const [kept, lost] = [join(dataDir, "kept"), join(dataDir, "lost")];
      write(kept, true);
      const directory = openSync(dataDir, "r");
      fsyncSync(directory);
      closeSync(directory);
      write(lost, false);
      await testbed.cutPower([id]);
      await delay(10);
      await testbed.restorePower([id]);
      const lines = readOrEmpty(kept).split("\n").length - 1;
      if (lines !== 100) complaints.push(`disk ${id}: ${lines} of 100 synced lines are left`);
      if (readOrEmpty(lost) !== "") complaints.push(`disk ${id}: what was never synced is there`);
    }
  } finally {
    await testbed.close();
  }
  return complaints;
}
