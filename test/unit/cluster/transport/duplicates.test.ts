/** Tests that of two processes with one member's identity exactly one goes on, and that a restart is no duplicate. */
import { expect, it, onTestFinished, vi } from "vitest";
import { newProcessId } from "../../../../cluster/transport/handshake.ts";
import type { TcpTransportOptions } from "../../../../cluster/transport/tcp-transport.ts";
import { freePort } from "../../../../load/lib/support.ts";
import { TcpProxy } from "../../../../load/lib/tcp-proxy.ts";
import { addressOf, makePeer, type TestPeer } from "../../../support/tcp-nodes.ts";

vi.setConfig({ testTimeout: 30_000 });

const WAIT = { timeout: 20_000 };

interface Process extends TestPeer {
  /** The reasons for which the process was told to stop. */
  readonly stops: string[];
}

let startedMs = 0;

/** Starts a process that is younger than all earlier ones. */
async function start(id: string, other: Partial<TcpTransportOptions> = {}): Promise<Process> {
  const stops: string[] = [];
  const own = { processId: newProcessId(++startedMs), onDuplicate: (text: string) => void stops.push(text) };
  const peer = makePeer(id, { ...own, ...other });
  onTestFinished(() => peer.transport.stop());
  await peer.transport.start();
  return { ...peer, stops };
}

function dial(from: Process, peers: Readonly<Record<string, Process | string>>): void {
  const addressesOf = (to: Process | string): string[] => [typeof to === "string" ? to : addressOf(to)];
  from.transport.setPeers(new Map(Object.entries(peers).map(([id, to]) => [id, addressesOf(to)])));
}

/** Waits until `peer` has accepted all three lanes of `process`. */
async function accepted(peer: Process, process: Process, address = addressOf(process)): Promise<void> {
  await expect
    .poll(() => peer.met.filter((met) => met.address === address).length, WAIT)
    .toBeGreaterThanOrEqual(3);
}

it("a process stops before it dials any peer if the member answers at its former address", async () => {
  const [peer, original, copy] = [await start("1"), await start("2"), await start("2")];
  dial(copy, { 1: peer, 2: original });
  const both = `running at ${addressOf(original)}, so this process at ${addressOf(copy)} stops`;
  await expect.poll(() => copy.stops, WAIT).toEqual([expect.stringContaining(both)]);
  expect(peer.met).toEqual([]);
  expect(original.transport.duplicates()).toEqual([
    { id: "2", address: addressOf(original), newcomer: addressOf(copy) },
  ]);
});

it.each(["nobody", "another member", "itself under another name", "a silent host"])(
  "a process goes on if its former address belongs to %s",
  async (owner) => {
    const [peer, moved] = [await start("1"), await start("2")];
    const proxy = await TcpProxy.to(addressOf(moved));
    onTestFinished(() => proxy.close());
    if (owner === "a silent host") proxy.set("dropping");
    const unused = `127.0.0.1:${await freePort()}`;
    dial(moved, {
      1: peer,
      2: owner === "nobody" ? unused : owner === "another member" ? peer : proxy.authority,
    });
    await accepted(peer, moved);
    expect([moved.stops, moved.transport.duplicates(), peer.transport.duplicates()]).toEqual([[], [], []]);
  },
);

it("a peer refuses a second process and keeps the first one's connections", async () => {
  const peer = await start("1");
  const [original, copy] = [await start("2"), await start("2")];
  dial(original, { 1: peer });
  await accepted(peer, original);
  dial(copy, { 1: peer });
  const text = expect.stringContaining(`at ${addressOf(original)}, and a duplicate at ${addressOf(copy)}`);
  await expect.poll(() => copy.refused, WAIT).toContainEqual({ peer: "1", code: "member_exists", text });
  expect(peer.warnings).toContainEqual(text);
  expect(peer.met.map(({ address }) => address)).not.toContain(addressOf(copy));
  expect([copy.stops.length > 0, original.stops, original.hungUp]).toEqual([true, [], []]);
});

it("the younger process stops if two peers have accepted different ones", async () => {
  const [one, three, older, younger] = [
    await start("1"),
    await start("3"),
    await start("2"),
    await start("2"),
  ];
  dial(older, { 1: one });
  dial(younger, { 3: three });
  await Promise.all([accepted(one, older), accepted(three, younger)]);
  for (const it of [older, younger]) dial(it, { 1: one, 3: three });
  await expect.poll(() => older.refused.length > 0 && younger.stops.length > 0, WAIT).toBe(true);
  expect(older.stops).toEqual([]);
});

it("a process takes over from one that has gone silent, which stops when it returns", async () => {
  const [peer, original, copy] = [await start("1"), await start("2"), await start("2")];
  const proxy = await TcpProxy.to(addressOf(peer));
  onTestFinished(() => proxy.close());
  dial(original, { 1: proxy.authority });
  await accepted(peer, original);
  proxy.set("dropping");
  await original.transport.stop();
  dial(copy, { 1: peer });
  await accepted(peer, copy);
  expect([copy.stops, copy.refused, peer.transport.duplicates()]).toEqual([[], [], []]);
  const returned = await start("2", { processId: newProcessId(0) });
  dial(returned, { 1: peer });
  await expect.poll(() => returned.stops, WAIT).not.toEqual([]);
  expect(copy.stops).toEqual([]);
});

it("a second process waits, and is not stopped, while the first sends but does not answer", async () => {
  const advertise = `127.0.0.1:${await freePort()}`;
  const [peer, original, copy] = [await start("1"), await start("2", { advertise }), await start("2")];
  dial(original, { 1: peer });
  await accepted(peer, original, advertise);
  dial(copy, { 1: peer });
  await expect.poll(() => copy.refused, WAIT).not.toEqual([]);
  expect(peer.transport.duplicates()).toEqual([{ id: "2", address: advertise, newcomer: addressOf(copy) }]);
  await original.transport.stop();
  await accepted(peer, copy);
  expect(copy.stops).toEqual([]);
});
