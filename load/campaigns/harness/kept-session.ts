/** An MQTT client with a persistent session. It reconnects until a node accepts it, and reports a lost session or a protocol error. */

import type { Account } from "../../lib/accounts.ts";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { delay, waitUntil } from "../../lib/support.ts";
import { messageOf, type Report } from "./campaign.ts";
import { type ClientEvents, ClientStore, type Level, StrictClient, type Will } from "./strict-client.ts";

export interface KeptSessionOptions {
  readonly name: string;
  readonly level: Level;
  readonly login?: Account | undefined;
  readonly ackDelayMs?: () => number;
  readonly will?: Will | undefined;
  readonly events: Omit<ClientEvents, "onClose" | "onComplaint">;
  /** Called as an attempt to connect begins. The returned function gets the reason of its failure, or `null`. */
  readonly onAttempt?: (node: ClusterNode) => (refusal: string | null) => void;
  /** Called when a connection ends, unless `settle` or `leave` ended it. */
  readonly onLost?: (node: ClusterNode) => void;
  readonly report: Report;
}

const RETRY_MS = 25;
const CONNECTED_TIMEOUT_MS = 30_000;

export class KeptSession {
  readonly name: string;
  readonly store = new ClientStore();
  readonly #options: KeptSessionOptions;
  #client: StrictClient | undefined;
  #target: ClusterNode | undefined;
  #home: ClusterNode | undefined;
  #wasHere = false;
  #isLeaving = false;
  #work: Promise<void> = Promise.resolve();
  /** When the last connection was accepted, on the clock of `performance.now()`. */
  connectedAtMs = Number.NaN;
  /** The number of connections that resumed the session. */
  resumed = 0;
  #next: (() => ClusterNode | undefined) | undefined;

  constructor(options: KeptSessionOptions) {
    this.name = options.name;
    this.#options = options;
  }

  /** The current connection, or `undefined` while the client is disconnected. */
  get client(): StrictClient | undefined {
    return this.#client?.isOpen === true ? this.#client : undefined;
  }

  /** The node that the client is connected to. */
  get home(): ClusterNode | undefined {
    return this.client === undefined ? undefined : this.#home;
  }

  /** Moves the client to a node. With `now`, it sends DISCONNECT and moves at once. Otherwise it moves when its connection breaks. */
  async settle(node: ClusterNode, now: boolean): Promise<void> {
    this.#target = node;
    if (!now || this.home === node) return;
    this.#isLeaving = true;
    this.#client?.disconnect();
    await this.#work;
    this.#isLeaving = false;
    this.#work = this.#stay();
    if (!(await waitUntil(() => this.home === node, CONNECTED_TIMEOUT_MS))) {
      throw new Error(`${this.name} was not let in at node ${node.id} for ${CONNECTED_TIMEOUT_MS} ms`);
    }
  }

  /** From now on, `next` chooses the node for each connection attempt. The client stays offline while it returns `undefined`. */
  roam(next: () => ClusterNode | undefined): void {
    this.#next = next;
  }

  /** Ends the current connection, with a DISCONNECT if `politely`. The client then reconnects. */
  hop(politely: boolean): void {
    if (politely) this.#client?.disconnect();
    else this.#client?.breakOff();
  }

  async leave(): Promise<void> {
    this.#isLeaving = true;
    this.#client?.disconnect();
    await this.#work;
  }

  /** Keeps reconnecting until `leave` or `settle` stops it. */
  async #stay(): Promise<void> {
    while (!this.#isLeaving) {
      const node = this.#next === undefined ? this.#target : this.#next();
      const closed = node === undefined ? null : await this.#connect(node);
      if (closed === null) await delay(RETRY_MS);
      else await closed;
    }
  }

  /** Connects to a node. Resolves with a promise for the end of the connection, or with null if the node refused it. */
  async #connect(node: ClusterNode): Promise<Promise<void> | null> {
    const { name, level, login, events, ackDelayMs, will, report, onAttempt, onLost } = this.#options;
    const onOutcome = onAttempt?.(node);
    const { promise: closed, resolve: over } = Promise.withResolvers<void>();
    try {
      const { client, sessionPresent } = await StrictClient.open(
        node.mqtt,
        { clientId: name, level, login, will, ackDelayMs, kept: true, clean: !this.#wasHere },
        this.store,
        {
          ...events,
          onClose: () => {
            if (!this.#isLeaving) onLost?.(node);
            over();
          },
          onComplaint: (what) => report("protocol", `node ${node.id} to ${name}: ${what}`),
        },
      );
      onOutcome?.(null);
      if (sessionPresent !== this.#wasHere) {
        report("session_lost", `${name} at node ${node.id}: session present ${sessionPresent}`);
      }
      if (this.#wasHere) this.resumed += 1;
      this.#wasHere = true;
      this.#client = client;
      this.#home = node;
      this.connectedAtMs = performance.now();
      // `leave` was called during the handshake and is waiting for this connection to end.
      if (this.#isLeaving) client.disconnect();
      return closed;
    } catch (error) {
      onOutcome?.(messageOf(error));
      return null;
    }
  }
}
