/** One bridge under traffic in both directions, and the faults that it has to get over. */
import { type ConsumerView, JSON_BODY } from "../../lib/consumer-api.js";
import { LinkProxy, type LinkState } from "../../lib/link-proxy.js";
import { delay, waitUntil } from "../../lib/support.js";
import type { Violation } from "../harness/campaign.js";
import { judge, type SideName, type Verdict, violationsOf } from "./checker.js";
import { Publisher, type Witness } from "./clients.js";
import type { ClusterSide, Side } from "./sides.js";

export const PREFIX = "site-7/";
export const FAULTS = ["closed", "silent", "far-broker", "bridging-node"] as const;
export type FaultName = (typeof FAULTS)[number];

const CONSUMER = "/consumers/cloud";
/** Of each kind: those that go only one way, and those that go both ways and so could echo. */
const TOPICS = 100;
/** With a round trip there are always messages and answers on the link when a fault comes. */
const ROUND_TRIP_MS = 10;
const KEEP_ALIVE_SECONDS = 3;
const OUTAGE_MS = 2_000;
const PATIENCE_MS = 180_000;
/** Longer than an echo would take. */
const QUIET_MS = 2_000;
/** More than a connection's first packets, and less than a backlog. */
const FLOWING_BYTES = 4_000;
const SIDES = ["near", "far"] as const;
const OTHER = { near: "far", far: "near" } as const;

interface Shown extends ConsumerView {
  readonly node: string | null;
  readonly received: number;
  readonly refused: number;
  readonly link: { readonly connected: boolean; readonly protocol: string | null };
  readonly lastError: { readonly message: string } | null;
}

export interface Ends {
  readonly near: ClusterSide;
  readonly far: Side;
  readonly witnesses: Readonly<Record<SideName, Witness>>;
}

function topics(prefix: string, oneWay: string): string[] {
  return Array.from({ length: TOPICS }, (_, n) => [`${prefix}${oneWay}/${n}`, `${prefix}both/${n}`]).flat();
}

export class Trial {
  readonly #ends: Ends;
  readonly #links: readonly LinkProxy[];
  readonly #publishers: Readonly<Record<SideName, Publisher>>;

