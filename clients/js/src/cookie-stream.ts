/**
 * A subscription of a page whose cookie may change under it. Tabs share a stream only if the node sees the same identity in them, and that is checked
 * before each connection. After a change the subscription goes on from its cursor, with the rights of the new login.
 */
import { isRetryable } from "./errors.js";
import { type ConnectionState, follow } from "./follow.js";
import { identityAt } from "./login.js";
import { onLoginChange } from "./login-changes.js";
import { Nodes } from "./nodes.js";
import type { StreamRequest } from "./read-stream.js";
import { fullJitterMs, pause } from "./retry.js";
import type { ReadFrom } from "./shared-stream.js";
import { type Cursor, endsRetained, isLast, type StreamItem } from "./stream-item.js";
import { streamName, type Tabs } from "./tabs.js";

/** Nodes behind one address may disagree about an identity for a while. */
const RESTART_MS_MAX = 1_000;

class IdentityChanged extends Error {}

export interface CookieStream extends StreamRequest {
  readonly nodes: Nodes;
  /** `undefined` for a connection of its own. */
  readonly tabs: Tabs | undefined;
  readonly signal: AbortSignal;
  readonly onConnection: (state: ConnectionState) => void;
}

/** As `follow`. */
export async function* followWithCookie(
  stream: CookieStream,
  start: Cursor,
): AsyncGenerator<StreamItem, void, void> {
  let cursor = start;
  let { retained } = stream;
  const onStart = (place: Cursor): void => {
    if (cursor === "live") cursor = place;
  };
  while (!stream.signal.aborted) {
    const login = new AbortController();
    const end = (): void => login.abort();
    const stopListening = onLoginChange(end);
    stream.signal.addEventListener("abort", end);
    try {
      for await (const item of underOneLogin(
        { ...stream, retained, signal: login.signal },
        cursor,
        onStart,
      )) {
        if (item.id !== undefined) cursor = { after: item.id };
        if (endsRetained(item)) retained = false;
        yield item;
        if (isLast(item)) return;
      }
    } catch (failure) {
      if (!(failure instanceof IdentityChanged)) throw failure;
      await pause(fullJitterMs(1, RESTART_MS_MAX), login.signal);
    } finally {
      stopListening();
      stream.signal.removeEventListener("abort", end);
    }
  }
}

async function* underOneLogin(
  stream: CookieStream,
  start: Cursor,
  onStart: (place: Cursor) => void,
): AsyncGenerator<StreamItem, void, void> {
  const { nodes, tabs, onConnection } = stream;
  if (tabs === undefined) return yield* follow(nodes, stream, start, onConnection);
  // While the identity is unknown the stream is not shared: the node is down, or a proxy passes on streams only.
  const identity = await keyAt(nodes.current, stream).catch(() => undefined);
  const readFrom: ReadFrom = (cursor, signal, onState, retained = false) => {
    const request = { ...stream, signal, retained };
    return follow(nodes, request, cursor, onState, async (node) => {
      const now = await keyAt(node, request).catch((failure: unknown) => {
        if (identity !== undefined && isRetryable(failure)) throw failure;
      });
      if (now !== identity) throw new IdentityChanged();
    });
  };
  const how = [start, stream.signal, onConnection, stream.retained] as const;
  if (identity === undefined) return yield* readFrom(...how);
  yield* tabs.read(streamName(nodes, identity, stream.filters, stream.more), readFrom, ...how, onStart);
}

/** Equal for logins that get the same messages. */
async function keyAt(node: URL, { credentials, signal }: StreamRequest): Promise<string | null> {
  const { open, user, admin, read } = await identityAt(new Nodes([node]), { credentials, signal }, 0);
  return open ? null : JSON.stringify([user, admin, [...read].sort()]);
}
