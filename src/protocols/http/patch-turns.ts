/**
 * Commits a patch. Under a schema, the node checks the merged document and adds the condition that the retained message
 * is still the same (services/schemas/schema-check.ts). So a patch that another write has overtaken is sent again.
 */

import { limits } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { TransactionCommand } from "../../state-machine/command.ts";
import type { Failed, Published } from "../../state-machine/effects.ts";

type Commit = () => Promise<Published | Failed>;

const CONTENDED: Failed = {
  kind: "failed",
  code: "overloaded",
  detail:
    "the retained message kept changing while the patch was checked against its schema, so it was not applied; send it again",
};

export class PatchTurns {
  readonly #clock: Clock;
  /** The last patch of each topic that is being committed. */
  readonly #lastByTopic = new Map<string, Promise<unknown>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Calls `commit` until it fails none but the command's own conditions. Patches of a topic with a schema take turns,
   * because only one of those that were checked against the same message can succeed.
   */
  async run(command: TransactionCommand, hasSchema: boolean, commit: Commit): Promise<Published | Failed> {
    const topic = command.writes[0]?.topic ?? "";
    const endMs = this.#clock.monotonicMs() + limits.submitTimeoutMs;
    const repeat = async (): Promise<Published | Failed> => {
      while (this.#clock.monotonicMs() < endMs) {
        const result = await commit();
        if (result.kind !== "failed" || (result.unmet?.index ?? -1) < command.conditions.length)
          return result;
      }
      return CONTENDED;
    };
    if (!hasSchema) return repeat();
    const result = this.#lastByTopic.get(topic)?.then(repeat, repeat) ?? repeat();
    this.#lastByTopic.set(topic, result);
    try {
      return await result;
    } finally {
      if (this.#lastByTopic.get(topic) === result) this.#lastByTopic.delete(topic);
    }
  }
}
