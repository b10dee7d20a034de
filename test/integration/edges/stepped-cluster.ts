/**
 * Real members, three by default, and their edges in this process, with links that a test can cut. Their simulated
 * clock advances only while the test waits, and pauses during disk I/O and socket connects. A minute therefore passes
 * quickly, and a busy machine does not change the outcome.
 */
import { setImmediate as nextTurn, setTimeout as wait } from "node:timers/promises";
import { onTestFinished, vi } from "vitest";
import { TcpTransport } from "../../../cluster/transport/tcp-transport.ts";
import type { PeerFrame } from "../../../cluster/transport/transport.ts";
import type { TcpProxy } from "../../../load/lib/tcp-proxy.ts";
import { systemClock } from "../../../src/base/runtime/clock.ts";
import { proxyTo } from "../../support/endpoints.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { edgeOf, type Logged, type Settings, threeMembers } from "./stage.ts";

// Freeze the system uptime. Otherwise a node would conclude from a slow test step that its machine had been suspended.
vi.mock("node:os", async (original) => ({ ...(await original<object>()), uptime: () => 0 }));

const PACKET_BYTES = 1_400;
const STEP_MS = 25;
const PATIENCE_MS = 600_000;
/** A round trip over the loopback takes two turns of the event loop. */
const TURNS_PER_STEP = 4;

/**
 * A "mute" member receives from its peers but cannot send to them. A "lagging" one receives everything but log entries.
 * A "narrow" one loses the large proposals and log entries that it sends or should receive.
 */
export type Cut = "isolated" | "mute" | "lagging" | "narrow";

function isLarge(frame: PeerFrame): boolean {
  if (frame.kind === "proposal") return frame.payload.byteLength > PACKET_BYTES;
  return frame.kind === "raft" && frame.message.entries.some(({ data }) => data.byteLength > PACKET_BYTES);
}

export class SteppedCluster {
  members: readonly Logged[] = [];
  readonly #clock = new ManualClock(Date.now());
  readonly #cuts = new Map<string, Cut>();
  readonly #proxies = new Map<Logged, readonly TcpProxy[]>();
  #runsFreely = false;

  static async start(settings: Settings = {}, startMembers = threeMembers): Promise<SteppedCluster> {
    const cluster = new SteppedCluster();
    cluster.#takeClock();
    cluster.#takeLinks();
    cluster.members = await cluster.#started(startMembers({ durability: "os", ...settings }));
    // Give the leader time to adopt the newest cluster version.
    await cluster.pass(3_000);
    return cluster;
  }

  async edge(): Promise<Logged> {
    const proxies = await Promise.all(this.members.map(({ node }) => proxyTo(node.http)));
    const edge = await this.#started(
      edgeOf(proxies.map(({ authority }) => ({ url: `http://${authority}` }))),
    );
    this.#proxies.set(edge, proxies);
    return edge;
  }

  async status(): Promise<{ leaderId: string; edges: { member: string }[] }> {
    const { url } = this.members.find(({ node }) => !this.#cuts.has(node.nodeId))!;
    return JSON.parse(await this.during(fetch(`${url}/cluster`).then((answer) => answer.text())));
  }

  /** Returns the members, with the leader first. */
  async byRole(): Promise<readonly [Logged, Logged, Logged]> {
    const at = Number((await this.status()).leaderId) - 1;
    return [this.members[at]!, this.members[(at + 1) % 3]!, this.members[(at + 2) % 3]!];
  }

  /** Cuts a member off from its peers, or an edge from all members. */
  cut(node: Logged, cut: Cut = "isolated"): void {
    this.#cuts.set(node.node.nodeId, cut);
    for (const proxy of this.#proxies.get(node) ?? []) proxy.set("dropping");
  }

  heal(): void {
    this.#cuts.clear();
    for (const proxy of [...this.#proxies.values()].flat()) proxy.set("open");
  }

  async pass(ms: number): Promise<void> {
    for (let left = ms; left > 0; left -= STEP_MS) await this.#step();
  }

  /** Lets time pass until `work` is done. */
  async during<Result>(work: Promise<Result>): Promise<Result> {
    let isDone = false;
    const end = (): void => {
      isDone = true;
    };
    work.then(end, end);
    const endMs = this.#clock.monotonicMs() + PATIENCE_MS;
    for (await wait(1); !isDone; await wait(1)) {
      if (this.#clock.monotonicMs() > endMs)
        throw new Error(`not done within ${PATIENCE_MS} ms of the cluster's time`);
      await this.#step();
    }
    return work;
  }

  async #step(): Promise<void> {
    this.#clock.advance(STEP_MS);
    for (let turn = 0; turn < TURNS_PER_STEP; turn += 1) {
      await nextTurn();
      while (process.getActiveResourcesInfo().some((kind) => /^(FSReq|CloseReq|ConnectWrap)/.test(kind)))
        await wait(1);
    }
  }

  /** Waits for a node to start. When the test ends, the simulated clock is left running, so that the node can shut down. */
  async #started<Result>(start: Promise<Result>): Promise<Result> {
    const result = await this.during(start);
    onTestFinished(() => void this.#runFreely());
    return result;
  }

  async #runFreely(): Promise<void> {
    if (this.#runsFreely) return;
    this.heal();
    for (this.#runsFreely = true; this.#runsFreely; await wait(1)) await this.#step();
  }

  #takeClock(): void {
    const clock = this.#clock;
    const real = { ...systemClock };
    for (const name of ["monotonicMs", "after", "every"] as const)
      Object.assign(systemClock, { [name]: clock[name].bind(clock) });
    systemClock.nowMs = () => Math.floor(clock.nowMs());
    onTestFinished(() => {
      this.#runsFreely = false;
      Object.assign(systemClock, real);
    });
  }

  #takeLinks(): void {
    const { prototype } = TcpTransport;
    const { send, peers } = prototype;
    const idOf = ({ address }: TcpTransport): string =>
      this.members.find(({ node }) => node.peer === address)?.node.nodeId ?? "";
    const isOpen = (from: string, to: string): boolean =>
      !["isolated", "mute"].includes(this.#cuts.get(from) ?? "") && this.#cuts.get(to) !== "isolated";
    const cuts = this.#cuts;
    prototype.send = function (to, frame) {
      if (cuts.get(to) === "lagging" && frame.kind === "raft" && frame.message.entries.length > 0) return;
      if ([cuts.get(to), cuts.get(idOf(this))].includes("narrow") && isLarge(frame)) return;
      if (isOpen(idOf(this), to)) send.call(this, to, frame);
    };
    prototype.peers = function () {
      return peers
        .call(this)
        .map((it) =>
          isOpen(it.id, idOf(this)) ? it : { id: it.id, addresses: it.addresses, isAlive: false },
        );
    };
    onTestFinished(() => void Object.assign(prototype, { send, peers }));
  }
}
