/** A testbed gives each node its addresses and directories, and may be able to cut the links between nodes. */
import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Address } from "./server.ts";
import { freePort } from "./support.ts";

/** The directions in which a node loses its peers: both, inbound or outbound. */
export type Cut = "both" | "hearing" | "speaking";

/** A node's addresses and files, and how its process is launched. */
export interface Place {
  readonly http: Address;
  readonly mqtt: Address;
  readonly peer: Address;
  /** The address that its peers connect to. It equals `peer` unless a proxy is in between. */
  readonly advertised: Address;
  readonly dataDir: string;
  /** The file that receives the node's output. */
  readonly logFile: string;
  /** A command that wraps the node's process, such as `ip netns exec NAME`. */
  readonly launcher: readonly string[];
  /** The built file that Node runs. The default is this checkout's dist/jangada.js. */
  readonly program?: string;
  /** The extra flags that a node needs in this environment. */
  readonly flags: readonly string[];
}

export interface Testbed {
  /** Allocates a node's addresses and directories. Call it only once for each id. */
  place(id: number): Promise<Place>;
  /** Cuts a node off from all its peers; its clients still reach it. */
  cut(id: number, cut: Cut): Promise<void>;
  /** Restores all links. */
  heal(): Promise<void>;
  close(): Promise<void>;
}

const LOOPBACK = "127.0.0.1";

/** Puts all nodes on 127.0.0.1. It cannot cut links. */
export class LoopbackTestbed implements Testbed {
  readonly #directory: string;
  readonly #flags: readonly string[];

  /** Data directories are made in `directory`. Every process gets `flags`. */
  constructor(directory: string, flags: readonly string[] = []) {
    this.#directory = directory;
    this.#flags = flags;
  }

  /** Returns a testbed with a cluster secret, which edges need as soon as the cluster has users. */
  static withSecret(directory: string): LoopbackTestbed {
    const file = join(directory, "cluster-secret");
    writeFileSync(file, randomBytes(32).toString("hex"), { mode: 0o600 });
    return new LoopbackTestbed(directory, ["--cluster-secret-file", file]);
  }

  async place(id: number): Promise<Place> {
    const address = async (): Promise<Address> => ({ host: LOOPBACK, port: await freePort() });
    const peer = await address();
    return {
      http: await address(),
      mqtt: await address(),
      peer,
      advertised: peer,
      dataDir: join(this.#directory, `node-${id}`),
      logFile: join(this.#directory, `node-${id}.log`),
      launcher: [],
      flags: this.#flags,
    };
  }

  cut(id: number, cut: Cut): Promise<void> {
    return Promise.reject(new Error(`node ${id} is on loopback: no cut of "${cut}"`));
  }

  async heal(): Promise<void> {
    // There is nothing to heal, because this testbed cannot cut links.
  }

  async close(): Promise<void> {
    // The caller removes the directories.
  }
}
