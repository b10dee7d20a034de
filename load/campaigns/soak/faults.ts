/** Injects one fault after another. Kinds and victims are drawn without replacement, so that even a short run has each of them. */

import { existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { ClusterNode } from "../../lib/cluster-node.ts";
import { delay } from "../../lib/support.ts";
import type { Cut } from "../../lib/testbed.ts";
import { type Log, PATIENCE_MS, pick, type Report, until, waitForMore } from "../harness/campaign.ts";
import { killWorkers, workersOf } from "../harness/edges.ts";
import { stopCleanly, wipeAndReplace } from "../harness/node-ends.ts";
import { LASTING_NODE, type Site } from "./site.ts";

export const KINDS = [
  "kill",
  "pause",
  "cut",
  "one-way",
  "restart",
  "kill-worker",
  "wipe",
  "lose-file",
  "wrong-clock",
] as const;
export type Kind = (typeof KINDS)[number];
const SURVIVED: readonly Kind[] = ["pause", "cut", "one-way"];
export const ROLES = ["leader", "follower", "edge"] as const;
/** The durations of pauses and link cuts. The second exceeds a command's deadline, and the third makes a node disconnect its clients. */
const DURATIONS_MS = [4_000, 12_000, 18_000] as const;
/** The longest time that a node stays down. Some restarts are so quick that the other nodes do not notice them. */
const DOWN_MS_MAX = 8_000;
const YEAR_MS = 365 * 86_400_000;

export interface FaultOptions {
  readonly site: Site;
  readonly kinds: readonly Kind[];
  readonly random: () => number;
  readonly report: Report;
  readonly log: Log;
  readonly onStarted: (node: ClusterNode) => void;
}

/** Returns a function that yields each item once in random order, and then starts again. */
function dealer<Card>(cards: readonly Card[], random: () => number): () => Card {
  let left: readonly Card[] = [];
  return () => {
    if (left.length === 0) left = cards;
    const card = pick(left, random);
    left = left.filter((other) => other !== card);
    return card;
  };
}

/** Whether a segment file is compressed, according to the version in its header. */
function isPacked(path: string): boolean {
  return readFileSync(path)[8] === 2;
}

export class Faults {
  readonly counts = new Map<Kind, number>();
  readonly #options: FaultOptions;
  readonly #nextKind: () => Kind;
  readonly #nextRole: () => (typeof ROLES)[number];
  readonly #nextDurationMs: () => number;

  constructor(options: FaultOptions) {
    this.#options = options;
    this.#nextKind = dealer(options.kinds, options.random);
    this.#nextRole = dealer(ROLES, options.random);
    this.#nextDurationMs = dealer(DURATIONS_MS, options.random);
  }

  get hasTriedAll(): boolean {
    return this.counts.size === new Set(this.#options.kinds).size;
  }

  /** Injects the next fault, and resolves when it has healed. */
  async strike(): Promise<void> {
    const { site, log } = this.#options;
    const kind = this.#nextKind();
    const leader = await site.cluster.leader();
    const victim = this.#victimOf(kind, leader);
    const role = victim === leader ? "leader" : victim.isEdge ? "edge" : "follower";
    log(`${kind}: ${role} ${victim.id}, while node ${site.edge.memberId} feeds the edge`);
    await this.perform(kind, victim);
    log("  healed");
    this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1);
  }

  #victimOf(kind: Kind, leader: ClusterNode): ClusterNode {
    const { site, random } = this.#options;
    const members = site.cluster.nodes.filter(({ id }) => SURVIVED.includes(kind) || id !== LASTING_NODE);
    if (kind === "wipe" || kind === "lose-file" || kind === "wrong-clock" || kind === "kill-worker")
      return pick(members, random);
    const role = this.#nextRole();
    if (role === "edge") return site.edge;
    if (role === "leader" && members.includes(leader)) return leader;
    return pick(
      members.filter((member) => member !== leader),
      random,
    );
  }

  /** Resolves when the fault has healed. */
  async perform(kind: Kind, victim: ClusterNode): Promise<void> {
    const { site, random, report, onStarted } = this.#options;
    switch (kind) {
      case "kill":
        await victim.kill();
        await delay(DOWN_MS_MAX * random() ** 2);
        return this.#start(victim);
      case "pause":
        victim.pause();
        await this.#letLast();
        return victim.resume();
      case "cut":
        return this.#cut(victim, "both");
      case "one-way":
        return this.#cut(victim, pick(["hearing", "speaking"], random));
      case "restart":
        await stopCleanly(victim, report);
        return this.#start(victim);
      case "wrong-clock":
        await victim.kill();
        site.clocks.set(pick([-YEAR_MS, YEAR_MS], random), victim.id);
        await this.#start(victim);
        await this.#letLast();
        return site.clocks.set(0);
      case "kill-worker":
        return killWorkers(victim, [pick(await workersOf(victim), random)])();
      case "lose-file":
        return this.#loseFile(victim);
      case "wipe":
        return onStarted(await wipeAndReplace(site.cluster, victim, report));
    }
  }

  /** Deletes a member's oldest compressed segment file, which holds messages that must be kept. The member has to repair that file. */
  async #loseFile(victim: ClusterNode): Promise<void> {
    const { report, log } = this.#options;
    await stopCleanly(victim, report);
    const folder = join(victim.place.dataDir, "groups/0/messages");
    const indexOf = (path: string): string => path.replace(/seg$/, "idx");
    const lost = readdirSync(folder)
      .sort()
      .map((name) => join(folder, name))
      .find((path) => path.endsWith(".seg") && existsSync(indexOf(path)) && isPacked(path));
    for (const path of lost === undefined ? [] : [lost, indexOf(lost)]) rmSync(path);
    log(`  ${lost ?? "no file is packed yet, so none"} is lost`);
    await this.#start(victim);
    if (lost === undefined) return;
    const replaced = async (): Promise<number> =>
      (await victim.metric('jangada_damaged_files_replaced_total{outcome="repaired"}')) +
      (await victim.metric('jangada_damaged_files_replaced_total{outcome="given_up"}'));
    await until(`node ${victim.id} has replaced ${lost}`, async () => (await replaced()) !== 0);
  }

  #letLast(): Promise<void> {
    return delay(this.#nextDurationMs() + 1_000 * this.#options.random());
  }

  async #cut({ id }: ClusterNode, cut: Cut): Promise<void> {
    const { site, log } = this.#options;
    const { heldBytes } = site.testbed;
    await site.testbed.cut(id, cut);
    await waitForMore(1, [["bytes held back", () => site.testbed.heldBytes]], PATIENCE_MS);
    await this.#letLast();
    log(`  ${cut}: ${site.testbed.heldBytes - heldBytes} bytes were held back`);
    await site.testbed.heal();
  }

  async #start(node: ClusterNode): Promise<void> {
    await node.start();
    this.#options.onStarted(node);
  }
}