  private constructor(ends: Ends, links: readonly LinkProxy[], signal: AbortSignal) {
    this.#ends = ends;
    this.#links = links;
    this.#publishers = {
      near: new Publisher("near", ends.near.addresses, topics("", "up"), signal),
      far: new Publisher("far", ends.far.addresses, topics(PREFIX, "down"), signal),
    };
    signal.addEventListener("abort", () => {
      for (const link of links) link.close();
    });
  }

  /** Makes the bridge, and resolves when it is connected. `signal` ends the clients and the link. */
  static async start(ends: Ends, protocol: "5.0" | "3.1.1", signal: AbortSignal): Promise<Trial> {
    const links: LinkProxy[] = [];
    for (const address of ends.far.addresses) links.push(await LinkProxy.start(address, ROUND_TRIP_MS));
    const trial = new Trial(ends, links, signal);
    const [to, ...fallbacks] = links.map(({ address }) => `mqtt://${address.host}:${address.port}`);
    const bridge = {
      to,
      fallbacks,
      prefix: PREFIX,
      filters: ["up/#", "both/#"],
      in: ["down/#", "both/#"],
      protocol: protocol === "5.0" ? "auto" : protocol,
      keepAliveSeconds: KEEP_ALIVE_SECONDS,
    };
    await ends.near.http.ask(0, "PUT", CONSUMER, JSON.stringify(bridge), JSON_BODY);
    await trial.#until(`the link is made with ${protocol}`, async () => {
      const { link } = await trial.#show();
      return link.connected && link.protocol === protocol;
    });
    return trial;
  }

  /**
   * Lets `share` more messages be published at each end, with the fault in their midst, and waits until a later message has crossed
   * each way. With `inBacklog` the link is first closed for a while, so that the fault meets full windows. Says what happened.
   */
  async strike(fault: FaultName, share: number, inBacklog: boolean): Promise<string> {
    const { near, far, witnesses } = this.#ends;
    const leader = (await near.cluster.leader()).id - 1;
    if (inBacklog) this.#setLinks("closed");
    await this.#publish(Math.ceil(share * (inBacklog ? 0.6 : 0.2)));
    this.#setLinks("open");
    const flowing = this.#flowing();
    if (!inBacklog) this.#allow(Math.ceil(share * 0.4));
    await this.#until("messages are on the link", flowing, 1);
    this.#allow(Math.ceil(share * 0.3));

    const startMs = performance.now();
    const inUse = this.#links.findIndex(({ isInUse }) => isInUse);
    const [side, at] = fault === "far-broker" ? [far, Math.max(inUse, 0)] : [near, leader];
    const isCut = fault === "closed" || fault === "silent";
    if (isCut) this.#setLinks(fault);
    const did = isCut ? `the link is ${fault}` : `${side === far ? "far" : "near"}: ${await side.stop(at)}`;
    // A node of a cluster stays down until the bridge works without it.
    const staysDown = !isCut && side.addresses.length > 1;
    if (!staysDown) await delay(OUTAGE_MS);
    if (isCut) this.#setLinks("open");
    else if (!staysDown) await side.start(at);

    const serials = { near: this.#publishers.near.serial, far: this.#publishers.far.serial };
    await this.#publish(Math.ceil(share * 0.1));
    await this.#until(`a new message crosses each way (${did})`, () =>
      SIDES.every((origin) => witnesses[OTHER[origin]].newest[origin] > serials[origin]),
    );
    const seconds = ((performance.now() - startMs) / 1_000).toFixed(1);
    if (staysDown) await side.start(at);
    return `${did}${inBacklog ? ", while a backlog drains" : ""}; caught up after ${seconds} s`;
  }

  /** Publishes the rest of `count` at each end, and judges everything. */
  async finish(count: number, log: (line: string) => void): Promise<Violation[]> {
    for (const origin of SIDES)
      this.#publishers[origin].goal = Math.max(count, this.#publishers[origin].goal);
    await this.#publish(0);
    const isThrough = async (): Promise<boolean> =>
      SIDES.every((origin) => this.#judge(origin).faults.lost.length === 0) && (await this.#show()).lag === 0;
    await delay(QUIET_MS);
    await waitUntil(isThrough, PATIENCE_MS / 3, 1_000);
    await delay(QUIET_MS);
    const found: Violation[] = [];
    for (const origin of SIDES) {
      const verdict = this.#judge(origin);
      const faults = Object.entries(verdict.faults).map(([fault, { length }]) => `${length} ${fault}`);
      const { length } = this.#publishers[origin].acknowledged;
      const name = origin === "near" ? "out" : "in";
      log(
        `${name}: ${length} acknowledged, ${verdict.crossed} crossed, ${verdict.repeats} repeats; ${faults.join(", ")}`,
      );
      for (const { kind, detail } of violationsOf(verdict))
        found.push({ kind, detail: `${name}: ${detail}` });
      for (const detail of this.#ends.witnesses[origin].strangers) found.push({ kind: "phantom", detail });
    }
    const { crossed } = this.#judge("near");
    // The link runs in this process, and on a busy machine the judging holds it up for longer than the keep-alive.
    await waitUntil(async () => (await this.#show()).state === "active", PATIENCE_MS / 3, 100);
    const { state, lag, done, dead, lost, received, refused } = await this.#show();
    const detail = `the bridge is ${state}: ${done} done, lag ${lag}, ${dead} dead, ${lost} lost, ${received} received, ${refused} refused`;
    log(detail);
    const isRight = state === "active" && done === crossed;
    if (!isRight || lag + dead + lost + refused !== 0) found.push({ kind: "wrong_answer", detail });
    return found;
  }

  #judge(origin: SideName): Verdict {
    const { witnesses } = this.#ends;
    const { acknowledged } = this.#publishers[origin];
    const [atOrigin, atDestination] = [witnesses[origin].taken, witnesses[OTHER[origin]].taken];
    return judge({ origin, acknowledged, atOrigin, atDestination });
  }

  #setLinks(state: LinkState): void {
    for (const link of this.#links) link.set(state);
  }

  /** Returns a test of whether bytes have crossed the link in both directions since now. */
  #flowing(): () => boolean {
    const arrived = (end: "client" | "server"): number =>
      this.#links.reduce((sum, { bytes }) => sum + bytes[end], 0);
    const [client, server] = [arrived("client"), arrived("server")];
    return () => arrived("client") > client + FLOWING_BYTES && arrived("server") > server + FLOWING_BYTES;
  }

  #allow(more: number): void {
    for (const origin of SIDES) this.#publishers[origin].goal += more;
  }

  #publish(more: number): Promise<void> {
    this.#allow(more);
    return this.#until("the publishers are answered", () =>
      Object.values(this.#publishers).every(({ acknowledged, goal }) => acknowledged.length >= goal),
    );
  }

  async #show(): Promise<Shown> {
    return (await this.#ends.near.http.ask<Shown>(0, "GET", CONSUMER)).json;
  }

  async #until(what: string, condition: () => boolean | Promise<boolean>, periodMs?: number): Promise<void> {
    if (await waitUntil(condition, PATIENCE_MS, periodMs)) return;
    throw new Error(`waited in vain until ${what}; the bridge is ${JSON.stringify(await this.#show())}`);
  }
}
