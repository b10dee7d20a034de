/** Starts the servers on which the rows run, each when a row first needs it. */
import type { Account } from "../../lib/accounts.ts";
import { cpuTimer } from "../../lib/machine.ts";
import type { Address } from "../../lib/server.ts";
import { delay } from "../../lib/support.ts";
import { type Contestant, Group, mosquitto } from "../contestants.ts";
import { natsMqtt } from "../stores/nats.ts";
import { fill } from "./used-node.ts";

export interface Addresses {
  readonly mqtt: Address;
  readonly http?: Address;
  readonly nats?: Address;
}

/** A server is idle once it uses less than this share of a core. */
const IDLE_CORE = 0.1;

/** One server, which keeps its data when it is restarted. */
export class Host {
  readonly #group = new Group();
  readonly #start: Contestant<Addresses>["start"];
  #addresses: Addresses | undefined;
  /** The size of its state as a multiple of the usual size. */
  readonly scale: number;
  devices: readonly string[] = [];
  /** The administrator, once a row has turned authentication on. */
  admin: Account | undefined;

  constructor(start: Contestant<Addresses>["start"], scale: number) {
    this.#start = start;
    this.scale = scale;
  }

  get pids(): readonly number[] {
    return this.#group.pids;
  }

  address(protocol: keyof Addresses): Address {
    const address = this.#addresses?.[protocol];
    if (address === undefined) throw new Error(`the server does not listen for ${protocol}`);
    return { ...address, login: this.admin };
  }

  async start(): Promise<Addresses> {
    this.#addresses = await this.#start(this.#group);
    return this.#addresses;
  }

  /** Stops the server gracefully. */
  async stop(): Promise<void> {
    await Promise.all(this.#group.children.splice(0).map((child) => child.stop()));
  }

  /** Waits until the server has been idle for `periodMs`, but no longer than `limitMs`. */
  async settle(periodMs: number, limitMs: number): Promise<void> {
    for (const end = performance.now() + limitMs; performance.now() < end;) {
      const used = cpuTimer(() => this.pids);
      await delay(periodMs);
      if (used() < IDLE_CORE * periodMs) return;
    }
  }

  remove(): Promise<void> {
    return this.#group.stop();
  }
}

export const PEERS = {
  mosquitto: mosquitto({ pinned: false, noDelay: true, isPackaged: true }),
  nats: natsMqtt({ pinned: false }),
};

export type HostName = "empty" | "usual" | "tenfold" | keyof typeof PEERS;

export class Hosts {
  readonly #program: string;
  readonly #seed: number;
  readonly #started = new Map<HostName, Promise<Host>>();
  readonly #all: Host[] = [];

  constructor(program: string, seed: number) {
    this.#program = program;
    this.#seed = seed;
  }

  get(name: HostName): Promise<Host> {
    return this.#started.getOrInsertComputed(name, () => this.#start(name));
  }

  async #start(name: HostName): Promise<Host> {
    const node = (group: Group): Promise<Addresses> => group.serve({ program: this.#program });
    const start = name === "mosquitto" || name === "nats" ? PEERS[name].start : node;
    const host = new Host(start, name === "usual" || name === "empty" ? 1 : 10);
    this.#all.push(host);
    const addresses = await host.start();
    if (name !== "empty" && name !== "nats") host.devices = await fill(addresses, host.scale, this.#seed);
    await host.settle(200, 5_000);
    return host;
  }

  async remove(): Promise<void> {
    await Promise.all(this.#all.map((host) => host.remove()));
  }
}
