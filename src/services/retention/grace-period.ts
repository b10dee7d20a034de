/**
 * A grace period that protects messages when a node is started with wrong retention settings or a wrong
 * clock. If stricter settings or a jump in the cluster's clock would remove many messages, retention
 * continues for 24 hours as if neither had happened.
 *
 * Changes to retention rules and to a topic's own settings are replicated, and get no grace period.
 */

import * as z from "zod";
import { formatSpan } from "../../../common/format.ts";
import { FOREVER } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { DataDirectory } from "../../replica/directory/data-directory.ts";
import type { Machine } from "../../state-machine/machine.ts";
import type { PostponedRemoval } from "./control.ts";
import { formatAge, formatSize, POSTPONED_REMEDY, postponedText } from "./rule-advice.ts";

const HOUR_MS = 3_600_000;
const GRACE_PERIOD_MS = 24 * HOUR_MS;
/**
 * The largest jump in time that counts as normal downtime, such as a long weekend. A clock that is ahead by
 * less is indistinguishable from a machine that was switched off.
 */
const ORDINARY_DOWNTIME_MS = 96 * HOUR_MS;
/**
 * A large removal of messages may be postponed until the node has run for 24 hours. Each startup counts as
 * this much running time. Otherwise a node that always crashes before it records its running time would
 * postpone the removal forever.
 */
const START_MS = 1_000;
/**
 * Lowered retention settings or a clock jump may be a mistake, so a large removal of messages that they cause
 * is postponed by 24 hours. A removal is large if it takes at least this fraction of the affected topics'
 * messages. It also is if `--retention-age` was lowered by more than this fraction.
 */
const SIGNIFICANT_RATIO = 1 / 10;
/**
 * How far stored messages may exceed the retention limits in normal operation: by `ms` in age, and by the
 * factor `bytes` in total size. If a node has no record of its previous settings and finds a larger excess,
 * it assumes that the limits have been lowered.
 */
const OVERDUE = { ms: 60_000, bytes: 1.25 };

/** The schema for the values of `--retention-age`, `--retention-bytes` and `--session-backlog-bytes`. */
const settings = z.object({ ageMs: z.number(), bytes: z.number(), heldBytes: z.number() });
type Settings = z.infer<typeof settings>;
const FLAGS = { ageMs: "--retention-age", bytes: "--retention-bytes", heldBytes: "--session-backlog-bytes" };
const KEYS = settings.keyof().options;

const noteShape = z.object({
  version: z.literal(1),
  /**
   * The latest time that this member has seen on the cluster's replicated clock, accurate to an hour. It is
   * used to detect a clock jump after a restart.
   */
  timeMs: z.number(),
  /**
   * The retention settings before they were lowered. They stay in effect until the 24-hour grace period ends.
   */
  earlier: settings,
  /**
   * When the node's data was last written. It is set only if the retention settings of that time are unknown,
   * as with a backup or data from an older release.
   *
   * The node uses it to detect that retention has been shortened. For example, if the data then held a month
   * of messages, the age limit cannot have been one day.
   */
  guessedAtMs: z.number().nullable(),
  /**
   * Whether the node's data was restored from a backup. The operator wants those messages back, even if they
   * have since passed their age limit. Retention therefore postpones a large removal once the backup is an
   * hour old. After an ordinary restart, it does so only if the node was down for four days.
   */
  isRestored: z.boolean(),
  /**
   * The last large forward jump of the cluster's replicated clock, or `null`. A wrong clock would make
   * retention remove messages too early, so retention ignores the jump for a grace period. The record is kept
   * after the clock is corrected, in case the same error returns.
   */
  leap: z.object({ fromMs: z.number(), toMs: z.number() }).nullable(),
  /**
   * When retention settings are lowered, the removal of messages is postponed by 24 hours. `granted` records
   * the lowered settings, so that lowering them even further can restart the wait. `messages` is how many
   * messages were due for removal when the wait began.
   */
  granted: settings,
  messages: z.number(),
  /**
   * How long the removal of messages has been postponed so far, out of 24 hours. Only the node's running time
   * counts, so a wrong clock or downtime cannot use it up.
   */
  spentMs: z.number(),
});
type Note = z.infer<typeof noteShape>;

/**
 * The node-wide limits on the age and size of stored messages. They apply in addition to retention rules and
 * per-topic settings.
 */
export interface NodeRetentionLimits extends Settings {
  readonly cutoffOf: (ageMs: number) => number;
}

