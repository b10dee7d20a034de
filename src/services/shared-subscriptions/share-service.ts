/** The leader's background work for shared subscriptions: it reads their backlogs, and writes their dead letters. */
import { JangadaError } from "../../base/errors.ts";
import type { Command } from "../../state-machine/command.ts";
import { letterOf } from "../../state-machine/dead-letters/letter-format.ts";
import type { SharedGroupView } from "../../state-machine/shared-subscriptions/group-view.ts";
import { QueueMaintenance, submitWork } from "../queues/maintenance.ts";
import type { QueueParts } from "../queues/parts.ts";
import { originalAt, readFirstJobs } from "../queues/reading.ts";
import { readFromBookmarks, readFromCursor, readLetters } from "./group-reads.ts";

const LETTERS_MAX = 256;
const MEMORY_FULL =
  "the messages that wait in shared subscriptions take half of the free memory, so others wait too: let slow workers catch up, or give the nodes more memory";

export class ShareService {
  readonly #parts: QueueParts;
  readonly #maintenance: QueueMaintenance<SharedGroupView>;
  #isRunning = false;

  constructor(parts: QueueParts) {
    this.#parts = { ...parts, isLeader: () => this.#isRunning && parts.isLeader() };
    this.#maintenance = new QueueMaintenance(this.#parts, {
      inNeed(number) {
        const group = parts.machine().shares.byNumber.get(number);
        return group?.needsLeader === true ? group : undefined;
      },
      fill: (group) => this.#fill(group),
      bury: (group) => this.#bury(group),
      describe: ({ share, filter }) => ({ share, filter }),
    });
  }

  /** Call this once the node has caught up with the Raft log. */
  start(): void {
    this.#isRunning = true;
    this.lookAtAll();
  }

  stop(): void {
    this.#isRunning = false;
  }

  look(number: number): void {
    this.#maintenance.look(number);
  }

  /** Checks every shared subscription. Called after a leader change and after a snapshot has replaced the state. */
  lookAtAll(): void {
    for (const number of this.#parts.machine().shares.byNumber.keys()) this.look(number);
  }

  /** Each command is applied before the next is built, because it changes the queue on which that one is based. */
  async #fill(group: SharedGroupView): Promise<void> {
    const parts = this.#parts;
    let commands = 0;
    const submit = async (command: Command | null): Promise<void> => {
      if (command === null) return;
      commands += 1;
      await submitWork(parts, command);
    };
    await submit(await readLetters(parts, group));
    for (const { wanted, bookmarks } of [...group.stored.bookmarks.hungry()])
      await submit(await readFromBookmarks(parts, group, bookmarks(), wanted));
    if (group.stored.due === null) return;
    if (this.#mayGrow(group)) await submit(await readFromCursor(parts, group));
    // An error makes the caller back off, which must not delay work that is making progress.
    else if (commands === 0) throw new JangadaError("memory_full", MEMORY_FULL);
  }

  /** A group may outgrow the usual size of its queue only while the nodes have spare memory. */
  #mayGrow({ queue, stored }: SharedGroupView): boolean {
    const { window, memoryBytes } = this.#parts.machine().shares;
    return queue.backlog.size + stored.bookmarks.size < window || memoryBytes < this.#parts.spareBytes();
  }

  async #bury({ number: group, outcomes }: SharedGroupView): Promise<void> {
    const parts = this.#parts;
    const dying = [...(outcomes.dead?.dying.values() ?? [])].slice(0, LETTERS_MAX);
    if (dying.length === 0) return;
    const messages = await readFirstJobs(
      parts,
      dying.sort((a, b) => a.position - b.position),
    );
    await Promise.all(
      dying.map((failed) => {
        const { position } = failed;
        const message = messages.get(position);
        if (message === undefined) return undefined;
        const letter =
          message && letterOf(originalAt(parts, failed, message), failed, parts.broker.state.calendar);
        return submitWork(parts, { kind: "bury-group", group, position, letter });
      }),
    );
  }
}
