/** TCP transports for tests. They listen on free ports of 127.0.0.1, and record all their events. */
import {
  type HandshakeRefusalCode,
  newProcessId,
  type PeerIdentity,
} from "../../cluster/transport/handshake.ts";
import type { TcpTransportOptions } from "../../cluster/transport/tcp-transport.ts";
import { TcpTransport } from "../../cluster/transport/tcp-transport.ts";
import type { PeerFrame } from "../../cluster/transport/transport.ts";
import { freePort, seededRandom } from "../../load/lib/support.ts";
import { TcpProxy } from "../../load/lib/tcp-proxy.ts";
import type { TransportPair } from "../unit/contracts/transport.contract.ts";
import { RunningClock } from "./running-clock.ts";

export interface TestPeer {
  readonly transport: TcpTransport;
  readonly received: { readonly from: string; readonly frame: PeerFrame }[];
  readonly unreachable: string[];
  readonly hungUp: string[];
  readonly met: PeerIdentity[];
  readonly refused: { readonly peer: string; readonly code: HandshakeRefusalCode; readonly text: string }[];
  readonly warnings: string[];
}

/** The clock that all these transports share. */
export const peerClock = new RunningClock();

/** Creates a transport without starting it. */
export function makePeer(id: string, other: Partial<TcpTransportOptions> = {}): TestPeer {
  const peer: Omit<TestPeer, "transport"> = {
    received: [],
    unreachable: [],
    hungUp: [],
    met: [],
    refused: [],
    warnings: [],
  };
  const transport = new TcpTransport({
    id,
    processId: newProcessId(Date.now()),
    host: "127.0.0.1",
    port: 0,
    advertise: null,
    identity: () => ({ clusterId: "c", tag: `tag-${id}` }),
    secret: new TextEncoder().encode("a secret"),
    admit: () => null,
    onMet: (met) => peer.met.push(met),
    onRefused: (refuser, code, text) => peer.refused.push({ peer: refuser, code, text }),
    ticker: peerClock,
    random: seededRandom(Number.parseInt(id, 36)),
    onWarning: (_facts, text) => peer.warnings.push(text),
    ...other,
  });
  transport.onFrame((from, frame) => peer.received.push({ from, frame }));
  transport.onUnreachable((unreached, hasHungUp) => {
    peer.unreachable.push(unreached);
    if (hasHungUp) peer.hungUp.push(unreached);
  });
  return { ...peer, transport };
}

/** Where a started transport listens. */
export function addressOf({ transport }: { readonly transport: TcpTransport }): string {
  if (transport.address === null) throw new Error("the transport is not started");
  return transport.address;
}

/** Starts two transports as each other's peers. Peer "1" connects to "2" through a proxy. */
export async function startPair(
  one: TestPeer,
  two: TestPeer,
): Promise<{ proxy: TcpProxy; close(): Promise<void> }> {
  await one.transport.start();
  await two.transport.start();
  const proxy = await TcpProxy.to(addressOf(two));
  one.transport.setPeers(new Map([["2", [proxy.authority]]]));
  two.transport.setPeers(new Map([["1", [addressOf(one)]]]));
  const close = async (): Promise<void> => {
    await Promise.all([one.transport.stop(), two.transport.stop()]);
    proxy.close();
  };
  return { proxy, close };
}

/** Waits on the peers' clock, for tests that assert that nothing happens. */
export function pause(ms: number): Promise<void> {
  return new Promise((resolve) => peerClock.after(ms, resolve));
}

/** Creates the pair of transports for the transport contract tests. */
export async function startTcpPair(): Promise<TransportPair> {
  const one = makePeer("1");
  const port = await freePort();
  let two = makePeer("2", { port });
  let proxy: TcpProxy | null = null;
  let addresses = new Map<string, readonly string[]>();
  const start = async (): Promise<void> => {
    await one.transport.start();
    await two.transport.start();
    proxy = await TcpProxy.to(addressOf(two));
    addresses = new Map([
      ["1", [addressOf(one)]],
      ["2", [proxy.authority]],
    ]);
    one.transport.setPeers(addresses);
    two.transport.setPeers(addresses);
  };
  return {
    one: one.transport,
    two: two.transport,
    start,
    part: () => proxy?.set("dropping"),
    stoppedTwo: async () => {
      await two.transport.stop();
      two = makePeer("2", { port });
      two.transport.setPeers(addresses);
      return two.transport;
    },
    close: async () => {
      await Promise.all([one.transport.stop(), two.transport.stop()]);
      proxy?.close();
    },
  };
}
