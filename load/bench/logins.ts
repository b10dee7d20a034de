/** A fleet that lost its connections logs in again, each device as its own user; against the same fleet on an open node, in turn. */
import { type Account, Administrator } from "../lib/accounts.js";
import { inParallel } from "../lib/drain-socket.js";
import { Loader } from "../lib/loader.js";
import { cpuSeconds } from "../lib/machine.js";
import { waitUntil } from "../lib/support.js";
import { formatNumber, type Table } from "../lib/table.js";
import type { ConnectionsReport } from "../loaders/mqtt-connections.js";
import { jangada, LOAD_CPU, type Running } from "./contestants.js";
import { type BenchOptions, cellOf, medianOf, ratioOf, spreadOf } from "./rounds.js";
import { LOGINS_TARGET } from "./targets.js";

/** Connections that are being opened at the same time. */
const WIDTH = 200;

interface Sample {
  readonly perSecond: number;
  readonly microseconds: number;
}

async function addDevices(node: Running, count: number): Promise<Account[]> {
  const administrator = await Administrator.first(node.http);
  await administrator.grant("@devices", ["read", "write"], "devices/%u/#");
  const accounts: Account[] = [];
  await inParallel(count, 50, async (at) => {
    accounts.push(await administrator.addUser(`device-${at}`, ["@devices"]));
  });
  return accounts;
}

/** Ending the sessions must not take time from the next measurement. */
async function untilIdle({ child }: Running): Promise<void> {
  let last = -1;
  const isIdle = (): boolean => {
    const before = last;
    last = cpuSeconds(child.pid);
    return !(last - before > 0.015);
  };
  await waitUntil(isIdle, 30_000, 300);
}

async function connectAll(
  loader: Loader,
  node: Running,
  count: number,
  accounts: Account[],
): Promise<Sample> {
  const before = cpuSeconds(node.child.pid);
  const args = { ...node.mqtt, count, width: WIDTH, accounts };
  const { perSecond } = await loader.ask<ConnectionsReport>("connect", args, 120_000);
  const microseconds = ((cpuSeconds(node.child.pid) - before) / count) * 1e6;
  await loader.ask("drop");
  await untilIdle(node);
  return { perSecond, microseconds };
}

export async function runLogins(count: number, { rounds, old }: BenchOptions): Promise<Table> {
  const [open, closed] = await Promise.all([jangada(undefined, old).start(), jangada().start()]);
  const loader = await Loader.start("mqtt-connections", LOAD_CPU);
  try {
    const sides = [
      { name: old === undefined ? "open node" : "old build", node: open, accounts: [] },
      { name: "a user for each device", node: closed, accounts: await addDevices(closed, count) },
    ].map((side) => ({ ...side, samples: [] as Sample[], failure: null }));
    // Round 0 is the fleet's first login, which does not count.
    for (let round = 0; round <= rounds; round++) {
      for (const { name, node, accounts, samples } of sides) {
        const sample = await connectAll(loader, node, count, accounts);
        if (round > 0) samples.push(sample);
        console.log(`  logins, round ${round}, ${name}: ${formatNumber(sample.perSecond)}/s`);
      }
    }
    const rate = ({ perSecond }: Sample): number => perSecond;
    return {
      title: `${formatNumber(count)} devices connect again, connects/s`,
      columns: ["node", "median/s", "ratio", "target", "spread", "processor µs each"],
      rows: sides.map((side) => [
        side.name,
        cellOf(side, rate),
        ...(side.node === open
          ? ["", ""]
          : [ratioOf(medianOf(side, rate), medianOf(sides[0], rate)), `${LOGINS_TARGET}x`]),
        spreadOf(side, rate),
        cellOf(side, ({ microseconds }: Sample) => microseconds),
      ]),
      notes: [`Generated passwords, clean sessions, ${WIDTH} connecting at a time.`],
    };
  } finally {
    await Promise.all([loader.stop(), open.stop(), closed.stop()]);
  }
}
