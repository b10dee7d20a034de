/**
 * Changes the tag of event ids after a crash that may have lost applied log entries. New messages take the
 * positions of the lost ones, so only a new tag keeps their ids distinct. A subscriber that resumes from a
 * lost id then gets a `gap` event, as it does after a restore.
 *
 * No message may be stored between the recovery of the log and the change. The log reports the possible loss
 * at every startup until the change is durable.
 */
import type { LogStore } from "../../../cluster/log/log-store.ts";
import { asError } from "../../../common/errors.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Random } from "../../base/runtime/random.ts";
import type { Machine } from "../../state-machine/machine.ts";
import { Reservation } from "../admission/ledger.ts";
import type { Submitter } from "../submitting/submitter.ts";

export interface TagRenewalOptions {
  readonly log: Pick<LogStore, "deferred">;
  readonly machine: () => Machine;
  readonly submit: Submitter["submit"];
  readonly random: Pick<Random, "tag">;
  readonly logger: Logger;
  readonly onFailed: (error: Error) => void;
}

export class TagRenewal {
  readonly #options: TagRenewalOptions;
  /** The new tag, from when it is submitted until it is applied. */
  #submitted: string | null = null;
  /** The tag that was replaced, and the index of the log entry that replaced it. */
  #replaced: { readonly tag: string | undefined; readonly index: number } | null = null;

  constructor(options: TagRenewalOptions) {
    this.#options = options;
  }

  /** Whether the tag has yet to change. Timers that store messages and edges must wait until it has. */
  get isPending(): boolean {
    return this.#replaced === null && this.#options.log.deferred?.mayHaveLostEntries() === true;
  }

  /** Submits the change if it is needed. All commands that this node submits later are applied after it. */
  start(): void {
    if (!this.isPending) return;
    const streamTag = this.#unusedTag();
    this.#submitted = streamTag;
    // Bypass admission control. On a full disk, a retry could be overtaken by a client's publish.
    this.#options.submit(
      { kind: "genesis", streamTag, afterCrash: true },
      () => undefined,
      new Reservation(null),
    );
  }

  /** Checks whether the change has taken effect. Call this after each applied batch of commands. */
  applied(): void {
    if (this.#submitted === null) return;
    const { log, machine, logger, onFailed } = this.#options;
    const { streamTag, formerTags, appliedIndex } = machine();
    if (streamTag !== this.#submitted) return;
    this.#submitted = null;
    this.#replaced = { tag: formerTags.at(-1)?.tag, index: appliedIndex };
    logger.warn(
      {},
      "the node was not shut down cleanly, so messages that were not yet on disk may be lost; new messages get event ids with a new tag",
    );
    log.deferred?.acceptLoss().catch((error: unknown) => onFailed(asError(error)));
  }

  /** Returns whether an edge that has `tag` at log entry `index` will receive the change through the log. */
  isAheadOf(tag: string, index: number): boolean {
    return this.#replaced?.tag === tag && index < this.#replaced.index;
  }

  #unusedTag(): string {
    const { streamTag, formerTags } = this.#options.machine();
    for (;;) {
      const tag = this.#options.random.tag(4);
      if (tag !== streamTag && formerTags.every((former) => former.tag !== tag)) return tag;
    }
  }
}
