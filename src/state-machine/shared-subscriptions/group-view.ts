/** Defines the read-only view of a shared subscription. It is valid only until the next log entry is applied. */
import type { DeadLetters } from "../dead-letters/dead-letters.ts";
import type { QueueHistoryView } from "../queue-history.ts";
import type { Session } from "../sessions/session-view.ts";
import type { Bookmarks } from "./bookmarks.ts";
import type { DropCounts } from "./drop-counts.ts";
import type { DyingMessage } from "./group-letters.ts";
import type { SharedBacklog } from "./shared-backlog.ts";
import type { SharedGroup } from "./shared-group.ts";
import type { SharedMember } from "./shared-member.ts";
import type { StoredBacklog } from "./stored-backlog.ts";
import type { Suspects } from "./suspects.ts";

export type SharedMemberView = Readonly<
  Pick<
    SharedMember,
    "qos" | "isSubscribed" | "count" | "isBarred" | "restriction" | "itemAt" | "silentSinceMs"
  >
> & { readonly session: Session };

export interface GroupLettersView {
  readonly letters: Readonly<
    Pick<DeadLetters, "cursor" | "settled" | "redrivenThrough" | "redrive" | "floor" | "isDead" | "isSettled">
  >;
  readonly counts: { readonly buried: number; readonly dead: number };
  readonly dying: ReadonlyMap<number, DyingMessage>;
  readonly redriven: ReadonlyMap<number, string>;
}

export interface SharedGroupView
  extends Readonly<
    Pick<
      SharedGroup,
      | "number"
      | "share"
      | "filter"
      | "deadTopic"
      | "isKept"
      | "isCollecting"
      | "workers"
      | "timeoutMs"
      | "queuedThrough"
      | "ended"
      | "waiting"
      | "unreadable"
      | "needsLeader"
      | "wantsLetters"
    >
  > {
  readonly busyBesideIdle: readonly SharedMemberView[];
  readonly members: {
    readonly subscribers: number;
    all(): Iterable<SharedMemberView>;
    holderOf(position: number): SharedMemberView | undefined;
  };
  readonly queue: { readonly wanted: number; readonly backlog: Pick<SharedBacklog, "size" | "has"> };
  readonly stored: Readonly<
    Pick<
      StoredBacklog,
      | "revision"
      | "replayThrough"
      | "qos0From"
      | "includesQos0At"
      | "messages"
      | "isEstimate"
      | "unread"
      | "due"
      | "has"
    >
  > & {
    readonly bookmarks: Pick<Bookmarks, "size" | "all" | "hungry">;
  };
  readonly outcomes: {
    readonly history: QueueHistoryView;
    readonly dropped: DropCounts;
    readonly suspects: Pick<Suspects, "at" | "heldBack" | "isHeldBack" | "awaitsSuccess">;
    readonly dead: GroupLettersView | null;
  };
}
