/** The streams that this page shares with the site's other tabs. */
import type { Nodes } from "./nodes.js";
import { type Channel, page } from "./page.js";
import { type ReadFrom, SharedStream, type TabPorts } from "./shared-stream.js";
import type { StreamItem } from "./stream-item.js";
import type { PresenceOptions } from "./stream-options.js";

/**
 * Returns the name under which tabs share a stream. It includes `identity`, so that different users never
 * share one. `identity` is a token, the session cookie's user, or `null` if the cluster has no access
 * control.
 */
export function streamName(
  nodes: Nodes,
  identity: string | null,
  filters: readonly string[],
  { presence, info, grace }: PresenceOptions = {},
): string {
  // Tabs may share a stream only if they also agree on the options that show the user as online, because the
  // one shared connection does that for all of them.
  const held = (presence ?? info ?? grace) === undefined ? [] : [presence, info, grace];
  return JSON.stringify(["jangada", nodes.key, identity, [...filters].sort(), ...held]);
}

export class Tabs {
  readonly #ports: TabPorts;
  readonly #streams = new Map<string, SharedStream>();

  constructor(ports: TabPorts) {
    this.#ports = ports;
  }

  /**
   * Reads the stream called `name`, sharing one connection among its readers in all tabs. `readFrom` opens a
   * connection when one is needed.
   */
  read(
    name: string,
    readFrom: ReadFrom,
    ...how: Parameters<SharedStream["read"]>
  ): AsyncGenerator<StreamItem, void, void> {
    let stream = this.#streams.get(name);
    if (stream === undefined) {
      stream = new SharedStream(name, this.#ports, readFrom, () => this.#streams.delete(name));
      this.#streams.set(name, stream);
    }
    return stream.read(...how);
  }
}

/**
 * This page's shared streams, or `undefined` if tabs cannot share: outside a browser, without Web Locks
 * (plain HTTP except on localhost), or without BroadcastChannel (site storage is blocked).
 */
export const tabs = ofPage();

export function channel(name: string, receive: (message: unknown) => void): Channel {
  const joined = new BroadcastChannel(name);
  joined.onmessage = ({ data }: { readonly data: unknown }) => receive(data);
  return joined;
}

function ofPage(): Tabs | undefined {
  const locks = page.navigator?.locks;
  if (page.document === undefined || locks === undefined) return undefined;
  try {
    channel("jangada", () => undefined).close();
  } catch {
    return undefined;
  }
  return new Tabs({ locks, channel });
}
