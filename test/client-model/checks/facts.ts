/** The questions about a history that several checks ask. */
import { KEEPALIVE_BYTES_MAX } from "../fake-network.ts";
import { type Call, type History, NEVER } from "../history.ts";
import { ROOM } from "../program.ts";

export type Report = (rule: string, text: string) => void;

/** An upper bound for what a record adds to its payload. */
const RECORD_OVERHEAD_BYTES = 300;

export function sharesTopic(one: Call, other: Call): boolean {
  return one.step.topics.some((topic) => other.step.topics.includes(topic));
}

export function isPendingAt(call: Call, atMs: number): boolean {
  return call.atMs <= atMs && call.settledAtMs >= atMs;
}

/** Returns whether the node refuses a call for its own content or permissions. */
export function isBad({ step, token }: Call, { program }: History): boolean {
  const isForbidden = step.topics.includes(ROOM) && token?.mayUseRoom !== true;
  return step.bytes > program.payloadBytesMax || step.key === "used" || isForbidden;
}

/** Returns whether a call may still be stored although it has failed. */
export function isAbandoned({ failure }: Call): boolean {
  return failure !== undefined && (failure.code === undefined || failure.mayBeDone);
}

/** Returns whether two calls were made by the client itself, by one view, or by views with one user's fixed token. */
export function areInOneOrder(one: Call, other: Call, { program }: History): boolean {
  if (one.view === other.view) return true;
  const areViews = one.view !== undefined && other.view !== undefined;
  return areViews && program.viewToken === "string" && one.user === other.user;
}

/** Returns whether a call lived through a change of its user that the client could not prove. */
export function hasUnprovableChange(call: Call, { program, userChangedAtMs, tokenCalls }: History): boolean {
  // An aborted call lives on in its batch, which is repeated for the sake of the others.
  const isAlive = isPendingAt(call, userChangedAtMs) || (isAbandoned(call) && call.atMs <= userChangedAtMs);
  if (call.step.caller !== 0 || !isAlive) return false;
  if (program.credentials === "fetch" || program.tokenFormat === "opaque") return true;
  // A page that has never had a token cannot tell a change of user from joining a room.
  const knewUser = tokenCalls.some((it) => it.token?.user === call.user && it.endedAtMs <= userChangedAtMs);
  return !(program.isPage && knewUser) && call.tokenAtMs >= userChangedAtMs;
}

export function exceedsKeepalive(calls: readonly Call[]): boolean {
  const sizes = calls.map(({ step }) => step.topics.length * ((step.bytes * 4) / 3 + RECORD_OVERHEAD_BYTES));
  return sizes.reduce((sum, bytes) => sum + bytes, 0) > KEEPALIVE_BYTES_MAX;
}

/** Returns whether a call and those ahead of it could not go into one request when the program left. */
export function cannotShareRequest(call: Call, atMs: number, history: History): boolean {
  const { program, calls } = history;
  const pending = calls.filter((it) => isPendingAt(it, atMs));
  const queue = pending.filter(
    (it) =>
      it.id <= call.id &&
      it.step.ordered !== false &&
      sharesTopic(it, call) &&
      areInOneOrder(it, call, history),
  );
  if (queue.length < 2) return false;
  // Only a page that is being left sends different JWTs of one subject, or a custom `fetch`'s calls, together.
  const isClosing = history.closedAtMs !== NEVER;
  const needsSameToken = isClosing || program.tokenFormat === "opaque";
  const hasOtherToken = (it: Call): boolean =>
    it.token?.user !== call.token?.user ||
    (needsSameToken && (it.token !== call.token || it.token?.expiredAtMs !== NEVER));
  const mayBeAtomic = !program.isPage || calls.some((it) => isAbandoned(it) && it.settledAtMs <= atMs);
  const isInAtomicBatch = (it: Call): boolean =>
    mayBeAtomic && it.attempts.some(({ form }) => form === "atomic");
  return (
    (program.credentials === "fetch" && isClosing) ||
    (program.isPage && exceedsKeepalive(pending)) ||
    queue.some(
      (it) => it.step.method !== "publish" || it.tokenAtMs > atMs || hasOtherToken(it) || isInAtomicBatch(it),
    )
  );
}
