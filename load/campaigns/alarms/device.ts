/** A device that repeats each report until it is acknowledged, and goes to another node when its own fails or stays mute. */
import type { ClusterNode } from "../../lib/cluster-node.js";
import { delay } from "../../lib/support.js";
import { ClientStore, StrictClient } from "../harness/strict-client.js";

const PERIOD_MS = 3_000;
const MUTE_MS = 2_500;
/** This process also relays the links between the nodes, which a storm of attempts would starve on a busy machine. */
const BACKOFF_MS = { first: 500, max: 3_000 } as const;

export class Device {
  readonly topic: string;
  /** It reports every few seconds. The others report only on change. */
  readonly isSteady: boolean;
  /** How often it has given a node up. */
  moves = 0;
  reports = 0;
  readonly #number: number;
  readonly #nodes: readonly ClusterNode[];
  readonly #random: () => number;
  #payload = "";
  #isSilent = false;
  #client: StrictClient | null = null;
  #answered: (isStored: boolean) => void = () => undefined;
  #reported: Promise<void> = Promise.resolve();

  constructor(number: number, isSteady: boolean, nodes: readonly ClusterNode[], random: () => number) {
    this.topic = `fleet/${isSteady ? "steady" : "on-change"}/${number}`;
    this.isSteady = isSteady;
    this.#number = number;
    this.#nodes = nodes;
    this.#random = random;
  }

  get node(): ClusterNode {
    // Half of them go round the other way, or all would gather at one node.
    const step = this.#number % 2 === 0 ? 1 : this.#nodes.length - 1;
    const node = this.#nodes[(this.#number + step * this.moves) % this.#nodes.length];
    if (node === undefined) throw new Error("there are no nodes");
    return node;
  }

  /** Resolves when the cluster has the value. A device that `fallsSilent` reports nothing more until the next call. */
  change(temperature: number | string, fallsSilent = false): Promise<void> {
    this.#payload = JSON.stringify({ temperature });
    this.#isSilent = fallsSilent;
    return this.#report();
  }

  async run(): Promise<void> {
    while (this.isSteady) {
      await delay(PERIOD_MS * (0.8 + 0.4 * this.#random()));
      if (!this.#isSilent) await this.#report();
    }
  }

  #report(): Promise<void> {
    const payload = this.#payload;
    this.#reported = this.#reported.then(async () => {
      for (let failures = 0; !(await this.#try(payload)); failures++) {
        this.#client?.breakOff();
        this.#client = null;
        this.moves += 1;
        await delay(Math.min(BACKOFF_MS.max, BACKOFF_MS.first * 2 ** failures) * (1 - this.#random() / 2));
      }
      this.reports += 1;
    });
    return this.#reported;
  }

  async #try(payload: string): Promise<boolean> {
    this.#client ??= await this.#connect().catch(() => null);
    const client = this.#client;
    if (!client?.isOpen) return false;
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, MUTE_MS, false);
      this.#answered = (isStored) => {
        clearTimeout(timer);
        resolve(isStored);
      };
      client.publish(this.topic, payload, 1);
    });
  }

  async #connect(): Promise<StrictClient> {
    // A decoy: the will of a silent device is no sign of life.
    const will = { topic: this.topic, payload: "offline", qos: 1 } as const;
    const answer = (isStored: boolean): void => {
      if (client === this.#client) this.#answered(isStored);
    };
    const { client } = await StrictClient.open(
      this.node.mqtt,
      { clientId: this.topic, level: 5, clean: true, kept: false, will, connectTimeoutMs: MUTE_MS },
      new ClientStore(),
      { onDone: (_, reason) => answer(reason < 0x80), onClose: () => answer(false) },
    );
    return client;
  }
}