/**
 * The extra data that would be removed if retention limits were tightened. For example, if the affected
 * topics keep 1,000 messages under the old limits and 700 under the new ones, `messages` is 300 and
 * `ofMessages` is 1,000.
 */
export interface Excess {
  readonly messages: number;
  readonly bytes: number;
  readonly ofMessages: number;
}

/**
 * Counts the messages that the `strict` retention limits would remove but the `lenient` ones would keep.
 * Resolves with `null` if the message store cannot determine that now.
 */
type Compare = (strict: NodeRetentionLimits, lenient: NodeRetentionLimits) => Promise<Excess | null>;

export interface GracePeriodOptions {
  readonly settings: Settings;
  readonly directory: Pick<DataDirectory, "restoredFrom" | "retentionNote" | "keepRetentionNote">;
  /**
   * Returns the current state machine. This is a function because installing a snapshot replaces the
   * instance.
   */
  readonly machine: () => Pick<Machine, "timeMs" | "calendar">;
  /**
   * Returns the time against which retention measures message ages: the last moment, on the cluster's
   * replicated clock, at which this member was known to be up to date.
   *
   * This time stands still while the member is partitioned. Otherwise the member could remove messages that
   * the rest of the cluster has meanwhile decided to keep longer.
   */
  readonly currentAtMs: () => number;
  readonly storedBytes: () => number;
  readonly needsFreeSpace: () => boolean;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly logger: Pick<Logger, "info" | "warn">;
}

export class GracePeriod {
  /**
   * Whether retention should run soon, because an operator has approved a postponed removal of messages since
   * it last ran.
   */
  wantsRound = false;
  readonly #options: GracePeriodOptions;
  readonly #note: Note;
  readonly #hadNote: boolean;
  #seenMs: number;
  #countedAtMs: number | null = null;
  #isGuessChecked = false;
  #excess: Excess | null = null;
  #savedText: string;
  #saving: Promise<void> = Promise.resolve();
  #isSaveFailing = false;

  constructor(options: GracePeriodOptions) {
    const { settings: now, directory } = options;
    const note = parsed(directory.retentionNote);
    const fresh = { timeMs: 0, guessedAtMs: null, isRestored: false, leap: null, messages: 0, spentMs: 0 };
    this.#options = options;
    this.#hadNote = note !== null;
    this.#note = note ?? { version: 1, earlier: now, granted: now, ...fresh };
    this.#seenMs = this.#note.timeMs;
    this.#savedText = directory.retentionNote;
  }

  /**
   * Checks at startup whether the retention settings were lowered or the clock has jumped. Call this after
   * opening the stores and before applying the first log entry.
   */
  async open(): Promise<void> {
    const { settings: now, machine, storedBytes } = this.#options;
    const note = this.#note;
    const { timeMs } = machine();
    if (!this.#hadNote && timeMs > 0) {
      const guess = (bytes: number): number =>
        storedBytes() > OVERDUE.bytes * bytes ? 2 * storedBytes() : bytes;
      note.earlier = {
        ageMs: FOREVER,
        bytes: guess(now.bytes),
        heldBytes: guess(now.heldBytes),
      };
      note.guessedAtMs = timeMs;
      note.isRestored = this.#options.directory.restoredFrom !== "";
    }
    this.saw(timeMs);
    // If a retention limit was lowered even further, postpone the removal of messages for a full 24 hours
    // again.
    if (KEYS.some((key) => now[key] < note.granted[key])) note.spentMs = 0;
    note.granted = each(Math.min, note.granted, now);
    if (this.isLenient) note.spentMs += START_MS;
    if (timeMs > 0) await this.#save();
  }

