/** Lets the equal watches of one client share a connection and a copy of the retained messages. */
import type { ConnectionState } from "../streams/follow.ts";
import type { Round } from "../streams/stream-item.ts";
import { Questions } from "./questions.ts";
import { type Changes, RetainedCopy } from "./retained-copy.ts";
import { type Feed, runFeed } from "./watch-feed.ts";

/** One watch. Its first changes have all values. */
export interface FeedReader {
  onChanges(changes: Changes, round: Pick<Round, "id" | "reached" | "lost">): void;
  onState(state: ConnectionState): void;
  /** Called after an error that is not retried. The reader has then left. */
  onFailure(failure: unknown): void;
}

export interface FeedOptions extends Pick<Feed, "more" | "target" | "onRestart"> {
  /** A text that equal watches share, or `undefined` for one that shares nothing. */
  readonly key: string | undefined;
  /** Whether the credentials are a function or a cookie, which may stand for another user at any time. */
  readonly mayChangeUser: boolean;
}

export interface Joined {
  readonly questions: Questions;
  leave(): void;
}

export class Feeds {
  readonly #running = new Map<unknown, RunningFeed>();

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  join(reader: FeedReader, options: FeedOptions): Joined {
    const { key = reader } = options;
    const feed = this.#running.get(key) ?? new RunningFeed(options, () => this.#running.delete(key));
    this.#running.set(key, feed);
    feed.join(reader);
    return { questions: feed.questions, leave: () => feed.leave(reader) };
  }
}

/**
 * A reader must not get the values of a previous user. So it waits while the copy is from before a restart, and if
 * the user may change it causes a restart. That resumes, and downloads nothing again.
 */
class RunningFeed {
  readonly questions = new Questions();
  readonly #mayChangeUser: boolean;
  readonly #onEnd: () => void;
  readonly #over = new AbortController();
  readonly #copy = new RetainedCopy((changes, round) => this.#onChanges(changes, round));
  readonly #readers = new Map<FeedReader, "reading" | "awaits a round" | "awaits a restart">();
  #restart: (() => void) | undefined;
  /** The id of the last round, if it has arrived since the last restart. */
  #id: string | undefined;
  #state: ConnectionState | undefined;

  constructor({ more, target, onRestart, mayChangeUser }: FeedOptions, onEnd: () => void) {
    this.#mayChangeUser = mayChangeUser;
    this.#onEnd = onEnd;
    const feed: Feed = {
      ...{ copy: this.#copy, questions: this.questions, more, target },
      onState: (state) => this.#onState(state),
      onRestart: (restart) => {
        [this.#restart, this.#id, this.#state] = [restart, undefined, undefined];
        for (const [reader, phase] of this.#readers)
          if (phase === "awaits a restart") this.#readers.set(reader, "awaits a round");
        return onRestart(() => this.#restartNow());
      },
    };
    runFeed(feed, this.#over.signal).catch((failure: unknown) => {
      for (const reader of [...this.#readers.keys()]) {
        this.leave(reader);
        reader.onFailure(failure);
      }
    });
  }

  join(reader: FeedReader): void {
    const id = this.#id;
    this.#readers.set(reader, this.#mayChangeUser ? "awaits a restart" : "awaits a round");
    if (id !== undefined && this.#mayChangeUser) this.#restartNow();
    else if (id !== undefined) this.#begin(reader, { id });
    if (this.#state !== undefined) this.#tell(reader, this.#state);
  }

  leave(reader: FeedReader): void {
    if (!this.#readers.delete(reader) || this.#readers.size > 0) return;
    this.#over.abort();
    this.#onEnd();
  }

  #restartNow(): void {
    this.#id = undefined;
    this.#restart?.();
  }

  #begin(reader: FeedReader, round: Parameters<FeedReader["onChanges"]>[1]): void {
    this.#readers.set(reader, "reading");
    reader.onChanges(this.#copy.records, round);
  }

  #onChanges(changes: Changes, round: Round): void {
    this.#id = round.id;
    for (const [reader, phase] of this.#readers) {
      if (phase === "reading") reader.onChanges(changes, round);
      else if (phase === "awaits a round") this.#begin(reader, round);
    }
    if ([...this.#readers.values()].includes("awaits a restart")) this.#restartNow();
  }

  #onState(state: ConnectionState): void {
    // A question opens a new connection, which the application need not hear of.
    if (state.state === "open" && JSON.stringify(state) === JSON.stringify(this.#state)) return;
    this.#state = state;
    for (const reader of [...this.#readers.keys()]) this.#tell(reader, state);
  }

  #tell(reader: FeedReader, state: ConnectionState): void {
    if (state.state === "lost" || this.#readers.get(reader) === "reading") reader.onState(state);
  }
}
