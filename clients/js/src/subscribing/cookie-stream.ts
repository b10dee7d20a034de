/**
 * Runs a browser subscription that authenticates with the session cookie. A login or logout can change the
 * user at any time. The subscription then resumes from its last event id, with the new user's permissions.
 *
 * Tabs may share a connection only if they have the same user and permissions, so these are checked before
 * connecting.
 */

import type { Nodes } from "../requests/nodes.ts";
import { type ConnectionState, follow } from "../streams/follow.ts";
import type { StreamRequest } from "../streams/read-stream.ts";
import { type Cursor, endsRetained, isLast, type StreamItem } from "../streams/stream-item.ts";
import { onLoginChange } from "../tabs/login-changes.ts";
import type { ReadFrom } from "../tabs/shared-stream.ts";
import { streamName } from "../tabs/tab-ports.ts";
import type { Tabs } from "../tabs/tabs.ts";
import { IdentityChanged, pinIdentity } from "./cookie-identity.ts";

export interface CookieStream extends StreamRequest {
  readonly nodes: Nodes;
  /**
   * The object through which browser tabs share one SSE connection. If it is `undefined`, this subscription
   * opens its own connection.
   */
  readonly tabs: Tabs | undefined;
  readonly signal: AbortSignal;
  readonly onConnection: (state: ConnectionState) => void;
}

/**
 * Yields the items of a cookie-authenticated stream from `start` on. Resumes from the last event id after a
 * disconnect, a login or a logout. `onSharedStart` receives the starting event id if tabs share the stream.
 */
export async function* followWithCookie(
  stream: CookieStream,
  start: Cursor,
  onSharedStart?: (place: Cursor) => void,
): AsyncGenerator<StreamItem, void, void> {
  let cursor = start;
  let { retained } = stream;
  const onStart = (place: Cursor): void => {
    if (cursor === "live") cursor = place;
    onSharedStart?.(place);
  };
  while (!stream.signal.aborted) {
    const identityChange = new AbortController();
    const end = (): void => identityChange.abort();
    const stopListening = onLoginChange(end);
    stream.signal.addEventListener("abort", end);
    try {
      for await (const item of followUnderOneIdentity(
        { ...stream, retained, signal: identityChange.signal },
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
      await failure.pause(identityChange.signal);
    } finally {
      stopListening();
      stream.signal.removeEventListener("abort", end);
    }
  }
}

async function* followUnderOneIdentity(
  stream: CookieStream,
  start: Cursor,
  onStart: (place: Cursor) => void,
): AsyncGenerator<StreamItem, void, void> {
  const { nodes, tabs, onConnection } = stream;
  if (tabs === undefined) return yield* follow(nodes, stream, start, onConnection);
  const { key: identity, check } = await pinIdentity(nodes.current, stream.credentials, stream.signal);
  const readFrom: ReadFrom = (cursor, signal, onState, retained = false) =>
    follow(nodes, { ...stream, signal, retained }, cursor, onState, check?.(signal));
  const how = [start, stream.signal, onConnection, stream.retained] as const;
  if (identity === undefined) return yield* readFrom(...how);
  yield* tabs.read(streamName(nodes, identity, stream.filters, stream.more), readFrom, ...how, onStart);
}
