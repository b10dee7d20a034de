/** Lists and clears the delayed messages and schedules that wait. */
import { CANCELLABLE, type Cancellable, paged, type Send } from "./managing.js";
import { checkOptions } from "./options.js";
import { shaped } from "./shape.js";
import type * as Wire from "./wire.js";

/** For a schedule, `due` is its next occurrence. */
export interface WaitingMessage extends Wire.DelayedMessage {}

export interface DelayedSelection extends Cancellable {
  /** Only those of this publisher. `@anonymous` stands for those without a login. */
  readonly user?: string | undefined;
}

export interface ClearedMessages extends Wire.ClearedDelayed {}

/** A million messages are cancelled in small steps. */
const CLEAR_MS_MAX = 600_000;

export class DelayedMessages {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /** Those of the topics that the client may read or write, beginning with the one that is due next. */
  list(filter?: string, { user, signal }: DelayedSelection = {}): AsyncGenerator<WaitingMessage, void, void> {
    const request = { path: "delayed", query: { topic: filter, user }, signal };
    return paged<WaitingMessage>(this.#send, request, "delayed", { topic: "string", due: "number" });
  }

  /** Cancels those of a filter that the client may write; `preview` only counts them. `cancelDelayed` cancels one. */
  async clear(
    filter: string,
    options: DelayedSelection & { readonly preview?: boolean | undefined } = {},
  ): Promise<ClearedMessages> {
    checkOptions(
      "delayed.clear",
      options,
      { ...CANCELLABLE, user: "text", preview: "true or false" },
      "takes many",
    );
    const { user, preview, signal } = options;
    const request = { path: "delayed/all", query: { topic: filter, user, preview }, signal };
    const answer = await this.#send({ method: "DELETE", ...request, answerMsMax: CLEAR_MS_MAX });
    return shaped<ClearedMessages>(answer, { messages: "number", bytes: "number" });
  }
}
