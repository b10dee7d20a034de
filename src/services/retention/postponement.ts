/**
 * A way back from one wrong start. Where stricter settings or a leap of the log's time would remove many messages, retention goes on
 * for a day as if neither had happened. Rules and topics are replicated, and changing them is never postponed.
 */

import * as z from "zod";
import { formatBytes, formatSpan } from "../../../common/format.js";
import type { Clock } from "../../base/runtime/clock.js";
import type { Logger } from "../../base/runtime/logger.js";
import type { DataDirectory } from "../../replica/data-directory.js";
import type { Machine } from "../../state-machine/machine.js";
import type { PostponedRemoval } from "./control.js";
import { POSTPONED_REMEDY, postponedText } from "./rule-advice.js";

const HOUR_MS = 3_600_000;
const POSTPONED_MS = 24 * HOUR_MS;
/** A long weekend. A clock that is ahead by less cannot be told from a machine that was switched off. */
const ORDINARY_DOWNTIME_MS = 96 * HOUR_MS;
/** Counted for each start, so that a node which crashes before its second round still gets to the end of the day. */
const START_MS = 1_000;
/** Of the messages of the topics that lose any, or of the age. */
const MUCH = 1 / 10;
/** A node that stops may leave messages that have been due for this long, and files that exceed its limit by this factor. */
const OVERDUE = { ms: 60_000, bytes: 1.25 };

/** `--retention-age`, `--retention-bytes` and `--session-backlog-bytes`. */
const settings = z.object({ ageMs: z.number(), bytes: z.number(), heldBytes: z.number() });
type Settings = z.infer<typeof settings>;
const FLAGS = { ageMs: "--retention-age", bytes: "--retention-bytes", heldBytes: "--session-backlog-bytes" };
const KEYS = settings.keyof().options;

const noteShape = z.object({
  version: z.literal(1),
  /** The log's time that this member has seen, give or take an hour. */
  timeMs: z.number(),
  /** The settings under which the stored messages were kept. */
  earlier: settings,
  /** Data of an older release, or from a backup, has no note. `earlier` is then a guess, and this the log's time of that data. */
  guessedAtMs: z.number().nullable(),
  /** An operator restores a backup for its messages, so the time since then is no ordinary downtime. */
  isRestored: z.boolean(),
  /** It stays after the calendar has taken it back, in case the clock goes wrong again. */
  leap: z.object({ fromMs: z.number(), toMs: z.number() }).nullable(),
  /** The strictest settings that this day was granted for, and the messages that it first saved. */
  granted: settings,
  messages: z.number(),
  /** Running time, because neither a wrong clock nor a weekend may use up the day. */
  spentMs: z.number(),
});
type Note = z.infer<typeof noteShape>;

/** What a round of retention goes by, apart from rules and topics. */
export interface Terms extends Settings {
  readonly cutoffOf: (ageMs: number) => number;
}

/** What stricter terms remove beyond the others. `ofMessages` are all those of the topics that lose any. */
export interface Excess {
  readonly messages: number;
  readonly bytes: number;
  readonly ofMessages: number;
}

/** `null` if the store cannot tell now. */
type Compare = (strict: Terms, lenient: Terms) => Promise<Excess | null>;

export interface PostponementOptions {
  readonly settings: Settings;
  readonly directory: Pick<DataDirectory, "restoredFrom" | "retentionNote" | "keepRetentionNote">;
  /** A getter because a snapshot replaces the machine. */
  readonly machine: () => Pick<Machine, "timeMs" | "calendar">;
  /**
   * The log's time up to which this member is known to have all changes. Messages age only by this time, or a member that is cut
   * off would go on removing what a newer rule keeps.
   */
  readonly currentAtMs: () => number;
  readonly storedBytes: () => number;
  readonly needsRoom: () => boolean;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly logger: Pick<Logger, "info" | "warn">;
}

export class Postponement {
  /** An operator has said to go ahead, and no round has run since. */
  wantsRound = false;
  readonly #options: PostponementOptions;
  readonly #note: Note;
  readonly #hadNote: boolean;
  #seenMs: number;
  #countedAtMs: number | null = null;
  #isGuessChecked = false;
  #excess: Excess | null = null;
  #savedText: string;
  #saving: Promise<void> = Promise.resolve();
  #isSaveFailing = false;

  constructor(options: PostponementOptions) {
    const { settings: now, directory } = options;
    const note = parsed(directory.retentionNote);
    const fresh = { timeMs: 0, guessedAtMs: null, isRestored: false, leap: null, messages: 0, spentMs: 0 };
    this.#options = options;
    this.#hadNote = note !== null;
    this.#note = note ?? { version: 1, earlier: now, granted: now, ...fresh };
    this.#seenMs = this.#note.timeMs;
    this.#savedText = directory.retentionNote;
  }