  /**
   * Detects a large forward jump of the cluster's replicated clock by comparing `timeMs` with the latest time
   * seen before. Call this with every new time. A member that replays the log after a long downtime then sees
   * many small steps, and does not mistake its downtime for a jump.
   */
  saw(timeMs: number): void {
    const note = this.#note;
    if (this.#seenMs > 0 && timeMs - this.#seenMs > this.#ordinaryMs) {
      note.leap = { fromMs: this.#leap()?.fromMs ?? this.#seenMs, toMs: timeMs };
      note.spentMs = 0;
    }
    this.#seenMs = Math.max(this.#seenMs, timeMs);
  }

  /**
   * Whether retention is currently ignoring lowered settings or a clock jump, so that a mistake does not
   * remove messages at once.
   */
  get isLenient(): boolean {
    return this.#leap() !== null || this.#lowered().length > 0;
  }

  get notice(): PostponedRemoval | null {
    if (this.#excess === null) return null;
    const { messages, bytes } = this.#excess;
    return {
      messages,
      bytes,
      leftMs: Math.max(0, GRACE_PERIOD_MS - this.#note.spentMs),
      cause: this.#cause(),
    };
  }

  /**
   * Returns the age and size limits that retention should enforce now. During the 24 hours after lowered
   * settings or a clock jump, they may still be the earlier, more generous limits.
   */
  terms(): NodeRetentionLimits {
    const nowMs = this.#options.currentAtMs();
    this.saw(nowMs);
    const strict = this.#strict(nowMs);
    const leap = this.#leap();
    return {
      ...each(Math.max, this.#note.earlier, strict),
      cutoffOf(ageMs) {
        const cutoffMs = strict.cutoffOf(ageMs);
        if (leap === null || cutoffMs >= leap.toMs) return cutoffMs;
        return Math.min(cutoffMs, nowMs - (leap.toMs - leap.fromMs) - ageMs);
      },
    };
  }

  /**
   * Decides whether to postpone, or keep postponing, the removal of messages caused by lowered settings or a
   * clock jump, and saves the decision. `compare` counts the messages at stake. Called each time before
   * retention runs.
   */
  async review(compare: Compare): Promise<void> {
    const { clock, currentAtMs } = this.#options;
    const monotonicMs = clock.monotonicMs();
    if (this.#excess !== null || this.isLenient)
      this.#note.spentMs += Math.round(monotonicMs - (this.#countedAtMs ?? monotonicMs));
    this.#countedAtMs = monotonicMs;
    this.wantsRound = false;
    this.saw(currentAtMs());
    await this.#checkGuess(compare);
    const { leap } = this.#note;
    const nowMs = currentAtMs();
    const excess = this.isLenient ? await compare(this.#strict(nowMs), this.terms()) : null;
    // Decide whether to postpone the removal of the messages just counted. Skip the decision if the cluster's
    // clock jumped during the count, because the count was then based on outdated message ages.
    if (leap === this.#note.leap) this.#decide(excess);
    await this.#save();
  }

  /**
   * Lets retention remove the messages whose removal was postponed, at an operator's request. Returns a
   * summary of those messages, or `null` if there are none.
   */
  async goAhead(): Promise<PostponedRemoval | null> {
    const { notice } = this;
    if (notice !== null)
      this.#options.logger.warn(notice, "the postponed removal goes ahead, as an operator has asked");
    this.wantsRound ||= this.isLenient;
    this.#settle();
    await this.#save();
    return notice;
  }

  /**
   * Works out whether the retention limits have been lowered, when the node has no record of the previous
   * ones.
   *
   * It counts the messages that today's limits would already have removed when the data was last written. If
   * there are many, the limits must have been higher then. Lowering them may be a mistake, so the removal
   * stays postponed. Otherwise today's limits apply at once.
   */
  async #checkGuess(compare: Compare): Promise<void> {
    const note = this.#note;
    if (note.guessedAtMs === null || this.#isGuessChecked) return;
    const strict = this.#strict(note.guessedAtMs - OVERDUE.ms);
    const excess = await compare(strict, { ...strict, ...each(Math.max, note.earlier, strict) });
    if (excess === null) return;
    this.#isGuessChecked = true;
    if (this.#isSignificant(excess)) return;
    note.earlier = this.#options.settings;
    note.guessedAtMs = null;
  }

  #decide(excess: Excess | null): void {
    const { logger, needsFreeSpace } = this.#options;
    if (!this.isLenient || (excess !== null && !this.#isSignificant(excess))) {
      if (this.#note.messages > 0)
        logger.info({}, "no removal is postponed any more, because retention would no longer remove much");
      this.#settle();
      return;
    }
    const isNews = this.#excess === null;
    this.#excess = excess ?? this.#excess;
    const { notice } = this;
    if (needsFreeSpace() || this.#note.spentMs >= GRACE_PERIOD_MS) {
      const reason = needsFreeSpace() ? "the disk is low on free space" : "the grace period has ended";
      if (notice !== null)
        logger.warn(notice, `the removal of many messages is postponed no longer, because ${reason}`);
      this.#settle();
    } else if (notice !== null && isNews) {
      this.#note.messages ||= notice.messages;
      logger.warn({ messages: notice.messages }, `${postponedText("This node", notice)} ${POSTPONED_REMEDY}`);
    }
  }

  /**
   * Returns whether removing `messages` out of `ofMessages` stored messages is such a large loss that
   * retention should wait 24 hours, in case it is a mistake.
   *
   * During the wait, the total used for this comparison is capped. New publishes could otherwise make the
   * loss look small, and end the wait early.
   */
  #isSignificant({ messages, ofMessages }: Excess): boolean {
    const { earlier, guessedAtMs, messages: saved } = this.#note;
    const isFarShorter =
      guessedAtMs === null && this.#options.settings.ageMs < (1 - SIGNIFICANT_RATIO) * earlier.ageMs;
    return (
      messages > 0 &&
      (isFarShorter || messages >= SIGNIFICANT_RATIO * Math.min(ofMessages, saved || ofMessages))
    );
  }

  #settle(): void {
    const { settings: now } = this.#options;
    if (this.#leap() !== null) this.#note.leap = null;
    Object.assign(this.#note, {
      earlier: now,
      granted: now,
      guessedAtMs: null,
      isRestored: false,
      messages: 0,
      spentMs: 0,
    });
    this.#excess = null;
  }

  get #ordinaryMs(): number {
    return this.#note.isRestored ? HOUR_MS : ORDINARY_DOWNTIME_MS;
  }

  #strict(nowMs: number): NodeRetentionLimits {
    const { settings: now, machine } = this.#options;
    return { ...now, cutoffOf: (ageMs) => machine().calendar.cutoffOf(nowMs, ageMs) };
  }

  /**
   * Returns the last large forward jump of the cluster's replicated clock, if it still makes messages look
   * older. Returns `null` if there was no jump, or if the cluster's date has since been corrected back.
   */
  #leap(): Note["leap"] {
    const { leap } = this.#note;
    if (leap === null) return null;
    const { calendar } = this.#options.machine();
    const sinceMs = calendar.dateOf(this.#seenMs) - calendar.dateOf(leap.fromMs);
    return sinceMs - (this.#seenMs - leap.toMs) > this.#ordinaryMs ? leap : null;
  }

  #lowered(): (keyof Settings)[] {
    return KEYS.filter((key) => this.#options.settings[key] < this.#note.earlier[key]);
  }

  #cause(): string {
    const { earlier, guessedAtMs, isRestored } = this.#note;
    const causes = this.#lowered().map((key) => {
      const format = key === "ageMs" ? formatAge : formatSize;
      const now = `${FLAGS[key]} is ${format(this.#options.settings[key])}`;
      return guessedAtMs === null ? `${now} and was ${format(earlier[key])}` : now;
    });
    if (guessedAtMs !== null) causes.push("the data was written under other settings");
    const leap = this.#leap();
    const why = isRestored ? "since the backup" : "after a long stop or by a wrong clock";
    if (leap !== null) causes.push(`the time has leapt by ${formatSpan(leap.toMs - leap.fromMs)} ${why}`);
    return causes.join("; ");
  }

  /**
   * Saves the earlier retention settings and the progress of the grace period to disk. Never rejects, because
   * a full disk must not stop retention from freeing space. A failed write is retried the next time retention
   * runs.
   */
  #save(): Promise<void> {
    const { directory, logger } = this.#options;
    this.#saving = this.#saving.then(async () => {
      if (this.#seenMs - this.#note.timeMs >= HOUR_MS) this.#note.timeMs = this.#seenMs;
      const text = JSON.stringify(this.#note);
      try {
        if (text !== this.#savedText) await directory.keepRetentionNote(text);
        this.#savedText = text;
        this.#isSaveFailing = false;
      } catch (error) {
        if (!this.#isSaveFailing)
          logger.warn({ error }, "the node could not note its settings of retention; check its disk");
        this.#isSaveFailing = true;
      }
    });
    return this.#saving;
  }
}

function each(pick: (one: number, other: number) => number, one: Settings, other: Settings): Settings {
  const of = (key: keyof Settings): number => pick(one[key], other[key]);
  return { ageMs: of("ageMs"), bytes: of("bytes"), heldBytes: of("heldBytes") };
}

/**
 * Parses the saved state of the grace period. Returns `null` for invalid text, as if nothing had been saved.
 */
function parsed(text: string): Note | null {
  try {
    return noteShape.parse(JSON.parse(text));
  } catch {
    return null;
  }
}
