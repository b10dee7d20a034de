/** The browser features through which a site's tabs share streams, and the names under which they do. */
import { type Channel, type Locks, page } from "../browser/page.ts";
import type { Nodes } from "../requests/nodes.ts";
import type { StreamParameters } from "../streams/stream-options.ts";

export interface TabPorts {
  readonly locks: Locks;
  /**
   * Opens the BroadcastChannel called `name`, and calls `receive` with each message that another browser tab
   * posts to it.
   */
  readonly channel: (name: string, receive: (message: unknown) => void) => Channel;
}

/**
 * Returns a name for a subscription. Browser tabs that compute the same name share one SSE connection.
 * `identity` keeps different users apart: it is a token, the logged-in user, or `null` if the cluster has no
 * access control.
 */
export function streamName(
  nodes: Nodes,
  identity: string | null,
  filters: readonly string[],
  {
    presence,
    info,
    grace,
    publisher,
    presenceUser,
    waitForAccess,
    watch,
    latest,
    where,
  }: StreamParameters = {},
): string {
  // Add the presence options, which control how the user is shown as online, to the name. A connection can
  // have only one set of them. Tabs with different options must therefore get different names, so that they
  // do not share a connection.
  const held = (presence ?? info ?? grace) === undefined ? [] : [presence, info, grace];
  // These options change the response, so streams that differ in them cannot be shared either.
  const fields = [
    publisher && "publisher",
    presenceUser && "presenceUser",
    waitForAccess && "waitForAccess",
    // A tab of an older release, which has the name "watch", would ignore the questions of `reached`.
    watch && "watch with questions",
    latest,
    where,
  ].filter(Boolean);
  return JSON.stringify(["jangada", nodes.key, identity, [...filters].sort(), ...held, ...fields]);
}

/**
 * It is `undefined` if tabs cannot share: outside a browser, without Web Locks (plain HTTP except on localhost), or
 * without BroadcastChannel (site storage is blocked).
 */
export const tabPorts = ofPage();

export function channel(name: string, receive: (message: unknown) => void): Channel {
  const joined = new BroadcastChannel(name);
  joined.onmessage = ({ data }: { readonly data: unknown }) => receive(data);
  return joined;
}

function ofPage(): TabPorts | undefined {
  const locks = page.navigator?.locks;
  if (page.document === undefined || locks === undefined) return undefined;
  try {
    channel("jangada", () => undefined).close();
  } catch {
    return undefined;
  }
  return { locks, channel };
}
