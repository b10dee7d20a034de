/** The message store's interface for erasing the messages of deleted topics, and their copies. */

import type { DeletedNames } from "./erased-dead-letters.ts";
import type { RewritePolicy } from "./retention-store.ts";

/**
 * A request to erase the messages of deleted topics from disk, in the files that cover the stream positions
 * above `after` and up to `through`. `deleted` names those topics, so that copies of their messages in
 * dead-letter topics can be found and erased too.
 */
export interface Erasure {
  readonly after: number;
  readonly through: number;
  readonly deleted: DeletedNames;
}

export interface ErasureStep {
  /**
   * The stream position up to which deleted topics' messages have been erased from disk. To continue, pass it
   * as `after` in the next call of `erase`.
   */
  readonly erasedThrough: number;
  /**
   * Why erasing deleted topics' messages cannot continue with the next file yet:
   * - "busy": the file cannot be replaced right now, for example because a snapshot is using it.
   * - "damage": the file has to be repaired first.
   * - "room": there is too little free disk space to copy the file.
   */
  readonly obstacle?: "busy" | "damage" | "room";
}

export interface ErasableStore {
  /**
   * Erases deleted topics' messages from disk, by rewriting the next file that contains any. Each call
   * handles one file. It must not run at the same time as `RetentionStore.rewrite`. A store without files
   * lacks this method.
   */
  erase?(erasure: Erasure, policy: RewritePolicy): Promise<ErasureStep>;

  /**
   * Hides deleted topics' messages that survive as copies in dead letters. Reads return such a dead letter
   * without its content if the original topic is in `deleted`. The store uses that map until the next call,
   * and sees later changes to it.
   */
  hideLetters(deleted: DeletedNames): void;
}
