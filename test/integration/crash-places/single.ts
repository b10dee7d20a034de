/**
 * Tests crashes of a single node. The node runs under load until it kills itself at a chosen place in the code (a crash
 * point). The normal program then starts on the same data directory, and is checked through its public interfaces.
 */

import { messageOf, type Violation } from "../../../load/campaigns/harness/campaign.ts";
import { checkStore } from "../../../load/campaigns/harness/checker.ts";
import { History } from "../../../load/campaigns/harness/history.ts";
import { readStore } from "../../../load/campaigns/harness/inspect.ts";
import { publisherMix, publishFor } from "../../../load/campaigns/harness/publishers.ts";
import { type Server, type ServerOptions, startServer } from "../../../load/lib/server.ts";
import { type Aim, isCrash, launcherOf, passedIn, program } from "./armed.ts";

const TOPICS = ["crash/a", "crash/b", "crash/c/deep/er", "crash/praça"];
/** A node reaches every reachable point within this time, unless the machine is very busy. */
const LOAD_MS_MAX = 6_000;
const AFTERWARDS_MS = 50;

export interface RoundReport {
  /** Whether the node reached the chosen crash point and died there. */
  readonly hit: boolean;
  readonly acknowledged: number;
  readonly violations: readonly Violation[];
}

/** A data directory and the history of its publishes. Several rounds can run on it in sequence. */
export class SingleNode {
  readonly #dataDir: string;
  readonly #loadMsMax: number;
  readonly #history = new History();
  readonly #publishers = publisherMix(6, 2);

  /** A point that the node has not reached within `loadMsMax` counts as unreachable. */
  constructor(dataDir: string, loadMsMax = LOAD_MS_MAX) {
    this.#dataDir = dataDir;
    this.#loadMsMax = loadMsMax;
  }

  /** Runs the node until it dies at the chosen crash point, then restarts it and checks its data. */
  async crashAt(aim: Aim): Promise<RoundReport> {
    let hit = false;
    const violations: Violation[] = [];
    try {
      await this.#run(aim, this.#loadMsMax, (line) => {
        hit ||= isCrash(line);
      });
      violations.push(...(await this.#check()));
    } catch (error) {
      // A node that does not restart or cannot be read is a violation. The campaign continues.
      violations.push({ kind: "stuck", detail: messageOf(error) });
    }
    return { hit, violations, acknowledged: this.#history.acknowledgedCount };
  }

  /** Returns the crash points that the node reaches during `loadMs` of load. */
  async passedPoints(loadMs: number): Promise<ReadonlySet<string>> {
    const points = new Set<string>();
    await this.#run(null, loadMs, (line) => {
      const point = passedIn(line);
      if (point !== null) points.add(point);
    });
    return points;
  }

  #options(): ServerOptions {
    return { dataDir: this.#dataDir, flags: ["--single-node"] };
  }

  async #run(aim: Aim | null, loadMs: number, onLine: (line: string) => void): Promise<void> {
    const options = { ...this.#options(), program: program(), launcher: launcherOf(aim), onLine };
    let crashedEarly = false;
    const hear = (line: string): void => {
      crashedEarly ||= isCrash(line);
      onLine(line);
    };
    let server: Server;
    try {
      server = await startServer({ ...options, onLine: hear });
    } catch (error) {
      if (crashedEarly) return;
      throw error;
    }
    let code: number | null = null;
    try {
      await this.#publish(server, loadMs);
    } finally {
      code = await server.child.stop("SIGKILL");
    }
    if (code !== null) throw new Error(`under load it ended with ${code}\n${server.child.tail}`);
  }

  async #publish(server: Server, loadMs: number): Promise<void> {
    const plan = { history: this.#history, topics: TOPICS, goOn: () => !server.child.ended };
    await publishFor(loadMs, this.#publishers, server, plan);
  }

  /** Restarts with the normal program, which must have every acknowledged message and accept new publishes. */
  async #check(): Promise<readonly Violation[]> {
    const server = await startServer(this.#options());
    try {
      const before = this.#history.acknowledgedCount;
      await this.#publish(server, AFTERWARDS_MS);
      const found = checkStore(this.#history, await readStore(server.http, TOPICS));
      if (this.#history.acknowledgedCount > before) return found;
      return [...found, { kind: "stuck", detail: "nothing is taken after the restart" }];
    } catch (error) {
      throw new Error(`after the restart: ${messageOf(error)}\n${server.child.tail}`);
    } finally {
      await server.child.stop("SIGKILL");
    }
  }
}