  /** To be called when the stores are open, before the first entry is applied. */
  async open(): Promise<void> {
    const { settings: now, machine, storedBytes } = this.#options;
    const note = this.#note;
    const { timeMs } = machine();
    if (!this.#hadNote && timeMs > 0) {
      const guess = (bytes: number): number =>
        storedBytes() > OVERDUE.bytes * bytes ? 2 * storedBytes() : bytes;
      note.earlier = {
        ageMs: Number.MAX_SAFE_INTEGER,
        bytes: guess(now.bytes),
        heldBytes: guess(now.heldBytes),
      };
      note.guessedAtMs = timeMs;
      note.isRestored = this.#options.directory.restoredFrom !== "";
    }
    this.saw(timeMs);
    // Another slip gets a day of its own.
    if (KEYS.some((key) => now[key] < note.granted[key])) note.spentMs = 0;
    note.granted = each(Math.min, note.granted, now);
    if (this.isLenient) note.spentMs += START_MS;
    if (timeMs > 0) await this.#save();
  }

  /** Takes each time that the log reaches. A member that catches up with a cluster which went on running sees no leap. */
  saw(timeMs: number): void {
    const note = this.#note;
    if (this.#seenMs > 0 && timeMs - this.#seenMs > this.#ordinaryMs) {
      note.leap = { fromMs: this.#leap()?.fromMs ?? this.#seenMs, toMs: timeMs };
      note.spentMs = 0;
    }
    this.#seenMs = Math.max(this.#seenMs, timeMs);
  }

  /** Retention is more lenient than the settings and the clock ask for. */
  get isLenient(): boolean {
    return this.#leap() !== null || this.#lowered().length > 0;
  }

  get notice(): PostponedRemoval | null {
    if (this.#excess === null) return null;
    const { messages, bytes } = this.#excess;
    return { messages, bytes, leftMs: Math.max(0, POSTPONED_MS - this.#note.spentMs), cause: this.#cause() };
  }

  /** For a round that begins now. */
  terms(): Terms {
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

  /** Called before each round. */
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
    // The answer says nothing of a leap that has come meanwhile.
    if (leap === this.#note.leap) this.#decide(excess);
    await this.#save();
  }

  /** Gives what was postponed. */
  async goAhead(): Promise<PostponedRemoval | null> {
    const { notice } = this;
    if (notice !== null)
      this.#options.logger.warn(notice, "the postponed removal goes ahead, as an operator has asked");
    this.wantsRound ||= this.isLenient;
    this.#settle();
    await this.#save();
    return notice;
  }

  /** Settings that leave long-due messages in the data as it was found are not those under which it was written. */
  async #checkGuess(compare: Compare): Promise<void> {
    const note = this.#note;
    if (note.guessedAtMs === null || this.#isGuessChecked) return;
    const strict = this.#strict(note.guessedAtMs - OVERDUE.ms);
    const excess = await compare(strict, { ...strict, ...each(Math.max, note.earlier, strict) });
    if (excess === null) return;
    this.#isGuessChecked = true;
    if (this.#isMuch(excess)) return;
    note.earlier = this.#options.settings;
    note.guessedAtMs = null;
  }

  #decide(excess: Excess | null): void {
    const { logger, needsRoom } = this.#options;
    if (!this.isLenient || (excess !== null && !this.#isMuch(excess))) {
      if (this.#note.messages > 0)
        logger.info({}, "no removal is postponed any more, because retention would no longer remove much");
      this.#settle();
      return;
    }
    const isNews = this.#excess === null;
    this.#excess = excess ?? this.#excess;
    const { notice } = this;
    if (needsRoom() || this.#note.spentMs >= POSTPONED_MS) {
      const reason = needsRoom() ? "the disk is short of room" : "its day is over";
      if (notice !== null)
        logger.warn(notice, `the removal of many messages is postponed no longer, because ${reason}`);
      this.#settle();
    } else if (notice !== null && isNews) {
      this.#note.messages ||= notice.messages;
      logger.warn({ messages: notice.messages }, `${postponedText("This node", notice)} ${POSTPONED_REMEDY}`);
    }
  }

  /** New messages must not make the old ones look few, so those that were first saved count too. */
  #isMuch({ messages, ofMessages }: Excess): boolean {
    const { earlier, guessedAtMs, messages: saved } = this.#note;
    const isFarShorter = guessedAtMs === null && this.#options.settings.ageMs < (1 - MUCH) * earlier.ageMs;
    return messages > 0 && (isFarShorter || messages >= MUCH * Math.min(ofMessages, saved || ofMessages));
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

  #strict(nowMs: number): Terms {
    const { settings: now, machine } = this.#options;
    return { ...now, cutoffOf: (ageMs) => machine().calendar.cutoffOf(nowMs, ageMs) };
  }

  /** `null` too while the dates say that no such time has passed. */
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
      const format = key === "ageMs" ? formatSpan : formatBytes;
      const now = `${FLAGS[key]} is ${format(this.#options.settings[key])}`;
      return guessedAtMs === null ? `${now} and was ${format(earlier[key])}` : now;
    });
    if (guessedAtMs !== null) causes.push("the data was written under other settings");
    const leap = this.#leap();
    const why = isRestored ? "since the backup" : "after a long stop or by a wrong clock";
    if (leap !== null) causes.push(`the time has leapt by ${formatSpan(leap.toMs - leap.fromMs)} ${why}`);
    return causes.join("; ");
  }

  /** Never rejects: a full disk must not stop the retention that frees it. The next round tries again. */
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

/** A note that cannot be read is as good as none. */
function parsed(text: string): Note | null {
  try {
    return noteShape.parse(JSON.parse(text));
  } catch {
    return null;
  }
}
