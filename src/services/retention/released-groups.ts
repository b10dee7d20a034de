/** Works out which messages the shared subscriptions would still need after an operator's change. */
import type { BacklogCursor } from "../../state-machine/holdings.ts";
import type { Machine } from "../../state-machine/machine.ts";
import type { SharedGroupView } from "../../state-machine/shared-subscriptions/group-view.ts";
import type { BacklogRelease } from "./control.ts";

/** Returns whether a change removes the group, or the sessions of all its workers, so that it ends. */
export function ends({ number, isKept, members }: SharedGroupView, release: BacklogRelease): boolean {
  const { endsSession = () => false, group } = release;
  const isRemoved = group?.number === number && group.seek === undefined;
  if (isKept && !isRemoved) return false;
  const workers = [...members.all()].filter(({ isSubscribed }) => isSubscribed);
  return (isRemoved || workers.length > 0) && workers.every(({ session }) => endsSession(session));
}

export function* groupCursorsAfter(
  shares: Machine["shares"],
  release: BacklogRelease,
): Iterable<BacklogCursor> {
  const ending = new Map<number, boolean>();
  for (const cursor of shares.cursors()) {
    const group = shares.byNumber.get(cursor.reader);
    if (group === undefined) continue;
    const change = release.group?.number === group.number ? release.group : undefined;
    if (cursor.filter === group.deadTopic) {
      // The dead letters outlast the group, until it is removed after its end.
      if (change === undefined || change.seek !== undefined || group.isCollecting) yield cursor;
    } else if (change?.seek !== undefined)
      yield { ...cursor, filter: group.filter, position: change.seek + 1 };
    else {
      if (!ending.has(group.number)) ending.set(group.number, ends(group, release));
      if (ending.get(group.number) === false) yield cursor;
    }
  }
}
